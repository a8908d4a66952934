package migrate

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

func TestProgressIsLoggedAtFirstAtIntervalsAndAtLast(t *testing.T) {
	var out strings.Builder
	now := clock.NewSim(time.Unix(0, 0))
	p := NewProgress(slog.New(slog.NewTextHandler(&out, nil)), now, map[uint64]int64{1: 100, 2: 50, 3: 0})

	p.Advance(1, 130) // A corrupt file may be read twice.
	p.Finish(1)
	now.Advance(reportInterval)
	p.Advance(2, 20)
	p.Finish(2)
	p.Finish(3)
	p.Finish(3)

	want := []string{
		"partitions_done=0 partitions=3 bytes_done=0 bytes=150",
		"partitions_done=1 partitions=3 bytes_done=120 bytes=150",
		"partitions_done=3 partitions=3 bytes_done=150 bytes=150",
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	for i, line := range lines {
		if len(lines) != len(want) || !strings.HasSuffix(line, want[i]) {
			t.Fatalf("logged:\n%s", &out)
		}
	}
}
