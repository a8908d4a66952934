package sim

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition/store"
)

// A new replica is fenced while it is being filled, and its node asks for a replacement. After a
// restart the replica runs again, and becomes a voter without which there is no majority. Only then
// does the request arrive. The replica must stay until the partition has moved elsewhere.
func TestALateReplacementDeletesNoReplicaThatIsNeeded(t *testing.T) {
	for name, to := range map[string][]int32{"the only voter": {2}, "one of two voters": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			m := newMover(t, 3, 1)
			m.w.Config.Current = true
			m.lead(3, metadata.MetadataTopic)
			m.put(1, strings.Repeat("x", 60_000))
			m.must(m.Throttle("t", "", 1000))
			m.move(3, to...)
			m.await("a learner", m.members(1, 2))
			m.await("its replica", func() bool { return m.raft(2, "t") != nil })
			group, replica := m.raft(2, "t").GroupID(), m.raft(2, "t").ID()

			m.Cut(2, 3, true) // the test delivers the request
			m.w.Nodes[1].FlippedBits = 1
			m.raft(2, "t").Fence(&store.UnusableError{Reason: "a read has failed once"})
			m.w.Recheck(m.w.Nodes[1].Process)
			m.must(m.Run(200 * ms))
			m.Kill(2)
			m.Cut(2, 3, false)
			m.must(m.Start(2))
			m.serves(2)

			m.must(m.Throttle("t", "", -1))
			if len(to) == 1 {
				m.await("node 2 to be the only member", m.members(2))
			} else {
				m.await("two voters", m.voters(2))
			}
			m.Cut(to[0], 3, true) // so that the end of the change is not reported
			m.put(to[0], "last")
			controller := m.w.Nodes[2].Process
			m.w.Spawn(controller, func() {
				if err := controller.Core.Controller().ReplaceReplica(context.Background(), group, replica, true); err != nil {
					t.Error(err)
				}
			})
			m.await("the replacement", func() bool { return m.image(3).Lost(replica) })
			m.Cut(to[0], 3, false)
			m.must(m.Run(5 * time.Second))
			if r := m.raft(2, "t"); r == nil || r.ID() != replica {
				t.Fatalf("node 2 has deleted a replica that is needed: %q", m.Status("t"))
			}

			m.move(3, 3)
			m.must(m.Moved("t", 3))
			if got, err := m.Read(3, "t", ""); err != nil || !strings.HasSuffix(got, "2:last") {
				t.Errorf("read %q, %v", got, err)
			}
			m.await("the replica to go", func() bool { return m.raft(2, "t") == nil })
		})
	}
}
