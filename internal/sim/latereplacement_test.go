package sim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/store"
)

// A new replica is fenced while it is being filled, and its node asks for a replacement. The node
// restarts, the cause is gone, and the request arrives late. If the replica became a voter
// meanwhile, the partition would need a replica that the metadata call lost. The leader
// still counts the fenced replica as active, and must not promote it before the restart either.
func TestALateReplacementDeletesNoReplicaThatIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		to      []int32
		restart bool // once more, after the request has arrived
	}{
		"the only voter":               {[]int32{2}, false},
		"the only voter, restarted":    {[]int32{2}, true},
		"one of two voters":            {[]int32{1, 2}, false},
		"one of two voters, restarted": {[]int32{1, 2}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMover(t, 3, 1)
			m.lead(3, metadata.MetadataTopic)
			m.put(1, strings.Repeat("x", 60_000))
			m.must(m.Throttle("t", "", 1000))
			m.move(3, c.to...)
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
			needed := m.members(2)
			if len(c.to) == 2 {
				needed = m.voters(2)
			}
			replaced := func() bool {
				return !slices.ContainsFunc(m.image(3).Target(), func(r metadata.Replica) bool { return r.ID == replica })
			}
			m.await("the replica to be replaced or needed", func() bool { return replaced() || needed() })
			m.Cut(c.to[0], 3, true) // so that the end of the change is not reported
			leader := int32(1)
			if r := m.raft(2, "t"); r != nil && r.Status().Ready {
				leader = 2
			}
			m.put(leader, "last")
			controller := m.w.Nodes[2].Process
			m.w.Spawn(controller, func() {
				if err := controller.Core.Controller().ReplaceReplica(context.Background(), group, replica); err != nil {
					t.Error(err)
				}
			})
			m.await("the replacement", replaced)
			m.Cut(c.to[0], 3, false)
			m.must(m.Run(time.Second))
			if c.restart {
				m.Kill(2)
				m.must(m.Start(2))
			}
			m.must(m.Moved("t", c.to...))
			if got, err := m.Read(c.to[0], "t", ""); err != nil || !strings.HasSuffix(got, "2:last") {
				t.Errorf("read %q, %v", got, err)
			}
		})
	}
}

// Two of five replicas are fenced and marked, and their requests do not reach the controller. The
// leader still counts one or both as active. It must not make them two of three voters, because no
// restart brings them back.
func TestTwoFencedReplicasDoNotBecomeAMajority(t *testing.T) {
	for name, gap := range map[string]time.Duration{"together": 0, "one after the other": 7 * time.Second} {
		t.Run(name, func(t *testing.T) {
			m := newMover(t, 5, 1, 2, 3, 4, 5)
			m.expectNoDegradedNode() // The controller must stay behind the broken links.
			m.lead(5, metadata.MetadataTopic)
			m.lead(1, "t")
			fence := func(node int32) {
				m.Cut(node, 5, true)
				m.w.Nodes[node-1].FlippedBits = 1
				m.raft(node, "t").Fence(&store.UnusableError{Reason: "a read has failed once"})
				m.w.Recheck(m.w.Nodes[node-1].Process)
			}
			fence(2)
			m.must(m.Run(gap))
			fence(3)
			m.move(5, 1, 2, 3)
			m.must(m.Run(time.Second))
			for _, node := range []int32{2, 3} {
				m.Kill(node)
				m.Cut(node, 5, false)
				m.must(m.Start(node))
			}
			m.must(m.Moved("t", 1, 2, 3))
			m.put(1, "last")
		})
	}
}

// One of three replicas is damaged, and each entry takes 2.5 seconds until the leader has applied
// it. The partition works, so the replica must be replaced.
func TestADamagedReplicaOfASlowPartitionIsReplaced(t *testing.T) {
	m := newMover(t, 3, 1, 2, 3)
	m.lead(2, metadata.MetadataTopic)
	m.lead(1, "t")
	m.must(m.Run(3 * time.Second))
	p := m.image(3)
	m.damage(m.w.Nodes[2], p.LogOf(p.Replicas[2]))
	m.await("the replacement", func() bool {
		m.w.Nodes[0].Process.StallAppliers(2500 * ms)
		return !slices.Contains(m.image(2).Target(), p.Replicas[2])
	})
	m.must(m.Moved("t", 1, 2, 3))
}
