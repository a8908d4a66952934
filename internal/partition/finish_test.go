package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// A node that stops on a slow disk leaves partitions unflushed. Their records are in the
// write-ahead log, also after a power cut that follows the stop.
func TestStopWithoutTimeToFlushLosesNothing(t *testing.T) {
	for _, finish := range []time.Duration{time.Nanosecond, time.Minute} {
		const parts = 20
		c := newRealCluster(t, 1, parts, func(_ *wal.Options, l *Limits, _ *TopicConfig) {
			l.FlushInterval, l.FinishTime = time.Hour, finish // only the stop flushes
		})
		for i := range parts {
			c.mustProduce(i, batchSpec{records: 3})
		}
		n := c.nodes[0]
		old := n.m.Load().Partitions()
		n.stop()
		for _, p := range old {
			if p.unfinished.Load() != (finish == time.Nanosecond) {
				t.Fatalf("with %v, %s-%d was left out: %v", finish, p.topic, p.index, p.unfinished.Load())
			}
		}
		n.fs = n.fs.(*vfs.Mem).CrashClone(1)
		n.start()
		for i := range parts {
			eventually(t, "every record is back", func() bool { return n.part(i).HighWatermark() == 3 })
		}
	}
}
