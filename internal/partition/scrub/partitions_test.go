package scrub

import (
	"log/slog"
	"testing"
	"time"
	"uuid"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// node has a write-ahead log, and leads two partitions with one batch each. It is their Host.
type node struct {
	partition.Host // the methods that no test reaches

	t        *testing.T
	fs       *vfs.Mem
	clk      *clock.Sim
	log      *wal.Log
	logIndex uint64
	m        *partition.Manager
	leaders  []*leader
	scrubber *Scrubber
}

// leader is a partition's Replica. It commits every proposal at once.
type leader struct {
	partition.Replica // the methods that no test reaches

	p         *partition.Partition
	index     uint64
	followers []multiraft.Peer
	asked     []integrity.Message // the ranges that the followers are to compare
}

func newNode(t *testing.T, rate int64) *node {
	n := &node{t: t, fs: vfs.NewMem(1), clk: clock.NewSim(time.UnixMilli(1_700_000_000_000)), logIndex: 1}
	var err error
	n.log, err = wal.Open(wal.Options{FS: n.fs, Dir: "/wal", Clock: n.clk, FileBytes: 256 << 10})
	n.must(err)
	t.Cleanup(func() { _ = n.log.Close() })
	_, err = n.log.Create(7, wal.Checkpoint{Index: 1, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}}}, nil)
	n.must(err)
	quiet, cfg := slog.New(slog.DiscardHandler), partition.NewTopicConfig(nil, config.Layers{})
	cfg.Segment.SegmentBytes = 256 << 10
	n.m, err = partition.NewManager(partition.ManagerConfig{FS: n.fs, Dir: "/data", Clock: n.clk, Logger: quiet, Host: n,
		Files: segment.NewFiles(n.fs, 64), Configs: func(string) partition.TopicConfig { return cfg }})
	n.must(err)
	t.Cleanup(func() { _ = n.m.Close() })
	for i := range int32(2) {
		part := &metadata.Partition{Index: i, Group: uint64(10 + i), Replicas: []metadata.Replica{{ID: 1, Dir: uuid.UUID{1}}}}
		n.must(n.m.Open(&metadata.Topic{Name: "t"}, part, part.Replicas[0]))
		l := n.leaders[i]
		l.p, _ = n.m.Lookup("t", i)
		l.p.LeaderReady(2)
		n.produce(l, 100)
	}
	n.scrubber = New(Config{Log: n.log, Partitions: n.m.Partitions, Partition: n.m.Group, Clock: n.clk, Logger: quiet,
		Rate: func() int64 { return rate }, Interval: func() time.Duration { return 0 }})
	n.scrubber.first = 0
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (*node) Damaged(uint64) bool                               { return false }
func (*node) Checkpoint(uint64) (wal.Checkpoint, bool, error)   { return wal.Checkpoint{}, false, nil }
func (*node) Create(uint64, wal.Checkpoint) error               { return nil }
func (*node) Save(_ uint64, _ wal.Checkpoint, done func(error)) { done(nil) }

func (n *node) Register(partition.Registration) (partition.Replica, error) {
	l := &leader{index: 1}
	n.leaders = append(n.leaders, l)
	return l, nil
}

func (*leader) Status() multiraft.Status                                    { return multiraft.Status{Term: 2, Leader: 1} }
func (*leader) SetIneligible(bool)                                          {}
func (*leader) MemberIDs() []uint64                                         { return nil }
func (*leader) Placed(uint64) extent.Location                               { return extent.Location{} }
func (*leader) CheckpointLocal(uint64, uint64, []byte, []byte, func(error)) {}
func (l *leader) ID() uint64                                                { return 1 }

func (l *leader) Peers() []multiraft.Peer { return l.followers }

func (l *leader) Enqueue(p multiraft.Proposal) {
	data, bound, _ := l.p.Prepare(2, []multiraft.Proposal{p}, 1<<20)
	l.index++
	err := l.p.Apply([]*raftpb.Entry{{Index: new(l.index), Term: new(uint64(2)), Data: data}})
	for _, p := range bound {
		p.Done(err)
	}
}

// Send takes the messages for the followers.
func (l *leader) Send(_ int32, env transport.Envelope) {
	if m, err := integrity.DecodeMessage(env.Body); err == nil && m.Kind == integrity.CompareRange {
		l.asked = append(l.asked, m)
	}
}

// produce appends a batch with a value of size bytes, and flushes it.
func (n *node) produce(l *leader, size int) {
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = -1, -1, -1
	b.Add(n.clk.Now().UnixMilli(), nil, make([]byte, size))
	batch, err := b.Build()
	n.must(err)
	l.p.Produce(batch, func(r partition.ProduceResult) { n.must(r.Err) })
	n.m.Pinned(l.p.Group(), 0)
	n.work()
}

// appendToLog makes an entry of size bytes durable in the write-ahead log.
func (n *node) appendToLog(size int) {
	n.logIndex++
	n.log.Append(wal.Write{Group: 7, Entries: []*raftpb.Entry{{Index: new(n.logIndex), Term: new(uint64(1)), Data: make([]byte, size)}}, Sync: true})
	for n.log.Step() {
	}
}

func (n *node) work() {
	for n.m.Step() {
	}
}

// damageLast damages the batch of the last partition, and returns a function that says whether the
// node has found that.
func (n *node) damageLast() (found func() bool) {
	n.must(n.fs.FlipBit("/data/t/1.11/0000000000000000/00000000000000000000.log", 100, 3))
	return func() bool { return len(n.leaders[1].p.Damage()) > 0 }
}

// Clients write faster than the scrubber may read. A pass leaves the files that are begun meanwhile
// to the next one. Otherwise it would never reach the other partitions.
func TestAPassEndsAlthoughALogGrowsFaster(t *testing.T) {
	const rate = 100 << 10
	for name, write := range map[string]func(*node){
		"write-ahead log": func(n *node) { n.appendToLog(2 * rate) },
		"partition":       func(n *node) { n.produce(n.leaders[0], 2*rate) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, rate)
			found := n.damageLast()
			for range 3 {
				write(n)
			}
			for range 30 {
				write(n)
				n.clk.Advance(time.Second)
				for n.scrubber.Stats().Passes == 0 && n.scrubber.Step() == 0 {
				}
			}
			if st := n.scrubber.Stats(); st.Passes == 0 || !found() {
				t.Errorf("damage found: %v, %+v", found(), st)
			}
		})
	}
}

// A pass over a large disk takes days. If the node is restarted more often, no partition may always
// be among those that are left.
func TestRestartsLeaveNoPartitionUnread(t *testing.T) {
	n := newNode(t, 1<<30)
	found := n.damageLast()
	for range 20 {
		n.scrubber = New(n.scrubber.cfg)
		for n.clk.Advance(time.Hour); !n.scrubber.inPass || len(n.scrubber.partitions) > 1 || n.scrubber.partition != nil; {
			n.clk.Advance(n.scrubber.Step())
		}
	}
	if !found() {
		t.Error("each start has read the same partition")
	}
}

// The ranges of the first partition fill the queue for their comparison. The scrubber pauses and
// leaves none out. A follower that stays silent keeps it from the other partitions only briefly.
func TestTheScrubberPausesForFollowers(t *testing.T) {
	for name, answers := range map[string]bool{"slow": true, "silent": false} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1<<30)
			l := n.leaders[0]
			l.followers = []multiraft.Peer{multiraft.NewPeer(1, l.p.Group(), 1, 2, l)}
			for range 20 {
				n.produce(l, chunk)
			}
			n.clk.Advance(time.Second)
			for n.scrubber.Step() == 0 { // the queue takes the ranges of several passes
				if n.scrubber.Stats().Passes > 100 {
					t.Fatal("the scrubber does not pause")
				}
			}
			found, paused, pass := n.damageLast(), n.clk.Now(), n.scrubber.Stats().Passes+1
			compared := int64(0)
			for steps := 0; !found(); steps++ {
				n.clk.Advance(n.scrubber.Step())
				if took := n.clk.Now().Sub(paused); took > 3*time.Second || steps > 1000 || n.scrubber.Stats().Passes >= pass {
					t.Fatalf("no damage found after %v: %+v", took, n.scrubber.Stats())
				}
				for ; answers && len(l.asked) > 0; l.asked = l.asked[1:] {
					m := l.asked[0]
					m.Kind, compared = integrity.RangeChecksum, compared+m.To-m.From
					l.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: m.Encode()}, l.followers[0])
					n.work()
				}
			}
			if want := pass * l.p.HighWatermark(); answers && compared != want {
				t.Errorf("%d records were compared in %d passes, want %d", compared, pass, want)
			}
		})
	}
}
