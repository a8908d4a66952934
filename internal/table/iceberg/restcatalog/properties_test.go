package restcatalog

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

func TestAFileThatIsTooLargeIsReportedAsSuch(t *testing.T) {
	_, err := readProperties(save(t, strings.Repeat("#", inputs.MaxSettings+1)))
	if err == nil || !strings.Contains(err.Error(), "4 MiB") {
		t.Errorf("got %v", err)
	}
}
