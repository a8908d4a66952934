package node

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// scrubOften makes each node scrub its disk without a pause between two passes.
func scrubOften(t *testing.T, c *kgo.Client) {
	t.Helper()
	set := func(name, value string) kadm.AlterConfig { return kadm.AlterConfig{Name: name, Value: &value} }
	rs, err := kadm.NewClient(c).AlterBrokerConfigs(testContext(t), []kadm.AlterConfig{set(config.ScrubInterval, "100"), set(config.ScrubRate, "50000000")})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rs {
		if r.Err != nil {
			t.Fatal(r.Err, r.ErrMessage)
		}
	}
}

// segmentOf flushes a partition on a node, and returns the name of its first segment file.
func (n *testNode) segmentOf(t *testing.T, topic string) string {
	t.Helper()
	p, ok := n.core.Load().partitions.Lookup(topic, 0)
	if !ok {
		t.Fatalf("node %d has no %s-0", n.cfg.ID(), topic)
	}
	part := partitionOf(n, topic, 0)
	replica, _ := part.Replica(p.ReplicaID())
	dir := filepath.Join(n.cfg.DataDir, topicsName, topic, fmt.Sprintf("0.%d", part.LogOf(replica)))
	var file string
	poll.NoError(t, bound, func() error {
		n.core.Load().partitions.Pinned(part.LogOf(replica), 0) // A follower may have had no records at the last flush.
		gens, err := n.fs.List(dir)
		if err != nil || len(gens) == 0 {
			return fmt.Errorf("no generation in %s: %v", dir, err)
		}
		names, err := n.fs.List(path.Join(dir, gens[0]))
		if err != nil {
			return err
		}
		for _, name := range names {
			file = path.Join(dir, gens[0], name)
			if info, err := n.fs.Stat(file); err == nil && info.Size > 0 && strings.HasSuffix(name, ".log") {
				return nil
			}
		}
		return fmt.Errorf("no segment in %s", dir)
	})
	return file
}

// segmentWith is segmentOf, but flushes until the file has a text, because a follower may not have applied it yet.
func (n *testNode) segmentWith(t *testing.T, topic, text string) (file string) {
	t.Helper()
	poll.Until(t, bound, "the segment has "+text, func() bool {
		file = n.segmentOf(t, topic)
		return strings.Contains(n.read(t, file), text)
	})
	return file
}

func (n *testNode) read(t *testing.T, file string) string {
	t.Helper()
	b, err := vfs.ReadFile(n.fs, file, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// withOrders starts three nodes, and writes count values of about size bytes to orders-0.
func withOrders(t *testing.T, count, size int, change ...func(*config.Node)) ([]*testNode, *kgo.Client) {
	t.Helper()
	nodes := newTestCluster(t, 3, change...)
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 1, 3, "orders")
	for i := range count {
		produce(t, c, "orders", 0, strings.TrimSpace(fmt.Sprintf("value %d %s", i, strings.Repeat("x", size))))
	}
	return nodes, c
}

// Bytes of the leader's segment change while the cluster runs. The scrubber finds the damage, and
// the replica gets the records from the other replicas again. Readers notice nothing. Often the
// repair ends before the leadership has moved; TestUnfitReplicaLeavesTheLeadToTheOthers covers
// that.
func TestDamagedSegmentIsFoundAndMendedWhileTheClusterRuns(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, c := withOrders(t, 40, 100)
	bad := leaderOf(t, nodes, "orders", 0)
	file := bad.segmentOf(t, "orders")
	sound := bad.read(t, file)
	for _, at := range []int64{100, 2000, 2001} {
		if err := bad.fs.(*vfs.Mem).FlipBit(file, at, 4); err != nil {
			t.Fatal(err)
		}
	}
	if bad.read(t, file) == sound {
		t.Fatal("the file has not changed")
	}
	scrubOften(t, c)
	poll.NoError(t, bound, func() error {
		h := bad.core.Load().partitions.Health()
		got, _ := vfs.ReadFile(bad.fs, bad.segmentOf(t, "orders"), 64<<20) // the old file may just have been deleted
		if same := strings.HasPrefix(string(got), sound); h.Found == 0 || h.Repaired == 0 || h.Damaged > 0 || !same {
			return fmt.Errorf("node %d: %+v, the segment is what it was: %v", bad.cfg.ID(), h, same)
		}
		return nil
	})
	if got := consume(t, nodes, "orders", 0, 40); len(got) != 40 {
		t.Errorf("%d records", len(got))
	}
	for _, line := range []string{"records are corrupt on this node", "a corrupt segment was rebuilt", "all records of this replica are intact again"} {
		poll.Until(t, bound, "the log says "+line, func() bool { return strings.Contains(bad.log.String(), line) })
	}
	_, text := get(t, "http://"+bad.AdminAddr()+"/metrics")
	repaired := bad.core.Load().partitions.Health().Repaired
	for _, want := range []string{"chronik_scrub_passes_total", "chronik_damaged_partitions 0", fmt.Sprint("chronik_damage_segments_rebuilt_total ", repaired),
		`chronik_peer_connections_refused_total{reason="too many connections"} 0`, "chronik_admin_connections 1"} {
		if !strings.Contains(text, want) {
			t.Errorf("metrics without %s", want)
		}
	}
}

// A follower's records change on its disk, and their CRC is corrected, so that the bytes themselves
// show no damage. The seal does, and the follower gets the right records.
func TestAChangedBatchWithARightCRCIsRepaired(t *testing.T) {
	t.Parallel()
	nodes, c := withOrders(t, 20, 0, steady)
	leader := leaderOf(t, nodes, "orders", 0)
	var bad *testNode
	for _, n := range nodes {
		if n != leader {
			bad = n
		}
	}
	file := bad.segmentWith(t, "orders", "value 19")
	sound := bad.read(t, file)
	b := []byte(sound)
	at := strings.Index(sound, "value 7")
	begin := strings.LastIndex(sound[:at], "value 6") + len("value 6") + 1 // the batch's first byte
	h, err := record.Check(b[begin:])
	if err != nil {
		t.Fatal(err)
	}
	b[at+6] = '9'
	sum := crc32.Checksum(b[begin+21:begin+h.Size()], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(b[begin+17:], sum)
	f, err := bad.fs.OpenReadWrite(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(b[begin:begin+h.Size()], int64(begin)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	scrubOften(t, c)
	poll.NoError(t, bound, func() error {
		got, _ := vfs.ReadFile(bad.fs, bad.segmentOf(t, "orders"), 64<<20) // the old file may just have been deleted
		if h := bad.core.Load().partitions.Health(); h.Repaired == 0 || h.Damaged > 0 || string(got) != sound {
			return fmt.Errorf("node %d: %+v", bad.cfg.ID(), h)
		}
		return nil
	})
}

// spoilLog flips a bit in the body of a Raft group's latest record in a node's write-ahead log.
func (n *testNode) spoilLog(t *testing.T, group uint64, kinds ...wal.Kind) {
	t.Helper()
	var last wal.Record
	err := wal.Scan(n.fs, filepath.Join(n.cfg.DataDir, walName), func(r wal.Record) error {
		for _, k := range kinds {
			if r.Group == group && r.Kind == k && r.Bytes > 0 && r.Bad == "" {
				last = r
			}
		}
		return nil
	})
	if err != nil || last.Bytes == 0 {
		t.Fatalf("no record of group %d: %v", group, err)
	}
	if err := n.fs.(*vfs.Mem).FlipBit(last.File, last.Offset+int64(last.Bytes)/2, 1); err != nil {
		t.Fatal(err)
	}
}

// If the write-ahead log of a replica is damaged, its votes and acknowledgements may be lost. The
// replica stops, the others continue, and a new replica on the same node replaces it. If the log of
// the metadata is damaged, the node stops with an error that says what to do.
func TestDamagedLogIsFoundWhileTheClusterRuns(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, c := withOrders(t, 5, 0)
	bad := leaderOf(t, nodes, "orders", 0)
	p, _ := bad.core.Load().partitions.Lookup("orders", 0)
	bad.spoilLog(t, p.Group(), wal.KindCreate, wal.KindCheckpoint)
	scrubOften(t, c)
	poll.NoError(t, bound, func() error {
		if now, ok := bad.core.Load().partitions.Lookup("orders", 0); ok && now.ReplicaID() == p.ReplicaID() {
			return fmt.Errorf("the replica stays with a damaged log")
		}
		return nil
	})
	produce(t, c, "orders", 0, "the others go on")
	poll.NoError(t, bound, func() error { return onNodes(nodes, "orders", 0, partitionOf(nodes[0], "orders", 0).Nodes()...) })
	if !strings.Contains(bad.log.String(), "replica fenced") {
		t.Error("the node does not say that it gave a replica up")
	}

	bad.spoilLog(t, metadata.MetadataGroup, wal.KindEntry, wal.KindCreate, wal.KindCheckpoint)
	poll.NoError(t, bound, func() error {
		if bad.Err() == nil {
			return fmt.Errorf("the node runs on damaged metadata")
		}
		return nil
	})
	wantError(t, bad.Err(), "metadata", "corrupt", "--data-dir")
}

// The write-ahead log has the only durable copy of buffered records. The replica still has them in memory, so it writes
// them to its segment, and needs the corrupt bytes no more.
func TestBufferedRecordsOutliveTheCorruptionOfTheirEntry(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	nodes := []*testNode{n}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 1, 1, "orders")
	produce(t, c, "orders", 0, strings.Repeat("x", 500))

	p, _ := n.core.Load().partitions.Lookup("orders", 0)
	n.spoilLog(t, p.Group(), wal.KindEntry)
	scrubOften(t, c)
	poll.Until(t, bound, "the corruption is reported", func() bool {
		return strings.Contains(n.log.String(), "the write-ahead log is corrupt")
	})
	if strings.Contains(n.log.String(), "fencing") {
		t.Fatal("the only replica is fenced, although it has all records")
	}
	produce(t, c, "orders", 0, "next")

	n.stop()
	startAll(nodes)
	consume(t, nodes, "orders", 0, 2)
}

// The next pass begins an hour later, and the node may have been restarted again by then.
func TestTheScrubbersFirstPassReadsThePartitions(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	nodes := []*testNode{n}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 200, 1, "first")
	createTopics(t, c, 1, 1, "orders")
	produce(t, c, "orders", 0, strings.Repeat("x", 500))
	file := n.segmentOf(t, "orders")
	n.stop()
	if err := n.fs.(*vfs.Mem).FlipBit(file, record.BatchOverhead+10, 4); err != nil {
		t.Fatal(err)
	}
	startAll(nodes)
	core := n.core.Load()
	poll.Until(t, bound, "a pass has ended", func() bool { return core.scrubber.Stats().Passes > 0 })
	if h := core.partitions.Health(); h.Found == 0 {
		t.Errorf("the damage was not found: %+v", h)
	}
}
