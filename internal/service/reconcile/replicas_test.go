package reconcile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// fakePartitions records which partitions are open.
type fakePartitions struct {
	Partitions
	open map[uint64]string // topics by Raft group
	next func()            // is called with each that is opened, if it is not nil
	// refuses says whether the disk has no space for a topic. Nil: it has.
	refuses func(topic string) bool
}

func (p fakePartitions) Open(t *metadata.Topic, part *metadata.Partition, _ metadata.Replica) error {
	if p.refuses != nil && p.refuses(t.Name) {
		return partition.ErrStorage
	}
	p.open[part.Group] = t.Name
	if p.next != nil {
		p.next()
	}
	return nil
}

func (p fakePartitions) Delete(raftGroup uint64) error {
	delete(p.open, raftGroup)
	return nil
}

// crowded is node 1, which has memory for 5 partitions.
type crowded struct {
	t     *testing.T
	log   bytes.Buffer
	dir   uuid.UUID
	parts fakePartitions
	l     *localReplicas
	img   *metadata.Image
	group uint64
}

func newCrowded(t *testing.T) *crowded {
	c := &crowded{t: t, dir: uuid.UUID{1}, parts: fakePartitions{open: map[uint64]string{}}, img: metadata.Empty(), group: 1}
	c.l = New(Config{Node: 1, Dir: c.dir, Clock: clock.System{}, Logger: slog.New(slog.NewTextHandler(&c.log, nil)), Metadata: fakeMetadata{}, Partitions: c.parts,
		Logs: &logless{}, MostReplicas: 5, DropTopics: func(map[uuid.UUID]string) {},
		OpenReplica: func(group uint64) (uint64, bool) { return group, c.parts.open[group] != "" },
		RaftGroup:   func(uint64) (RaftReplica, bool) { return nil, false }}).replicas
	return c
}

func (c *crowded) add(name string, partitions int) {
	topic := &metadata.Topic{Name: name, ID: uuid.New(), Internal: strings.HasPrefix(name, "__")}
	for i := range partitions {
		c.group++
		topic.Partitions = append(topic.Partitions, &metadata.Partition{Index: int32(i), Group: c.group,
			Replicas: []metadata.Replica{{ID: c.group, Node: 1, Dir: c.dir}}})
	}
	metadatatest.Put(c.img, topic)
}

// move gives the partitions of a topic to node 2, and has their Raft groups say so.
func (c *crowded) move(name string) {
	topic := *c.img.Topics.At(name)
	topic.Partitions = slices.Clone(topic.Partitions)
	for i, p := range topic.Partitions {
		moved := *p
		moved.Replicas = []metadata.Replica{{ID: 1000 + p.Group, Node: 2}}
		topic.Partitions[i] = &moved
		c.l.departures.asked[leftover{raftGroup: p.Group, replica: p.Group}] = true
	}
	metadatatest.Put(c.img, &topic)
}

// reconcile runs until there is nothing left to do.
func (c *crowded) reconcile(want map[string]int) {
	c.t.Helper()
	for again := true; again; {
		c.l.deleteTopics(c.t.Context(), c.img)
		c.l.openTopics(c.t.Context(), c.img)
		c.l.deleteDeparted(c.t.Context(), c.img)
		select {
		case <-c.l.wake:
		default:
			again = false
		}
	}
	open := map[string]int{}
	for _, topic := range c.parts.open {
		open[topic]++
	}
	if fmt.Sprint(open) != fmt.Sprint(want) {
		c.t.Errorf("open are %v, want %v", open, want)
	}
}

// A node that holds more partitions than it has memory for opens those of internal topics and as
// many others as it can, says so in one line, and opens the rest when topics are deleted.
func TestANodeOpensWhatItHasMemoryFor(t *testing.T) {
	c := newCrowded(t)
	c.add("a", 4)
	c.add("b", 4)
	c.add("z", 2)
	c.add("__consumer_offsets", 3)
	c.reconcile(map[string]int{"__consumer_offsets": 3, "a": 4, "b": 1})
	if n := strings.Count(c.log.String(), "\n"); n != 1 || !strings.Contains(c.log.String(), "closed=5") || !strings.Contains(c.log.String(), "--memory-limit") {
		t.Errorf("logged: %s", c.log.String())
	}
	if closed := (&Reconciler{replicas: c.l}).Unopened(); len(closed) != 5 {
		t.Errorf("the replicas %v are reported as not opened", closed)
	}
	metadatatest.Delete(c.img, "b") // most of it is closed
	c.reconcile(map[string]int{"__consumer_offsets": 3, "a": 4, "z": 1})
	metadatatest.Delete(c.img, "a")
	c.reconcile(map[string]int{"__consumer_offsets": 3, "z": 2})
	if !strings.Contains(c.log.String(), "are open again") || len(c.l.failed) > 0 {
		t.Errorf("logged: %s; failed: %v", c.log.String(), c.l.failed)
	}
}

// logsFrom has all logs from an id on.
type logsFrom struct {
	Logs
	first uint64
}

func (l logsFrom) Group(log uint64) *wal.Group {
	if log < l.first {
		return nil
	}
	return &wal.Group{}
}

// A node without memory for more has got an internal topic, which was opened all the same, and
// another, which was not. A restart closes none of the replicas that ran.
func TestARestartClosesNoReplicaThatRan(t *testing.T) {
	c := newCrowded(t)
	c.add("a", 2)
	c.l.cfg.Logs = logsFrom{first: c.group + 1}
	c.add("b", 5)
	c.add("__consumer_offsets", 3)
	c.reconcile(map[string]int{"__consumer_offsets": 3, "b": 5})
}

// Replicas that have run and do not open keep their memory only while they are on the node.
func TestAReplicaThatDoesNotOpenKeepsItsMemoryUntilItLeaves(t *testing.T) {
	c := newCrowded(t)
	c.parts.refuses = func(topic string) bool { return topic != "a" }
	c.l.cfg.Partitions = c.parts
	c.add("a", 5)
	c.l.cfg.Logs = logsFrom{first: c.group + 1}
	c.add("deleted", 2)
	c.add("moved", 2)
	c.reconcile(map[string]int{"a": 1})
	c.move("moved")
	c.reconcile(map[string]int{"a": 3})
	metadatatest.Delete(c.img, "deleted")
	c.reconcile(map[string]int{"a": 5})
}

// A node with many thousands of partitions does not open the rest of them once it is told to stop.
func TestANodeThatStopsOpensNoMorePartitions(t *testing.T) {
	c := newCrowded(t)
	c.add("a", 2)
	c.add("b", 3)
	ctx, stop := context.WithCancel(t.Context())
	c.parts.next = func() {
		if len(c.parts.open) == 3 {
			stop()
		}
	}
	c.l.cfg.Partitions = c.parts
	if all := c.l.openTopics(ctx, c.img); all || len(c.parts.open) != 3 {
		t.Errorf("%d partitions are open (all: %v), want 3", len(c.parts.open), all)
	}
}

// Partitions that were closed for lack of memory are opened as soon as others have moved away,
// without a further change of the metadata.
func TestMovedPartitionsMakeRoomForClosedOnes(t *testing.T) {
	c := newCrowded(t)
	c.add("a", 4)
	c.add("b", 4)
	c.reconcile(map[string]int{"a": 4, "b": 1})
	c.move("a")
	c.reconcile(map[string]int{"b": 4})
}

// Partitions that move away while they are closed are no longer counted as closed.
func TestClosedPartitionsThatMoveAreForgotten(t *testing.T) {
	c := newCrowded(t)
	c.add("a", 5)
	c.add("b", 4)
	c.reconcile(map[string]int{"a": 5})
	c.move("b")
	c.reconcile(map[string]int{"a": 5})
	if !strings.Contains(c.log.String(), "are open again") || len(c.l.failed) > 0 {
		t.Errorf("logged: %s; failed: %v", c.log.String(), c.l.failed)
	}
}

// knownPeers are nodes by the addresses that were added last.
type knownPeers struct {
	fakePeers
	addrs map[int32]string
}

func (p knownPeers) Peers() []int32 { return slices.Collect(maps.Keys(p.addrs)) }

func (p knownPeers) AddPeer(node int32, addr string) error {
	p.addrs[node] = addr
	return nil
}

// Node 2 is in the metadata, node 3 was learned from another node, and nothing is known of node 4
// but its address in --peers. However often the node looks, an address of --peers replaces no
// other.
func TestPeersOfTheConfigurationReplaceNoKnownAddress(t *testing.T) {
	c := newCrowded(t)
	peers := knownPeers{addrs: map[int32]string{3: "learned"}}
	c.l.cfg.Peers = peers
	c.l.cfg.Configured = config.Peers{{ID: 1, Addr: "old"}, {ID: 2, Addr: "old"}, {ID: 3, Addr: "old"}, {ID: 4, Addr: "old"}}
	c.img.Nodes[2] = &metadata.Node{ID: 2, RaftAddr: "new"}
	for range 2 {
		c.l.updatePeers(c.img)
		if want := map[int32]string{2: "new", 3: "learned", 4: "old"}; !maps.Equal(peers.addrs, want) {
			t.Errorf("the node's peers are %v, want %v", peers.addrs, want)
		}
	}
}

// The disk is checked at any time, also while replicas are being opened again. A replica that has
// just failed once more must be neither forgotten nor left closed.
func TestADiskCheckDuringARetryLeavesNoReplicaClosed(t *testing.T) {
	c := newCrowded(t)
	r := &Reconciler{replicas: c.l}
	full := map[string]bool{"a": true, "b": true}
	c.parts.refuses = func(topic string) bool { return full[topic] }
	c.parts.next = sync.OnceFunc(func() {
		clear(full)
		r.DiskWritable()
	})
	c.l.cfg.Partitions = c.parts
	c.add("a", 1)
	c.add("b", 1)
	c.reconcile(map[string]int{})
	delete(full, "b") // a fails again, and there is space for it while b is opened
	r.DiskWritable()
	c.reconcile(map[string]int{"a": 1, "b": 1})
}

// meeting lets no Open return before as many run as it expects. It refuses the topic "bad".
type meeting struct {
	Partitions
	arrived, all chan struct{}
	mu           sync.Mutex
	open         map[uint64]bool
}

func (m *meeting) Open(t *metadata.Topic, part *metadata.Partition, _ metadata.Replica) error {
	m.mu.Lock()
	if m.arrived <- struct{}{}; len(m.arrived) == 4 {
		close(m.all)
	}
	m.mu.Unlock()
	select {
	case <-m.all:
	case <-time.After(10 * time.Second):
		return errors.New("opened alone")
	}
	if t.Name == "bad" {
		return partition.ErrStorage
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open[part.Group] = true
	return nil
}

// Replicas of different topics are opened together, and no more than there is memory for. One that
// fails leaves its place to another.
func TestReplicasAreOpenedTogether(t *testing.T) {
	c := newCrowded(t)
	m := &meeting{arrived: make(chan struct{}, 9), all: make(chan struct{}), open: map[uint64]bool{}}
	c.l.cfg.Partitions, c.l.cfg.OpenAtOnce = m, 4
	c.add("a", 2)   // Raft groups 2 and 3
	c.add("bad", 1) // 4
	c.add("c", 6)   // 5 to 10
	c.l.openTopics(t.Context(), c.img)
	if got := slices.Sorted(maps.Keys(m.open)); !slices.Equal(got, []uint64{2, 3, 5, 6, 7}) || len(c.l.slots) != 5 {
		t.Errorf("open are %v, counted as %d; logged: %s", got, len(c.l.slots), c.log.String())
	}
	if closed := (&Reconciler{replicas: c.l}).Unopened(); len(closed) != 4 {
		t.Errorf("the replicas %v are reported as not opened", closed)
	}
}
