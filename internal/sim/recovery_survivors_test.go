package sim

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The node that is asked can't reach the only replica, which works and which all others can reach.
func TestAnUncleanElectionGivesUpNoNodeThatOthersReach(t *testing.T) {
	m := wreck{newLostDisks(t, 3, 3)}
	m.lead(2, metadata.MetadataTopic)
	m.Cut(1, 3, true)
	m.must(m.Run(10 * time.Second))
	m.w.Members, m.w.lostMajority = m.w.Nodes[:1], true
	m.asClient(func(c *clients.Client) { c.ElectUnclean(m.w.LatestImage()) })
	if p := m.image(2); p.Recovery.Number > 0 {
		t.Fatalf("the working replica on node 3 is given up: nodes %v, recovery %+v", p.Nodes(), p.Recovery)
	}
	m.holds(3, "t", "0:kept")
}

// Node 2 follows an order that is then cancelled. A later order must be able to keep it.
func TestASurvivorOfACancelledRecoveryCanBeKept(t *testing.T) {
	m := newWreck(t, 1, 2, 3, 4, 5)
	m.lose()
	first, second := m.w.Nodes[0], m.w.Nodes[1]
	m.must(first.Recover([]int32{2, 3}))
	m.must(m.Start(2))
	m.must(m.Start(1))
	m.must(m.Run(5 * time.Second))
	m.lose()
	m.must(first.CancelRecovery())
	if err := second.CancelRecovery(); err != nil {
		t.Error(err)
	}
	m.must(first.Recover([]int32{2}))
	m.must(m.Start(2))
	m.must(m.Start(1))
	m.holds(1, "t", "0:kept")
}

// newSlowWreck is a cluster whose replicas catch up slowly, with t on some nodes. Node 3 leads it.
func newSlowWreck(t *testing.T, nodes int, on ...int32) wreck {
	s := newScript(nodes, 1, func(s *settings) { s.limits.DeltaBytesPerSecond, s.limits.DeltaChunkBytes = 32<<10, 8<<10 })
	t.Cleanup(s.Close)
	m := wreck{lostDisks{mover{trial{s, t}}}}
	m.must(m.Topic("t", 1, int16(len(on)), "", on...))
	m.must(m.Transfer("t", 3))
	m.put(3, "kept")
	return m
}

// recoverInCatchUp writes records, begins a catch-up of node 1, and recovers the cluster from that
// node when it has a quarter of them.
func (m wreck) recoverInCatchUp(begin func(), keep ...int32) {
	for range 200 {
		m.put(3, strings.Repeat("x", 4000))
	}
	begin()
	n := m.w.Nodes[0]
	m.await("a part of the catch-up", func() bool { p := m.replica(n, "t"); return p != nil && p.Size() > 200_000 })
	r, _ := m.image(1).Replica(m.replica(n, "t").ReplicaID())
	n.Process.Core.Pinned(m.image(1).LogOf(r), 0) // has it flushed
	m.must(m.Run(200 * ms))
	if m.replica(n, "t").HighWatermark() > 1 {
		m.t.Fatal("the catch-up has ended")
	}
	n.PowerCutWith(vfs.KeepUnsynced())
	m.lose()
	m.must(n.Recover(keep))
	for _, id := range append(keep, 1) {
		m.must(m.Start(id))
	}
	m.serves(1)
	m.await("the recovery", func() bool { return n.Image().PendingRecoveries == 0 })
	if end := m.image(1).Recovery.End; end < 48 {
		m.t.Fatalf("the partition ends at offset %d, and node 1 held at least 48 acknowledged records", end)
	}
}

func TestARecoveryKeepsWhatANewReplicaHasCopied(t *testing.T) {
	m := newSlowWreck(t, 3, 3, 2)
	m.recoverInCatchUp(func() { m.move(3, 3, 2, 1) })
	m.Kill(1)
	m.must(m.Start(1))
	m.serves(1)
	m.lead(1, "t")
	m.put(1, "new")
	m.empty(2)
	first := m.replica(m.w.Nodes[0], "t")
	m.await("a second replica with all records", func() bool {
		p := m.replica(m.w.Nodes[1], "t")
		return p != nil && p.HighWatermark() == first.HighWatermark() && p.Size() > 190_000
	})
}

// Node 2 has one entry more than node 1, which has fetched many more records.
func TestARecoveryComparesFetchedRecordsToo(t *testing.T) {
	long.Test(t)
	m := newSlowWreck(t, 5, 3, 1, 2, 4, 5)
	m.Isolate(1, true)
	m.put(3, "second")
	m.must(m.Run(time.Second))
	m.Kill(2)
	m.recoverInCatchUp(func() { m.Isolate(1, false) }, 2)
}

// Node 3 runs and has the only replica, whose files it may not open.
func TestAnUncleanElectionGivesUpNoReplicaThatIsOnlyClosed(t *testing.T) {
	m := wreck{newLostDisks(t, 3, 3)}
	m.Kill(3)
	forbidden := m.w.Nodes[2].FS.Inject(vfs.Fault{Match: "/*/topics/t/*", Count: -1, Err: fs.ErrPermission})
	m.must(m.Start(3))
	m.must(m.Run(5 * time.Second))
	if m.replica(m.w.Nodes[2], "t") != nil {
		t.Fatal("the replica is open")
	}
	m.w.lostMajority = true
	m.asClient(func(c *clients.Client) { c.ElectUnclean(m.w.LatestImage()) })
	if p := m.image(2); p.Recovery.Number > 0 {
		t.Fatalf("the sound replica on node 3 is given up: nodes %v, recovery %+v", p.Nodes(), p.Recovery)
	}
	forbidden.Remove()
	m.Kill(3)
	m.must(m.Start(3))
	m.holds(3, "t", "0:kept")
}
