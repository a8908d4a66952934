package multiraft

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// cacheAll is a Cacher for all entries.
type cacheAll struct {
	unclean bool
	lossy   int // calls of MayHaveLost
}

func (*cacheAll) SyncWithin([]byte) time.Duration { return 100 * time.Millisecond }
func (c *cacheAll) UncleanElections() bool        { return c.unclean }
func (c *cacheAll) MayHaveLost(uint64)            { c.lossy++ }

// cached has several sectors, because a simulated kernel may write a single one by itself.
var cached = strings.Repeat("cached ", 300)

// cachedCluster has three replicas. All have "synced" on disk. The leader and the follower with
// have acknowledged cached from memory, and the follower without has not received it.
type cachedCluster struct {
	*cluster
	cacher              *cacheAll
	lead, with, without int32
	fenced              map[int32]error
}

func newCachedCluster(t *testing.T, opts ...func(*cluster)) *cachedCluster {
	c := &cachedCluster{cacher: &cacheAll{}, fenced: map[int32]error{}}
	c.cluster = newCluster(t, 3, func(base *cluster) {
		base.cacher = c.cacher
		base.tune = func(cfg *Config) {
			id := cfg.NodeID
			cfg.PeerVersion = func(int32) uint32 { return transport.ProtocolVersion }
			cfg.OnFence = func(_ *Replica, err error) { c.fenced[id] = err }
		}
		for _, o := range opts {
			o(base)
		}
	})
	for _, id := range c.order {
		c.connect(id)
	}
	c.tick(5)
	c.lead = c.leader()
	c.with, c.without = c.others(c.lead)[0], c.others(c.lead)[1]
	c.mustPropose(c.lead, "synced")
	c.expect("synced")
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		return to == c.without && len(env.Raft.GetEntries()) > 0
	}
	c.mustPropose(c.lead, cached)
	return c
}

// forget cuts the power of a node, which loses cached, and starts it again.
func (c *cachedCluster) forget(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		had := c.nodes[id].log.Group(testGroup).LastIndex()
		c.nodes[id].down = true
		c.nodes[id].fs.CrashWith(vfs.LoseUnsynced())
		if c.restart(id); id != c.without && c.nodes[id].log.Group(testGroup).LastIndex() >= had {
			c.t.Fatalf("node %d has forgotten nothing", id)
		}
		c.connect(id)
	}
	c.cut, c.queue = nil, nil
}

// killProcess stops a node, whose page cache survives.
func (c *cachedCluster) killProcess(id int32) {
	c.nodes[id].down = true
	c.nodes[id].fs.Kill()
}

func (c *cachedCluster) wantNoLeader() {
	c.t.Helper()
	for range 3 * caching.UncleanAfter * 10 {
		c.tick(1)
		for _, id := range c.order {
			if !c.nodes[id].down && c.replica(id).IsLeader() {
				c.t.Fatalf("node %d leads with %q", id, c.sm(id).list())
			}
		}
	}
}

// This is how other systems lose an acknowledged record: one replica forgets it, the other one that
// has it is away, and the first one elects the third.
func TestAReplicaThatForgotElectsNoLeaderWithoutTheEntry(t *testing.T) {
	for _, leaderForgets := range []bool{false, true} {
		c := newCachedCluster(t)
		forgets, away := c.with, c.lead
		if leaderForgets {
			forgets, away = away, forgets
		}
		c.killProcess(away)
		c.forget(forgets)
		c.wantNoLeader()
		c.restart(away)
		c.mustPropose(c.leader(), "later")
		if c.expect("synced", cached, "later"); len(c.fenced) > 0 {
			t.Errorf("fenced: %v", c.fenced)
		}
	}
}

func TestAFollowerThatForgotCatchesUpWithoutAnElectionTimeout(t *testing.T) {
	c := newCachedCluster(t)
	term := c.replica(c.lead).Term()
	c.forget(c.with)
	c.tick(c.nodes[c.lead].svc.cfg.HeartbeatTicks)
	if st := c.replica(c.lead).Status(); !st.Ready || st.Term <= term {
		t.Fatalf("after a heartbeat the leader of term %d has %+v", term, st)
	}
	c.expect("synced", cached)
	// Now its vote counts again.
	c.killProcess(c.lead)
	c.mustPropose(c.leader(), "later")
	if c.expect("synced", cached, "later"); len(c.fenced) > 0 || c.cacher.lossy > 0 {
		t.Errorf("fenced: %v; %d reports of a loss", c.fenced, c.cacher.lossy)
	}
}

func TestALossIsReportedIfAllHaveForgotten(t *testing.T) {
	c := newCachedCluster(t)
	c.forget(c.order...)
	c.mustPropose(c.leader(), "later")
	if c.expect("synced", "later"); len(c.fenced) > 0 || c.cacher.lossy != 1 {
		t.Errorf("fenced: %v; %d reports of a loss", c.fenced, c.cacher.lossy)
	}
}

// The replica that was not waited for has applied an entry that the others have replaced.
func TestAfterAnUncleanElectionTheReplicaThatRemembersIsFenced(t *testing.T) {
	c := newCachedCluster(t)
	c.cacher.unclean = true
	c.forget(c.with)
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return from == c.lead || to == c.lead }
	c.tick(3 * caching.UncleanAfter * 10)
	c.mustPropose(c.leader(), "later")
	if got := c.sm(c.leader()).list(); !slices.Equal(got, []string{"synced", "later"}) || c.cacher.lossy != 1 {
		t.Errorf("the leader has %q; %d reports of a loss", got, c.cacher.lossy)
	}
	c.cut = nil
	c.tick(30)
	var damaged *DamagedError
	if !errors.As(c.fenced[c.lead], &damaged) || len(c.fenced) != 1 || c.nodes[c.lead].log.Group(testGroup).Damage() == nil {
		t.Errorf("fenced: %v", c.fenced)
	}
}

// While one node is away, the other two survive a crash as if nothing were cached.
func TestEntriesAreSyncedWhileANodeIsAway(t *testing.T) {
	c := newCachedCluster(t)
	c.killProcess(c.without)
	for _, id := range c.others(c.without) {
		c.nodes[id].svc.HandlePeerDown(c.without)
	}
	c.mustPropose(c.lead, "later")
	for _, id := range c.others(c.without) {
		c.nodes[id].fs.CrashWith(vfs.LoseUnsynced())
		c.restart(id)
	}
	c.leader()
	if c.expect("synced", cached, "later"); c.cacher.lossy > 0 {
		t.Error("a loss is reported")
	}
}

// Raft would count a granted vote in full.
func TestADoubtfulVoteTravelsAsARefusal(t *testing.T) {
	c := newCachedCluster(t)
	c.killProcess(c.lead)
	c.forget(c.with)
	votes := 0
	c.seen = func(from, _ int32, env *transport.Envelope) {
		if m := env.Raft; from == c.with && m.GetType() == raftpb.MsgPreVoteResp {
			if votes++; !m.GetReject() {
				t.Errorf("sent %+v", m)
			}
		}
	}
	if c.tick(100); votes == 0 {
		t.Error("no vote was asked for")
	}
}

// A damaged voter on a running node never votes again. So an election must not need all voters
// while it is being replaced, nor during another change of members.
func TestEntriesAreSyncedWhileAReplicaIsReplacedOrAdded(t *testing.T) {
	for _, replaced := range []bool{true, false} {
		c := newCachedCluster(t)
		c.cut = func(from, to int32, env *transport.Envelope) bool {
			return env.Kind != transport.KindPulse && (from == c.without || to == c.without)
		}
		if replaced {
			for _, id := range c.order {
				c.replica(id).SetMembers(append(c.members(), Member{Replica: 99, Node: c.without}))
			}
		} else {
			c.change(c.lead, &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddLearnerNode, 99)}})
			c.tick(2)
		}
		c.mustPropose(c.lead, "later")
		c.killProcess(c.lead)
		c.restart(c.lead)
		c.mustPropose(c.leader(), "last")
	}
}

// A follower keeps the records that it has fetched for a snapshot, even if it never installs that.
// So no power cut may give their offsets to other records.
func TestASnapshotCoversNoEntryThatTheLeaderCanForget(t *testing.T) {
	c := newCachedCluster(t, smallLog)
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		return to == c.without && env.Kind != transport.KindPulse
	}
	c.outgrowFrom(c.lead, c.replica(c.without).journal.Commit()+1)
	c.mustPropose(c.lead, cached)
	c.mustPropose(c.lead, cached)
	var offered uint64
	c.cut = func(_, _ int32, env *transport.Envelope) bool {
		if s := env.Raft.GetSnapshot(); s != nil {
			offered = s.GetMetadata().GetIndex()
		}
		return offered != 0
	}
	for i := 0; offered == 0 && i < 2*followers.SnapshotTimeout; i++ {
		c.tick(1)
	}
	c.nodes[c.lead].down = true
	c.nodes[c.lead].fs.CrashWith(vfs.LoseUnsynced())
	c.restart(c.lead)
	if last := c.nodes[c.lead].log.Group(testGroup).LastIndex(); offered == 0 || last < offered {
		t.Errorf("the leader has offered a snapshot at %d, and its log now ends at %d", offered, last)
	}
}
