package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A node with a wrong clock does not join because its question for the time got no answer. In a
// cluster of two, no node would notice the clock later, and retention would delete young records.
func TestAWrongClockDoesNotJoinWhileTheClusterStalls(t *testing.T) {
	walks(t, 2, func(w *walk) {
		w.start(1, nil)
		w.w.Config.Current = true
		w.must(w.Run(5 * time.Second))
		n := w.w.AddNode()
		n.JumpClock(48 * time.Hour)
		n.Boot(-1, vfs.LoseUnsynced())
		for range 5 {
			w.must(w.Run(2 * time.Second))
			if w.registered(n) {
				w.t.Fatal("node 2 has joined with a clock that is two days ahead")
			}
			w.w.Nodes[0].PauseFor(7 * time.Second)
			w.must(w.Run(7 * time.Second))
		}
		n.JumpClock(-48 * time.Hour)
		w.within(time.Minute, "node 2 joins with the right time", func() bool { return w.registered(n) })
	})
}
