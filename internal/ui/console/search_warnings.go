package console

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/records/search"
)

const (
	// warningsHeader gives API clients the warnings that the page shows about likely mistakes in a search.
	warningsHeader = "X-Search-Doubts"
	// maxWarnings is about the most bytes of that header. Proxies refuse answers with long headers.
	maxWarnings = 1000
)

// setSearchWarnings sets warningsHeader if there are warnings about a search, which may be nil. The text
// repeats parts of the search, so all but printable ASCII is escaped.
func setSearchWarnings(h http.Header, s *search.Search) {
	if s == nil {
		return
	}
	var text strings.Builder
	for _, r := range strings.Join(s.Doubts(), " ") {
		if text.Len() >= maxWarnings {
			text.WriteString("...")
			break
		}
		if ' ' <= r && r <= '~' {
			text.WriteRune(r)
		} else {
			text.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	if text.Len() > 0 {
		h.Set(warningsHeader, text.String())
	}
}
