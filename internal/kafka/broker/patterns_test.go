package broker

import (
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

// No limit of memory counts a pattern, and a client needs no permission to send one.
func TestPatternOfTransactionalIDsTakesLittleMemory(t *testing.T) {
	b := newDryFleet(t, 1, idleCoordinator(t)).nodes[1].b
	for name, pattern := range map[string]string{
		"repetitions":      strings.Repeat("a{1000}", 3000),
		"Unicode classes":  strings.Repeat(`\pL`, 4900),
		"a repeated class": `\pL{990}`,
		"folded ranges":    "(?i)" + strings.Repeat(`[B-\x{1e942}][B-𞥂]`, 200),
	} {
		req := kmsg.NewPtrListTransactionsRequest()
		req.Version, req.TransactionalIDPattern = 2, &pattern
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := handleListTransactions(b, t.Context(), &request.Context{Key: req.Key(), Version: 2}, req)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; err != nil || used > 4<<20 {
			t.Errorf("%s: %d MiB for a pattern of %d bytes, error %v", name, used>>20, len(pattern), err)
		}
	}
}
