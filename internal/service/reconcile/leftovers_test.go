package reconcile

import (
	"log/slog"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// oneLog is a write-ahead log with the log of one replica, and its directory.
type oneLog struct {
	Logs
	Partitions
}

func (oneLog) Groups() []uint64 { return []uint64{70} }

func (oneLog) Directories(*metadata.Image) (map[uint64]string, error) {
	return map[uint64]string{70: "topics/t/0.70"}, nil
}

// The log of a replica that has moved away is deleted with the replica, without a question of its
// own.
func TestALogIsNotAskedForWhileItsReplicaIsOpen(t *testing.T) {
	img := metadata.Empty()
	p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{{ID: 20, Node: 2}}}
	topic := &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}}
	img.NextGroup = 100
	metadatatest.Put(img, topic)
	for _, open := range []bool{true, false} {
		cfg := &Config{Node: 1, Dir: uuid.UUID{1}, Logger: slog.New(slog.DiscardHandler), Logs: oneLog{}, Partitions: oneLog{},
			OpenReplica: func(uint64) (uint64, bool) { return 10, open }}
		l := newLocalReplicas(cfg, nil)
		l.leftovers.deleteLogs(t.Context(), img)
		asked := len(l.departures.asked)
		if want := map[bool]int{true: 0, false: 1}[open]; asked != want {
			t.Errorf("replica open %v: asked %d times, want %d", open, asked, want)
		}
	}
}

// slowRemoval is a write-ahead log that keeps its logs until the test removes them.
type slowRemoval struct {
	Logs
	Partitions
	logs, deleted []uint64
	dirs          map[uint64]string
}

func (s *slowRemoval) Groups() []uint64                                       { return s.logs }
func (s *slowRemoval) Directories(*metadata.Image) (map[uint64]string, error) { return s.dirs, nil }
func (s *slowRemoval) DeleteLogs(logs []uint64, _ map[uint64]string)          { s.deleted = logs }

// The removal of a log takes time, on a full disk without a bound. Each answer starts another
// reconciliation, so a further question for that log would be a busy loop.
func TestALogIsAskedForOnceAndThenForgotten(t *testing.T) {
	img := metadata.Empty()
	img.NextGroup = 100
	p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{{ID: 20, Node: 2}}}
	metadatatest.Put(img, &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}})
	for _, goneBeforeTheAnswer := range []bool{false, true} {
		disk, questions := &slowRemoval{logs: []uint64{7}}, 0
		leader := New(Config{Node: 2, Clock: clock.System{}, Metadata: fakeMetadata{img},
			RaftGroup: func(uint64) (RaftReplica, bool) { return fakeRaftGroup{}, true }})
		r := New(Config{Node: 1, Dir: uuid.UUID{1}, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler),
			Metadata: fakeMetadata{img}, Logs: disk, Partitions: disk, Peers: fakePeers{transport.ProtocolVersion, leader},
			OpenReplica: func(uint64) (uint64, bool) { return 0, false },
			Leader:      func(uint64) int32 { questions++; return 2 }})
		for range 5 {
			r.replicas.leftovers.deleteLogs(t.Context(), img)
			if goneBeforeTheAnswer {
				disk.logs = nil
			}
			r.departures.step(t.Context())
		}
		if questions != 1 || !goneBeforeTheAnswer && len(disk.deleted) != 1 {
			t.Errorf("%d questions, and the logs %v are deleted", questions, disk.deleted)
		}
		disk.logs = nil
		r.replicas.leftovers.deleteLogs(t.Context(), img)
		if len(r.departures.asked) > 0 {
			t.Errorf("the log is gone, and its question stays: %v", r.departures.asked)
		}
	}
}

// The new topic may get no leader before the old one's files are gone: the disk may be full.
func TestTheLogOfADeletedTopicDoesNotWaitForANewOneOfItsName(t *testing.T) {
	img := metadata.Empty()
	img.NextGroup = 100
	p := &metadata.Partition{Group: 71, Replicas: []metadata.Replica{{ID: 20, Node: 1, Dir: uuid.UUID{1}}}}
	metadatatest.Put(img, &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}})
	disk := &slowRemoval{logs: []uint64{70}, dirs: map[uint64]string{70: "topics/t/0.70"}}
	r := New(Config{Node: 1, Dir: uuid.UUID{1}, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler),
		Metadata: fakeMetadata{img}, Logs: disk, Partitions: disk,
		OpenReplica: func(uint64) (uint64, bool) { return 0, false },
		Leader:      func(uint64) int32 { return -1 }})
	for range 2 {
		r.replicas.leftovers.deleteLogs(t.Context(), img)
		r.departures.step(t.Context())
	}
	if len(disk.deleted) != 1 {
		t.Errorf("the logs %v are deleted, want 70", disk.deleted)
	}
}
