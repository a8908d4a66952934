package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/sim/source"
)

// A batch's CRC does not cover its base offset.
func TestAMirrorStopsAtABatchWithADamagedOffset(t *testing.T) {
	for name, c := range map[string]struct {
		batch int
		by    int64
	}{"lower": {12, -4}, "higher": {12, 4}, "beyond the end": {15, 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			mirrored(t, "delete", func(l *linked, p *source.Partition) {
				writeBatches(p, 6)
				b := p.Batches[c.batch]
				h, _ := record.ParseHeader(b)
				record.SetOffset(b, h.BaseOffset+c.by, h.LeaderEpoch)
				l.Sleep(time.Second)
				replica := l.replicas(1, "t", 0, 0)[0]
				l.compare(replica, p, replica.HighWatermark())
				l.awaitStatus("a damaged batch")
			})
		})
	}
}
