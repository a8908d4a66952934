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
	p := Progress{Logger: slog.New(slog.NewTextHandler(&out, nil)), Clock: now, Partitions: 3, Bytes: 150}

	p.Advance(0, 0)
	p.Advance(0, 100)
	p.Advance(1, 0)
	now.Advance(reportInterval)
	p.Advance(0, 20)
	p.Advance(1, 0)
	p.Advance(1, 0)
	p.Advance(1, 0) // A partition with a corrupt segment is migrated whenever it opens.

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
