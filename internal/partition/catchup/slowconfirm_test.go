package catchup

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/throttle"
)

// A full copy at a low rate outlasts the confirmation of its source's compacted file. The busy
// source takes longer to confirm the file again than a follower bears silence.
func TestAFullCopyOutlastsASlowConfirmation(t *testing.T) {
	const batches = 40
	leader, follower := pair(t)
	leader.start = leader.HighWatermark()
	g, err := leader.store.OpenLog(1, segment.Config{SegmentBytes: 1 << 30}, leader.start, 0)
	if err != nil {
		t.Fatal(err)
	}
	leader.store.Retire(leader.log())
	leader.store.Use(g)
	end := leader.start + batches
	if err := g.AllowHoles(end, 0); err != nil {
		t.Fatal(err)
	}
	leader.value = make([]byte, 1<<20)
	leader.append(batches)
	leader.server.cfg.Node.Rate = throttle.NewLimit(func() int64 { return 256 << 10 })
	for index := range uint64(10) {
		ended := false
		follower.stager.Begin(Target{Index: 100 + index, Start: leader.start, End: end}, follower.peer(), func(e error) { ended, err = true, e })
		for steps := 0; !ended; steps++ {
			if steps > 1000 {
				t.Fatal("the attempt never ends")
			}
			leader.server.Step()
			for follower.stager.Step() {
			}
			leader.clk.Advance(2 * time.Second)
		}
		if err == nil {
			return
		}
		t.Log(err)
	}
	t.Error("the copy is never completed")
}
