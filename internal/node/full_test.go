package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// cramped starts three nodes whose free disk space is set by the test. At first there is enough.
func cramped(t *testing.T, change ...func(*config.Node)) (nodes []*testNode, disks []*crampedFS) {
	t.Helper()
	nodes = newTestCluster(t, 3, change...)
	for _, n := range nodes {
		d := &crampedFS{FS: n.fs}
		d.free.Store(1 << 30)
		n.fs = d
		disks = append(disks, d)
	}
	startAll(nodes)
	return nodes, disks
}

// A node whose disk is nearly full hands its leaderships to nodes with free space, and takes none
// while it is full. So clients can still write to all partitions. When it has space again, it leads
// like the others.
func TestLeadershipLeavesAFullNode(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, disks := cramped(t)
	c := client(t, nodes)
	const parts = 6
	createTopics(t, c, parts, 3, "orders")
	poll.NoError(t, bound, func() error { return allLed(nodes, "orders") })
	led := func(n *testNode) (count int) {
		for _, r := range n.core.Load().raft.Replicas() {
			if r.Status().IsLeader {
				count++
			}
		}
		return count
	}
	full := 0
	poll.NoError(t, bound, func() error {
		for i, n := range nodes {
			if led(n) > led(nodes[full]) {
				full = i
			}
		}
		if led(nodes[full]) == 0 {
			return errors.New("there is no leader")
		}
		return nil
	})
	write := func(what string) {
		t.Helper()
		for p := range int32(parts) {
			// The client may have to learn of the new leader first, but nothing is lost or refused
			// for good.
			produce(t, c, "orders", p, what)
		}
	}
	write("before")

	disks[full].free.Store(100 << 20)
	left := func() error {
		if n := led(nodes[full]); n > 0 {
			return fmt.Errorf("it still leads %d", n)
		}
		return allLed(nodes, "orders")
	}
	poll.NoError(t, bound, left)
	write("while one is full")
	// It takes no leadership back, not even if it is asked to. On a busy machine it may be elected
	// because it does not hear from the others. Then the test tries again.
	for try := 1; ; try++ {
		for i, n := range nodes {
			if i == full {
				continue
			}
			for _, r := range n.core.Load().raft.Replicas() {
				r.TransferLeadership(nodes[full].cfg.ID())
			}
		}
		write("after it was asked to lead")
		n := led(nodes[full])
		if n == 0 {
			break
		}
		if try == 6 {
			t.Errorf("asked to lead on a full disk, it leads %d groups, each time", n)
			break
		}
		poll.NoError(t, bound, left)
	}
	if log := nodes[full].log.String(); strings.Count(log, "refusing writes") != 1 {
		t.Errorf("%d lines say that writes are refused, one should", strings.Count(log, "refusing writes"))
	}

	disks[full].free.Store(1 << 30)
	poll.NoError(t, bound, func() error {
		if nodes[full].core.Load().space.Writable() != nil {
			return errors.New("it still takes no writes")
		}
		return nil
	})
	poll.NoError(t, bound, func() error {
		for i, n := range nodes {
			if i == full {
				continue
			}
			for _, r := range n.core.Load().raft.Replicas() {
				r.TransferLeadership(nodes[full].cfg.ID())
			}
		}
		if led(nodes[full]) == 0 {
			return errors.New("with free space again it does not take the leadership that it is offered")
		}
		return nil
	})
	write("with free space again")
}

// If all nodes are full, partitions still have leaders: reads work, writes are refused, and topics
// can be created from the reserve. Writes are accepted again when there is space.
func TestAllNodesFullServeReads(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, disks := cramped(t)
	c := client(t, nodes)
	createTopics(t, c, 1, 3, "orders")
	produce(t, c, "orders", 0, "kept")
	for _, d := range disks {
		d.free.Store(100 << 20)
	}
	for _, n := range nodes {
		poll.NoError(t, bound, func() error {
			if n.core.Load().space.Writable() == nil {
				return errors.New("it has not noticed")
			}
			return nil
		})
	}
	poll.NoError(t, bound, func() error { return allLed(nodes, "orders") })
	if got := consume(t, nodes, "orders", 0, 1); got[0] != "kept" {
		t.Errorf("read %q", got)
	}
	createTopics(t, c, 1, 3, "metadata-still-works")
	impatient := client(t, nodes, kgo.RecordRetries(1), kgo.ProduceRequestTimeout(time.Second), kgo.RecordDeliveryTimeout(3*time.Second))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := impatient.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: 0, Value: []byte("refused")}).FirstErr(); err == nil {
		t.Error("a record was accepted although no node has free space")
	}
	for _, d := range disks {
		d.free.Store(1 << 30)
	}
	produce(t, c, "orders", 0, "again")
	if got := consume(t, nodes, "orders", 0, 2); got[1] != "again" {
		t.Errorf("read %q", got)
	}
}

// While clients' records are refused, consumer groups and transactions go on in the reserve:
// members join, read and commit, and a transaction that has begun can be ended. Only when the
// reserve is nearly used up are they told to try again later.
func TestGroupsAndTransactionsGoOnWhileTheDisksAreFull(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, disks := cramped(t, quickGroups)
	c := client(t, nodes)
	createTopics(t, c, 1, 3, "orders")
	produce(t, c, "orders", 0, "kept")
	txn := client(t, nodes, kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	begin := func() error {
		if err := txn.BeginTransaction(); err != nil {
			return err
		}
		return txn.ProduceSync(testContext(t), &kgo.Record{Value: []byte("aborted")}).FirstErr()
	}
	if err := begin(); err != nil {
		t.Fatal(err)
	}
	fill := func(free int64, refused func(*testNode) error) {
		t.Helper()
		for _, d := range disks {
			d.free.Store(free)
		}
		for _, n := range nodes {
			poll.NoError(t, bound, func() error {
				if refused(n) == nil {
					return errors.New("it has not noticed")
				}
				return nil
			})
		}
	}
	fill(100<<20, func(n *testNode) error { return n.core.Load().space.Writable() })

	if err := txn.EndTransaction(testContext(t), kgo.TryAbort); err != nil {
		t.Errorf("a transaction can't be aborted: %v", err)
	}
	m := join(t, nodes, "readers", "orders")
	committed := func() error {
		offsets, err := kadm.NewClient(c).FetchOffsets(testContext(t), "readers")
		if err != nil {
			return err
		}
		if o, ok := offsets.Lookup("orders", 0); !ok || o.At < 1 {
			return fmt.Errorf("committed: %+v", o)
		}
		return nil
	}
	poll.NoError(t, bound, committed)
	m.stop()

	fill(10<<20, func(n *testNode) error { return n.core.Load().space.Takes(true) })
	commit := kadm.Offsets{}
	commit.AddOffset("orders", 0, 7, -1)
	impatient := client(t, nodes, kgo.RequestRetries(0))
	answer, err := kadm.NewClient(impatient).CommitOffsets(testContext(t), "tool", commit)
	if err == nil {
		err = answer.Error()
	}
	if !errors.Is(err, kerr.CoordinatorNotAvailable) {
		t.Errorf("a commit without any space is answered with %v", err)
	}
	if log := nodes[0].log.String() + nodes[1].log.String() + nodes[2].log.String(); !strings.Contains(log, "consumer groups and transactions are blocked") {
		t.Error("no log says that consumer groups stand still")
	}
}

// A node that has crashed on a disk without a free byte can start again: it frees the space that it
// has reserved for this.
func TestANodeStartsOnADiskWithoutAFreeByte(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem(9)
	n, c := startWithOrders(t, disk, &Tuning{Reserve: 8 << 20, Ballast: 16 << 20})
	produce(t, c, "orders", 0, "kept")
	poll.NoError(t, bound, func() error {
		if info, err := disk.Stat("/node-1/reserve"); err != nil || info.Allocated < 16<<20 {
			return fmt.Errorf("the reserve takes %d bytes (%v)", info.Allocated, err)
		}
		return nil
	})
	c.Close()
	n.stop()
	disk.SetCapacity(disk.Used())
	n.start()
	if got := consume(t, []*testNode{n}, "orders", 0, 1); got[0] != "kept" {
		t.Errorf("read %q", got)
	}
}

// A replica that could not be opened because the disk was full is opened when there is space,
// without a restart.
func TestReplicaThatFoundNoRoomOpensLater(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem(9)
	n, c := startWithOrders(t, disk, nil)
	produce(t, c, "orders", 0, "kept")
	c.Close()
	n.stop()
	full := disk.Inject(vfs.Fault{Ops: vfs.OpStat, Match: "/node-1/topics/orders/*/*/*", Count: -1, Err: syscall.ENOSPC})
	n.start()
	if _, ok := n.core.Load().partitions.Lookup("orders", 0); ok || full.Fired() == 0 {
		t.Fatal("the partition opens on a full disk: nothing is tested")
	}
	full.Remove()
	if got := consume(t, []*testNode{n}, "orders", 0, 1); got[0] != "kept" {
		t.Errorf("read %q", got)
	}
	if n := strings.Count(n.log.String(), "failed to open a partition"); n != 1 {
		t.Errorf("%d lines say that a partition does not open, one should", n)
	}
}

// topicsDisk is a file system whose topics directory is a disk of its own.
type topicsDisk struct{ crampedFS }

func (d *topicsDisk) FreeSpace(dir string) (uint64, error) {
	if filepath.Base(dir) == topicsName {
		return d.crampedFS.FreeSpace(dir)
	}
	return 1 << 40, nil
}

// A node that fills this disk stops at every start, so that nothing can be deleted any more.
func TestAFullDiskAtTopicsRefusesWrites(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	disk := &topicsDisk{crampedFS{FS: n.fs}}
	disk.free.Store(1000)
	n.fs = disk
	n.start()
	createTopics(t, client(t, []*testNode{n}), 1, 1, "orders")
	space := n.core.Load().space
	if space.Writable() == nil || space.CheckCapacity(1, false) == nil {
		t.Errorf("writes: %v, copies: %v", space.Writable(), space.CheckCapacity(1, false))
	}
	if _, text := get(t, "http://"+n.AdminAddr()+"/metrics"); !strings.Contains(text, "chronik_disk_free_bytes 1000\n") {
		t.Error("the metrics show another disk")
	}
	if _, free, err := (dataDir{disk, n.cfg.DataDir}).Space(); free != 1000 {
		t.Errorf("clients and the balancer see %d free bytes, %v", free, err)
	}
	disk.free.Store(1 << 30)
	poll.NoError(t, bound, space.Writable)
}
