package gateway

import (
	"bytes"
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// text reads a body of lines or JSON, and returns it in UTF-8 and without a byte order mark. As in chronik produce, the
// bytes are converted only if they have a mark or a declared charset, because lines may be binary.
func (x *exchange) text() ([]byte, error) {
	body, err := x.body()
	if err != nil {
		return nil, err
	}
	_, params, _ := mime.ParseMediaType(x.r.Header.Get("Content-Type"))
	name, err := charsetOf(body, strings.ToLower(params["charset"]))
	if err != nil || name == "" {
		return bytes.TrimPrefix(body, utf8Mark), err
	}
	if err := x.workMemory.add(x.ctx, readerBytes); err != nil {
		return nil, err
	}
	defer x.workMemory.reuse(readerBytes + cap(body))
	return x.readGrowing(charset.NewReader(bytes.NewReader(body), name), &x.workMemory)
}

var utf8Mark = []byte("\ufeff")

// charsetOf returns the encoding with which a text must be read, or "" if its bytes stay as they are.
func charsetOf(body []byte, declared string) (string, error) {
	likeUTF8 := slices.Contains([]string{"", "utf-8", "utf8", "us-ascii", "ascii"}, declared)
	switch {
	case declared == "binary", bytes.HasPrefix(body, utf8Mark):
		return "", nil
	case bytes.HasPrefix(body, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(body, []byte("\x00\x00\xfe\xff")), strings.HasPrefix(declared, "utf-32"):
		return "", Refuse(http.StatusUnsupportedMediaType, "UTF-32 is not supported: send UTF-8")
	case bytes.HasPrefix(body, []byte("\xff\xfe")), bytes.HasPrefix(body, []byte("\xfe\xff")):
		return charset.UTF8, nil // This reader follows the mark, and rejects incomplete characters.
	case !likeUTF8 && declared != "utf-16" && charset.Known(declared):
		return declared, nil
	case declared == "utf-16": // Senders disagree on the default byte order.
		return "", malformed("the body has no byte order mark: give charset=utf-16le or utf-16be in its Content-Type")
	case !likeUTF8 && !utf8.Valid(body):
		return "", Refuse(http.StatusUnsupportedMediaType, "the charset %.40q is unknown: send UTF-8", declared)
	}
	return "", nil
}

// lineEnd returns the separator of a body's lines. A carriage return alone ends lines only in a text without newlines.
func lineEnd(body []byte) []byte {
	if bytes.IndexByte(body, '\n') < 0 && utf8.Valid(body) {
		return []byte("\r")
	}
	return []byte("\n")
}
