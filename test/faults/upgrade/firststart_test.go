package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// lonely is a cluster of one node, and what it has acknowledged.
type lonely struct {
	t      *testing.T
	addr   string
	values map[string]map[int64]string // by topic and offset
	latest map[string]string           // by key, in a compacted topic
	open   *kmsg.EndTxnRequest         // commits the transaction that is open; nil if the release has none
}

func newLonely(t *testing.T, addr string) *lonely {
	return &lonely{t: t, addr: addr, values: map[string]map[int64]string{busyTopic: {}, txnTopic: {}}, latest: map[string]string{}}
}

const (
	busyTopic, keyTopic, txnTopic = "busy", "keys", "transfers"
	openValue                     = "in the open transaction"
)

func (l *lonely) client(opts ...kgo.Opt) *kgo.Client {
	l.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(l.addr), kgo.MetadataMinAge(50 * time.Millisecond), kgo.RetryTimeout(10 * time.Second)}, opts...)...)
	if err != nil {
		l.t.Fatal(err)
	}
	return cl
}

// must fails the test if one of the errors is not nil.
func (l *lonely) must(errs ...error) {
	l.t.Helper()
	if err := errors.Join(errs...); err != nil {
		l.t.Fatal(err)
	}
}

// fill writes with everything that a data directory may hold.
func (l *lonely) fill(ctx context.Context) {
	cl := l.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for topic, configs := range map[string]map[string]*string{busyTopic: nil, txnTopic: nil, keyTopic: {"cleanup.policy": kmsg.StringPtr("compact"),
		"internal.segment.bytes": kmsg.StringPtr("2048"), "min.cleanable.dirty.ratio": kmsg.StringPtr("0"), "delete.retention.ms": kmsg.StringPtr("0")}} {
		_, err := admin.CreateTopic(ctx, 1, 1, configs, topic)
		l.must(err)
	}
	for i := range 600 {
		r := &kgo.Record{Topic: keyTopic, Key: []byte(fmt.Sprint("key-", i%20)), Value: []byte(fmt.Sprint("value-", i))}
		if i%7 == 0 {
			r.Value = nil
		}
		l.must(cl.ProduceSync(ctx, r).FirstErr())
		l.latest[string(r.Key)] = string(r.Value)
	}
	var offsets kadm.Offsets
	offsets.AddOffset(busyTopic, 0, 41, -1)
	l.must(admin.CommitAllOffsets(ctx, "readers", offsets))
	if older.release == v010 {
		return
	}
	for i := range 4 {
		txn := l.client(kgo.TransactionalID(fmt.Sprint("txn-", i)), kgo.TransactionTimeout(10*time.Minute))
		defer txn.Close()
		l.must(txn.BeginTransaction())
		r := &kgo.Record{Topic: txnTopic, Value: []byte(fmt.Sprint("transfer ", i))}
		if i == 3 {
			r.Value = []byte(openValue)
		}
		l.must(txn.ProduceSync(ctx, r).FirstErr())
		if i == 3 {
			id, epoch, err := txn.ProducerID(ctx)
			l.must(err)
			l.open = kmsg.NewPtrEndTxnRequest()
			l.open.TransactionalID, l.open.ProducerID, l.open.ProducerEpoch, l.open.Commit = "txn-3", id, epoch, true
			break
		}
		l.must(txn.EndTransaction(ctx, kgo.TransactionEndTry(i != 1)))
		if i != 1 {
			l.values[txnTopic][r.Offset] = string(r.Value)
		}
	}
}

// write writes fast enough for files of its own until the node is gone.
func (l *lonely) write(ctx context.Context, enough func()) {
	// an idempotent one would wait for the node
	cl := l.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(900<<10),
		kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
	defer cl.Close()
	sum := 0
	for i := 0; ; i++ {
		b := make([]byte, 200<<10)
		_, _ = rand.Read(b) // never fails
		r := &kgo.Record{Topic: busyTopic, Value: b}
		batch := cl.ProduceSync(ctx, r, &kgo.Record{Topic: busyTopic, Value: b[:1000+i]})
		if batch.FirstErr() != nil {
			return
		}
		for _, res := range batch {
			l.values[busyTopic][res.Record.Offset] = string(res.Record.Value)
			sum += len(res.Record.Value)
		}
		if sum > 24<<20 {
			enough()
		}
	}
}

// check reads everything back.
func (l *lonely) check(ctx context.Context) {
	l.t.Helper()
	cl := l.client()
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for _, topic := range slices.Sorted(maps.Keys(l.values)) {
		if got := l.read(ctx, topic); len(got) < len(l.values[topic]) || topic == txnTopic && len(got) > len(l.values[topic]) {
			l.t.Fatalf("%s has %d records, %d were acknowledged", topic, len(got), len(l.values[topic]))
		} else {
			for off, v := range l.values[topic] {
				if r := got[off]; r == nil || string(r.Value) != v {
					l.t.Fatalf("%s: the record at %d is gone, or is another one", topic, off)
				}
			}
		}
	}
	latest := map[string]string{}
	got := l.read(ctx, keyTopic)
	for _, off := range slices.Sorted(maps.Keys(got)) {
		latest[string(got[off].Key)] = string(got[off].Value)
	}
	for k, v := range l.latest {
		if latest[k] != v {
			l.t.Fatalf("%s: %s is %q, want %q", keyTopic, k, latest[k], v)
		}
	}
	committed, err := admin.FetchOffsets(ctx, "readers")
	if o, ok := committed.Lookup(busyTopic, 0); err != nil || !ok || o.At != 41 {
		l.t.Fatalf("the committed offset is %+v, %v", o, err)
	}
	if l.open == nil {
		return
	}
	res, err := l.open.RequestWith(ctx, cl)
	l.must(err)
	l.must(kerr.ErrorForCode(res.ErrorCode))
	for !slices.ContainsFunc(slices.Collect(maps.Values(l.read(ctx, txnTopic))), func(r *kgo.Record) bool { return string(r.Value) == openValue }) {
		l.must(ctx.Err())
	}
}

// read returns the committed records of a topic.
func (l *lonely) read(ctx context.Context, topic string) map[int64]*kgo.Record {
	l.t.Helper()
	cl := l.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.KeepControlRecords())
	defer cl.Close()
	_, err := oracle.EndOffsets(ctx, []string{l.addr}, map[string]int32{topic: 1}) // A ready node may still be electing leaders.
	l.must(err)
	ends, err := kadm.NewClient(cl).ListCommittedOffsets(ctx, topic)
	l.must(err, ends.Error())
	end, _ := ends.Lookup(topic, 0)
	got := map[int64]*kgo.Record{}
	for next := int64(0); next < end.Offset; {
		fetches := cl.PollFetches(ctx)
		l.must(fetches.Err())
		for _, r := range fetches.Records() {
			if next = r.Offset + 1; !r.Attrs.IsControl() {
				got[r.Offset] = r
			}
		}
		if len(fetches.Records()) == 0 && ctx.Err() != nil {
			l.t.Fatalf("%s: nothing from %d on, the end is %d", topic, next, end.Offset)
		}
		if topic == keyTopic && next >= end.Offset-1 { // compaction may have removed the last record
			break
		}
	}
	return got
}

// inMemory copies a directory to a disk in memory, where everything on it is synced.
func inMemory(t *testing.T, dir string) *vfs.Mem {
	t.Helper()
	disk, names := vfs.NewMem(1), map[uint64]string{}
	dirs := []string{"/"}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := filepath.Join("/data", path[len(dir):])
		info, err := d.Info()
		if err != nil {
			return err
		}
		if d.IsDir() {
			dirs = append(dirs, name)
			return disk.MkdirAll(name)
		}
		inode := info.Sys().(*syscall.Stat_t).Ino
		if first := names[inode]; first != "" {
			return disk.Link(first, name)
		}
		names[inode] = name
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		f, err := disk.Create(name)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(b, 0)
		return errors.Join(err, f.Sync(), f.Close())
	})
	for _, d := range dirs {
		err = errors.Join(err, disk.SyncDir(d))
	}
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// startHere starts a node of this build in this process.
func startHere(t *testing.T, disk *vfs.Mem) *node.Node {
	t.Helper()
	cfg := config.Default()
	cfg.NodeID, cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = 1, "127.0.0.1:0", "", "/data"
	cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 32<<20, 128<<20
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(node.Options{Config: cfg, FS: disk, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	awaitReady(t, n)
	return n
}

func awaitReady(t *testing.T, n *node.Node) {
	t.Helper()
	select {
	case <-n.Ready():
	case <-n.Failed():
		t.Fatal(n.Err())
	case <-time.After(bound):
		t.Fatalf("the node waits for %s", n.Waiting())
	}
}

// interrupt starts a node on a copy of a disk. It returns the disk as a power cut before the
// operation with the number at would have left it, and how many operations the start needs. Only
// those that change the disk count.
func interrupt(t *testing.T, disk *vfs.Mem, at int, seed uint64) (left *vfs.Mem, operations int) {
	t.Helper()
	begun := disk.CrashCloneWith(vfs.KeepUnsynced())
	var mu sync.Mutex
	begun.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		if op&vfs.OpChanges == 0 {
			return
		}
		if operations++; operations == at {
			left = begun.CrashCloneWith(vfs.RandomCut(seed))
		}
	})
	n := startHere(t, begun)
	begun.SetHook(nil)
	_ = n.Close(t.Context()) // nothing uses its disk any more
	mu.Lock()
	defer mu.Unlock()
	return left, operations
}

// TestAnInterruptedFirstStartLosesNothing kills a server of the previous release while it writes,
// and starts this build on its data directory. The power fails at some moment of this start, and
// the next one must serve everything that was acknowledged: compacted topics, transactions, offsets
// of groups. The short form cuts the power before 12 of the start's operations, and a long run
// before each one.
func TestAnInterruptedFirstStartLosesNothing(t *testing.T) {
	needsBuilds(t)
	nodes, err := harness.New(older.server, t.TempDir(), 1, "--wal-file-bytes", "32MiB",
		"--wal-max-bytes", "128MiB", "--kafka-config", "log.cleaner.backoff.ms=200",
		"--kafka-config", "offsets.topic.num.partitions=4")
	if err != nil {
		t.Fatal(err)
	}
	defer nodes.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 3*bound)
	defer cancel()
	if err := nodes.Start(ctx); err != nil {
		t.Fatal(err)
	}
	n := nodes.Nodes[0]
	l := newLonely(t, n.Kafka)
	l.fill(ctx)
	l.write(ctx, n.Kill)
	disk := inMemory(t, n.Dir)

	_, all := interrupt(t, disk, 0, 0)
	rng := mathrand.New(mathrand.NewPCG(testenv.Seed(1), 0))
	cuts := rng.Perm(all)
	if testenv.Duration(0) == 0 { // all of them take minutes
		cuts = cuts[:min(all, 12)]
	}
	t.Logf("the start has %d operations that change the disk", all)
	for _, i := range cuts {
		seed := rng.Uint64()
		t.Run(fmt.Sprint("before operation ", i+1), func(t *testing.T) {
			left, _ := interrupt(t, disk, i+1, seed)
			if left == nil {
				t.Skip("this start has needed fewer operations")
			}
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			again, l := startHere(t, left), *l
			defer func() { l.must(again.Close(ctx)) }()
			l.t, l.addr = t, again.KafkaAddr()
			l.check(ctx)
		})
	}
}
