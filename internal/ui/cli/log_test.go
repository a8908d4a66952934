//go:build unix

package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestADumpAsJSONHasNoAbortedRecord(t *testing.T) {
	dir := t.TempDir()
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	noErrors(t, begin(t, "a", "undone").EndTransaction(t.Context(), kgo.TryAbort))
	must(t, "kept\n", "produce", "t")
	closeLeft(t, n)

	topic := filepath.Join(dir, "topics", "t")
	if out := must(t, "", "log", "dump", "-o", "json", topic); strings.Count(out, "\n") != 1 || !strings.Contains(out, "kept") {
		t.Errorf("the dump:\n%s", out)
	}
	printsWords(t, 0, "undone", "", "log dump -o json --committed=false", topic)
	printsWords(t, 0, "{", "", "log dump -o json --batches", topic)
	printsWords(t, 0, `"kind"`, "", "log dump -o json", filepath.Join(dir, "wal"))
}
