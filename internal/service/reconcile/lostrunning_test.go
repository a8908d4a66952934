package reconcile

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

type fenceable struct {
	RaftReplica
	fenced bool
}

func (r *fenceable) Fence(error) { r.fenced = true }

// A replica runs that the metadata call lost: the node has started with an old image. It must be
// fenced before the leader is asked. Otherwise it could confirm that leader itself, or become a
// needed voter between the answer and its deletion.
func TestALostReplicaIsFencedBeforeItsDeletionIsAskedFor(t *testing.T) {
	c, r := newCrowded(t), &fenceable{}
	c.add("a", 1)
	c.reconcile(map[string]int{"a": 1})
	c.l.cfg.RaftGroup = func(uint64) (RaftReplica, bool) { return r, true }

	topic := *c.img.Topics.At("a")
	p := *topic.Partitions[0]
	p.Change = &metadata.Change{Adding: []metadata.Replica{{ID: 20, Node: 2}}, Target: []uint64{20}, Lost: []uint64{p.Replicas[0].ID}}
	topic.Partitions = []*metadata.Partition{&p}
	metadatatest.Put(c.img, &topic)
	c.reconcile(map[string]int{"a": 1})
	if !r.fenced {
		t.Error("the replica still takes part")
	}
}

// markedLogs records the logs that are marked as damaged.
type markedLogs struct {
	Logs
	marked []uint64
}

func (l *markedLogs) MarkDamaged(log uint64, _ wal.Damage, done func(error)) {
	l.marked = append(l.marked, log)
	done(nil)
}

// changingRaftGroup is a leader whose changes of members under way end with outcome.
type changingRaftGroup struct {
	fakeRaftGroup
	outcome error
}

func (r changingRaftGroup) ConfirmWithout(_ uint64, done func(error)) { done(r.outcome) }

// A fenced replica may run again after a restart, unless its leader has confirmed that it is not
// needed.
func TestAFencedReplicaIsMarkedOnlyIfItIsNotNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		leader        changingRaftGroup
		asked, marked bool
	}{
		"confirmed":                   {changingRaftGroup{}, true, true},
		"no quorum":                   {changingRaftGroup{fakeRaftGroup: fakeRaftGroup{confirm: multiraft.ErrNotLeader}}, false, false},
		"a change under way needs it": {changingRaftGroup{outcome: multiraft.ErrNotLeader}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			img, logs := metadata.Empty(), &markedLogs{}
			p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{{ID: 10, Node: 1, Log: 70}, {ID: 20, Node: 2}}}
			metadatatest.Put(img, &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}})
			cfg := Config{Node: 2, Clock: clock.System{}, Metadata: fakeMetadata{img}, Logs: logs, Controller: replacing{},
				RaftGroup: func(uint64) (RaftReplica, bool) { return c.leader, true },
				Leader:    func(uint64) int32 { return 2 }}
			other := New(cfg)
			cfg.Node, cfg.Peers = 1, fakePeers{version: transport.ProtocolVersion, other: other}
			err := New(cfg).replacer.replace(t.Context(), &damagedReplica{raftGroup: 7, replica: 10})
			if (err == nil) != c.asked || slices.Contains(logs.marked, 70) != c.marked {
				t.Errorf("marked are %v, and the request ends with %v", logs.marked, err)
			}
		})
	}
}

// slowRaftGroup is a leader that calls commit with each answer to ConfirmWithout that is due.
type slowRaftGroup struct {
	fakeRaftGroup
	commit func(done func(error))
}

func (r slowRaftGroup) ConfirmWithout(_ uint64, done func(error)) { r.commit(done) }

// Neither of two Raft groups commits before both were asked. So one that commits nothing does not
// keep the damaged replicas of others waiting.
func TestReplacementsDoNotWaitForEachOther(t *testing.T) {
	img, waiting := metadata.Empty(), make(chan func(error))
	metadatatest.Put(img, &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{
		{Group: 7, Replicas: []metadata.Replica{{ID: 10, Node: 1}, {ID: 11, Node: 2}}},
		{Group: 8, Index: 1, Replicas: []metadata.Replica{{ID: 20, Node: 1}, {ID: 21, Node: 2}}},
	}})
	leader := slowRaftGroup{commit: func(done func(error)) { waiting <- done }}
	go func() {
		first, second := <-waiting, <-waiting
		first(nil)
		second(nil)
	}()
	cfg := Config{Node: 2, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Metadata: fakeMetadata{img}, Logs: &logless{},
		Controller: replacing{}, RaftGroup: func(uint64) (RaftReplica, bool) { return leader, true }, Leader: func(uint64) int32 { return 2 }}
	other := New(cfg)
	cfg.Node, cfg.Peers = 1, fakePeers{version: transport.ProtocolVersion, other: other}
	r := New(cfg).replacer
	r.add(7, 10)
	r.add(8, 20)
	if r.step(t.Context()) {
		t.Errorf("not replaced: %+v", r.damaged)
	}
}
