package multiraft

import (
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Two replicas are restored from earlier copies than the third, and elect a leader without it. That
// leads a term again of which the third has other entries.
func TestALaterCopyIsFencedIfItsTermIsLedAgain(t *testing.T) {
	for _, writes := range []int{0, 1, 2, 3} { // the later copy has 2
		for _, lateProbe := range []bool{false, true} {
			t.Run(fmt.Sprint(writes, lateProbe), func(t *testing.T) { ledAgain(t, writes, lateProbe) })
		}
	}
}

// ledAgain runs one case of the test above. With lateProbe, the later copy first gets the append that the
// leader sent before the writes.
func ledAgain(t *testing.T, writes int, lateProbe bool) {
	fenced := map[int32]error{}
	c := newCluster(t, 3, func(c *cluster) {
		c.tune = func(cfg *Config) {
			id := cfg.NodeID
			cfg.OnFence = func(_ *Replica, err error) { fenced[id] = err }
		}
	})
	copies := map[int32]*vfs.Mem{}
	for _, id := range c.others(3) {
		copies[id] = c.nodes[id].fs.CrashClone(1)
	}
	c.mustPropose(c.leader(), "old 0")
	c.mustPropose(c.leader(), "old 1")
	c.expect("old 0", "old 1")
	later := c.replica(3)
	term, last := later.Term(), later.log.LastIndex()
	if later.driver().journal.MustSave(last) {
		later.driver().sync(later.driver().journal.Save())
	}
	c.settle()
	for _, id := range c.order {
		c.stop(id)
	}
	c.queue = nil
	for _, id := range c.others(3) {
		c.nodes[id].fs = copies[id]
		c.restart(id)
	}
	var probe []inFlight
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if lateProbe && probe == nil && to == 3 && env.Raft.GetType() == raftpb.MsgApp {
			probe = []inFlight{{from, to, *env}}
		}
		return to == 3 || from == 3
	}
	c.restart(3)
	lead := c.leader()
	if got := c.replica(lead).Term(); got != term || lateProbe && probe == nil {
		t.Fatalf("term %d is led after term %d; the first append: %v", got, term, probe)
	}
	for i := range writes {
		c.mustPropose(lead, fmt.Sprint("new ", i))
	}
	c.cut, c.queue = nil, append(probe, c.queue...)
	c.seen = func(_, _ int32, _ *transport.Envelope) {
		for _, p := range c.replica(lead).driver().followers.Progress(c.replica(lead).driver().observeFollowers()) {
			if p.Node == 3 && p.Match > last-2 {
				t.Fatalf("the later copy counts for entry %d", p.Match)
			}
		}
	}
	c.tick(30)
	var damaged *DamagedError
	if !errors.As(fenced[3], &damaged) || len(fenced) != 1 || c.nodes[3].log.Group(testGroup).Damage() == nil {
		t.Errorf("fenced: %v", fenced)
	}
}

// A new leader replaces entries that a follower was started with, and a late append names one of
// them. If the follower acknowledged it before it is on disk, it would have the old entry again
// after a power cut, and the leader's next heartbeat would commit that.
func TestAReplacedEntryIsNotAcknowledgedBeforeItIsOnDisk(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	c.expect()
	var late []inFlight
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if late == nil && to == old && len(env.Raft.GetEntries()) > 0 {
			late = []inFlight{{from, to, *env}}
		}
		return from == old || to == old
	}
	for i := range 3 {
		c.propose(old, fmt.Sprint("uncommitted ", i))
		c.settle()
	}
	c.stop(old)
	c.restart(old)
	lead := c.leader()
	c.mustPropose(lead, "new")
	c.cut, c.noLog[old] = nil, true
	c.tick(2)
	if got, want := c.replica(old).Status().Commit, c.replica(lead).Status().Commit; got != want || late == nil {
		t.Fatalf("the follower has committed %d of %d entries; the late append: %v", got, want, late)
	}
	c.queue = late
	c.settle()
	c.kill(old)
	c.noLog[old] = false
	c.restart(old)
	c.expect("new")
}
