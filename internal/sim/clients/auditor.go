package clients

import (
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// auditor sometimes reads a replica of a compacted partition completely, at one moment. Each
// replica compacts its own log, and must have the last state of every key at any time.
type auditor struct {
	*Client
	part *checks.Partition
}

func (w *Load) newAuditor(part *checks.Partition) {
	a := &auditor{part: part}
	a.Client = w.NewClient(func(*Client) { a.run() })
}

func (a *auditor) run() {
	w := a.w
	for !w.Ending {
		a.Sleep(a.Between(100*ms, 2*time.Second))
		n := w.Nodes[a.Rand.IntN(len(w.Nodes))]
		if !n.Up() || n.Process.Paused || !n.Process.Registered {
			continue
		}
		v, ok := n.Process.Core.Partitions().Lookup(a.part.Topic, a.part.Index)
		if !ok {
			continue
		}
		start, hw := v.LogStart(), v.HighWatermark()
		raw, err := checks.ReadReplica(v, start, hw)
		if err != nil || w.BitsFlipped() && !checksumsValid(raw) {
			continue // it is being repaired, or corrupt; consumers would get an error
		}
		w.Model.Audit(a.part, start, hw, raw, fmt.Sprint("node ", n.ID, " read whole"))
	}
}
