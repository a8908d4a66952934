package multiraft

import (
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// narrowLink carries the appends from node 1 to node 3 in order, and drops those for which its queue has no room.
type narrowLink struct {
	c       *cluster
	queue   []transport.Envelope
	carried int // entries with data
}

// entryScale lets an entry of 1 KiB stand for one of 1 MiB.
const entryScale = 1 << 10

func (l *narrowLink) queued(node int32) (bytes int64) {
	if node != 3 {
		return 0
	}

	for i := range l.queue {
		bytes += entryScale * entryBytes(l.queue[i].Raft.GetEntries())
	}
	return bytes
}

func (l *narrowLink) take(_, to int32, env *transport.Envelope) bool {
	if to != 3 || env.Raft.GetType() != raftpb.MsgApp {
		return false
	}

	if l.queued(3) < 64<<20 {
		l.queue = append(l.queue, *env)
	} else {
		l.c.nodes[1].svc.HandleDropped(3, env.Group, env.To, false)
	}
	return true
}

// carry delivers the appends up to the first one with data.
func (l *narrowLink) carry() {
	for len(l.queue) > 0 {
		env := l.queue[0]
		l.queue = l.queue[1:]
		l.c.nodes[3].svc.HandleEnvelopes(1, l.c.wire(env))

		if entryBytes(env.Raft.GetEntries()) > 0 {
			l.carried++
			return
		}
	}
}

func TestACatchUpSendsEachEntryOnceOverANarrowLink(t *testing.T) {
	const groups, entries, firstGroup = 8, 20, 100

	link := &narrowLink{}
	c := newCluster(t, 3, func(c *cluster) {
		c.tune = func(cfg *Config) {
			cfg.MaxEntryBytes = 1 << 20 / entryScale
			cfg.MaxInflightBytes = 16 << 20 / entryScale
			cfg.Queued = link.queued
		}
	})
	link.c = c

	var leaders []*Replica
	for g := range uint64(groups) {
		c.register(2, firstGroup+g, false)
		c.register(3, firstGroup+g, false)
		leaders = append(leaders, c.register(1, firstGroup+g, true))
	}
	c.leader()

	c.cut = func(_, to int32, env *transport.Envelope) bool { return to == 3 && env.Raft.GetType() == raftpb.MsgApp }
	for range entries {
		for _, r := range leaders {
			r.Enqueue(&RawProposal{Data: []byte(strings.Repeat("x", 1<<20/entryScale)), OnDone: func(error) {}})
		}
		c.tick(1)
	}

	c.cut = link.take
	for range groups*entries + 10 {
		c.tick(5)
		link.carry()
	}

	applied := 0
	for g := range uint64(groups) {
		applied += len(c.nodes[3].sm[firstGroup+g].list())
	}
	if applied != groups*entries || link.carried != applied {
		t.Errorf("the link has carried %d entries, and the follower has %d of %d", link.carried, applied, groups*entries)
	}
}

func TestASnapshotIsNotOfferedAgainWhileItIsQueued(t *testing.T) {
	queued := int64(1 << 20)
	c, _, follower, _ := behind(t, func(c *cluster) {
		c.tune = func(cfg *Config) { cfg.Queued = func(int32) int64 { return queued } }
	})

	offers := 0
	c.cut = func(_, _ int32, env *transport.Envelope) bool {
		if env.Raft.GetType() != raftpb.MsgSnap {
			return false
		}
		offers++
		return true
	}
	c.restart(follower)
	c.tick(4 * followers.SnapshotTimeout)
	if offers != 1 {
		t.Fatalf("%d offers are in the send queue, want 1", offers)
	}

	queued = 0
	c.tick(10)
	if offers != 2 {
		t.Errorf("%d offers after the first one was lost, want 2", offers)
	}
}
