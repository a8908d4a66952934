package reconcile

import (
	"context"
	"log/slog"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// fakeRaftGroup is a replica that leads its group if confirm is nil, and knows the group's members.
type fakeRaftGroup struct {
	RaftReplica
	confirm error
	members []multiraft.Member
}

func (r fakeRaftGroup) ReadIndex(done func(error)) { done(r.confirm) }

func (r fakeRaftGroup) Configuration(done func(multiraft.Configuration, error)) {
	var c multiraft.Configuration
	for _, m := range r.members {
		c.Progress = append(c.Progress, multiraft.Progress{Member: m})
	}
	done(c, nil)
}

// fakePeers connects node 1 with node 2, which uses the given protocol version.
type fakePeers struct {
	version uint32
	other   *Reconciler
}

func (fakePeers) Peers() []int32              { return []int32{2} }
func (fakePeers) AddPeer(int32, string) error { return nil }

func (p fakePeers) PeerVersion(int32) uint32 { return p.version }

func (p fakePeers) Call(ctx context.Context, _ int32, _ uint16, body []byte) ([]byte, error) {
	return p.other.HandleMembers(ctx, body)
}

type fakeMetadata struct{ img *metadata.Image }

func (m fakeMetadata) Image() *metadata.Image { return m.img }

func (m fakeMetadata) Save(context.Context) (uint64, error) { return 0, nil }

// The metadata say that node 1 has no replica of a partition any more. Node 1 deletes its replica
// 10, or the log 70 of one that is not open, only if a leader that a quorum has confirmed says that
// it is no member.
func TestAMemberIsNotDeletedWhateverTheMetadataSay(t *testing.T) {
	replica, log := leftover{raftGroup: 7, replica: 10}, leftover{raftGroup: 7, log: 70}
	damaged := leftover{raftGroup: 7, replica: 10, damaged: true}
	others := []multiraft.Member{{Replica: 20, Node: 2}, {Replica: 30, Node: 3}}
	all := append([]multiraft.Member{{Replica: 10, Node: 1}}, others...)
	for _, c := range []struct {
		name    string
		what    leftover
		members []multiraft.Member
		confirm error
		version uint32
		leader  int32
		deleted bool
	}{
		{"no member", replica, others, nil, transport.ProtocolVersion, 2, true},
		{"a member", replica, all, nil, transport.ProtocolVersion, 2, false},
		{"no quorum", replica, others, multiraft.ErrNotLeader, transport.ProtocolVersion, 2, false},
		{"no leader", replica, others, nil, transport.ProtocolVersion, -1, false},
		{"not connected", replica, others, nil, 0, 2, false},
		{"damaged, and the others go on", damaged, all, nil, transport.ProtocolVersion, 2, true},
		{"damaged, and the others can't go on", damaged, all, multiraft.ErrNotLeader, transport.ProtocolVersion, 2, false},
		{"a log of no member", log, others, nil, transport.ProtocolVersion, 2, true},
		{"a member's log", log, all, nil, transport.ProtocolVersion, 2, false},
		{"a member on an unknown node", log, append(others, multiraft.Member{Replica: 40, Node: -1}), nil, transport.ProtocolVersion, 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			img := metadata.Empty()
			p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{{ID: 20, Node: 2}, {ID: 30, Node: 3}}}
			metadatatest.Put(img, &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}})
			cfg := Config{Node: 2, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Metadata: fakeMetadata{img},
				RaftGroup: func(uint64) (RaftReplica, bool) { return fakeRaftGroup{confirm: c.confirm, members: c.members}, true },
				Leader:    func(uint64) int32 { return c.leader }}
			other := New(cfg)
			cfg.Node, cfg.Dir, cfg.Peers = 1, uuid.UUID{1}, fakePeers{version: c.version, other: other}
			d := New(cfg).departures
			if d.mayDelete(c.what) {
				t.Fatal("it may be deleted before the Raft group was asked")
			}
			if again := d.step(t.Context()); again == c.deleted {
				t.Errorf("asked again: %v", again)
			}
			if may := d.mayDelete(c.what); may != c.deleted {
				t.Errorf("may be deleted: %v", may)
			}
		})
	}
}

// A topic may be deleted while its partition's leader is asked. The log is kept until that is
// known, too.
func TestATopicIsDeletedDuringTheQuestion(t *testing.T) {
	cfg := Config{Node: 1, Dir: uuid.UUID{1}, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Metadata: fakeMetadata{metadata.Empty()},
		RaftGroup: func(uint64) (RaftReplica, bool) {
			return fakeRaftGroup{members: []multiraft.Member{{Replica: 10, Node: 1}}}, true
		},
		Leader: func(uint64) int32 { return 1 }}
	if New(cfg).departures.isNoMember(t.Context(), leftover{raftGroup: 7, log: 70}) {
		t.Error("the log of a member may be deleted")
	}
}

// lateMetadata calls loaded after it has chosen the image that it returns.
type lateMetadata struct {
	fakeMetadata
	loaded func()
}

func (m lateMetadata) Image() *metadata.Image {
	m.loaded()
	return m.img
}

// A question comes from a later image than the one that step has just loaded. Its Raft group is
// new, not deleted, so the question must stay.
func TestAQuestionFromALaterImageIsNotForgotten(t *testing.T) {
	var d *departures
	x, asked := leftover{raftGroup: 7, log: 70}, false
	ask := func() {
		if !asked && d.mu.TryLock() { // otherwise mayDelete would wait for step
			d.mu.Unlock()
			d.mayDelete(x)
			asked = true
		}
	}
	d = New(Config{Clock: clock.System{}, Metadata: lateMetadata{fakeMetadata{metadata.Empty()}, ask}}).departures
	d.step(t.Context())
	ask()
	if _, open := d.asked[x]; !open {
		t.Error("the log stays until the metadata change again")
	}
}
