package partition

import (
	"errors"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// coordinator stands for the coordinators of all transactions. It answers when the test says so.
type coordinator struct {
	number int64 // of the ongoing transaction, 0: none has the partition
	hold   bool
	asked  []JoinRequest
	held   []func(int64, error)
}

func (x *coordinator) join(req JoinRequest, done func(int64, error)) {
	x.asked = append(x.asked, req)
	if x.hold {
		x.held = append(x.held, done)
		return
	}
	if x.number == 0 {
		done(0, ErrTransaction)
		return
	}
	done(x.number, nil)
}

func newTransactional(t *testing.T, nodes int) (*cluster, *coordinator) {
	x := &coordinator{number: 1}
	c := newCluster(t, nodes, func(c *cluster) { c.join = x.join })
	c.elect(0, true)
	return c, x
}

// sendTxn sends a batch of a transaction with one record.
func (c *cluster) sendTxn(s batchSpec) *result {
	c.t.Helper()
	r := &result{}
	c.leader.p.Write(WriteRequest{Records: transactionalBatch(c.t, s), Transaction: &Transaction{ID: "id"}}, r.done)
	return r
}

func transactionalBatch(t testing.TB, s batchSpec) []byte {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = s.producer, s.epoch, s.seq, true
	out, err := b.Add(1_700_000_000_000, []byte("k"), []byte(s.value)).Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// end ends a transaction, and returns the marker's offset.
func (c *cluster) end(e Ending) (offset int64, err error) {
	c.t.Helper()
	n := 0
	c.leader.p.EndTransaction(0, e, func(o int64, e error) { offset, err, n = o, e, n+1 })
	c.flow()
	if n != 1 {
		c.t.Fatalf("answered %d times", n)
	}
	return offset, err
}

func (c *cluster) stableIs(want int64) {
	c.t.Helper()
	for _, nd := range c.nodes {
		if got := nd.p.LastStable(); got != want {
			c.t.Errorf("node %d: the last stable offset is %d, want %d", nd.id, got, want)
		}
	}
}

func TestReadersOfCommittedRecordsWaitForTheEnd(t *testing.T) {
	c, x := newTransactional(t, 3)
	c.send(batchSpec{}).want0(c)
	first, second := c.sendTxn(batchSpec{producer: 7}), c.sendTxn(batchSpec{producer: 7, seq: 1})
	x.number = 5
	other := c.sendTxn(batchSpec{producer: 8})
	c.flow()
	first.want(t, 1, nil)
	second.want(t, 2, nil)
	other.want(t, 3, nil)
	c.stableIs(1)

	w := awaitChange(c.leader.p, true)
	res, err := c.leader.p.Fetch(FetchRequest{Offset: 0, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
	if end := lastOffset(t, res.Records); err != nil || end != 0 || res.More || res.LastStable != 1 || res.HighWatermark != 4 {
		t.Errorf("read up to %d, more %v, stable %d, high watermark %d, %v", end, res.More, res.LastStable, res.HighWatermark, err)
	}
	if fired(w) {
		t.Error("the waiter fired, and there is nothing to read")
	}
	if o, err := c.end(Ending{ProducerID: 7, Number: 1, Commit: true}); o != 4 || err != nil {
		t.Errorf("the marker has offset %d, %v", o, err)
	}
	c.stableIs(3)
	if !fired(w) {
		t.Error("the waiter did not fire when the transaction was committed")
	}
	if _, err := c.end(Ending{ProducerID: 8, Number: 5}); err != nil {
		t.Error(err)
	}
	c.stableIs(6)
}

func (r *result) want0(c *cluster) {
	c.t.Helper()
	c.flow()
	r.want(c.t, 0, nil)
}

func lastOffset(t *testing.T, batches []byte) (last int64) {
	t.Helper()
	last = -1
	if err := record.Each(batches, func(h record.Header, _ []byte) error { last = h.LastOffset(); return nil }); err != nil {
		t.Fatal(err)
	}
	return last
}

// Messages of a transaction that has ended come late, or twice. They must not touch the next one,
// which may have the same epoch.
func TestWhatComesLateChangesNothing(t *testing.T) {
	c, x := newTransactional(t, 1)
	x.hold = true
	late := c.sendTxn(batchSpec{producer: 7})
	x.hold = false
	if o, err := c.end(Ending{ProducerID: 7, Number: 1}); o != 0 || err != nil {
		t.Fatalf("a marker for a partition without records of the transaction: offset %d, %v", o, err)
	}
	x.held[0](1, nil) // the coordinator had confirmed the batch before
	c.flow()
	late.want(t, 0, ErrTransaction)
	if o, err := c.end(Ending{ProducerID: 7, Number: 1}); o != -1 || err != nil {
		t.Errorf("a marker that is repeated between two transactions got offset %d, %v", o, err)
	}

	x.number = 2
	next := c.sendTxn(batchSpec{producer: 7})
	c.flow()
	next.want(t, 1, nil)
	if o, err := c.end(Ending{ProducerID: 7, Number: 1}); o != -1 || err != nil {
		t.Errorf("a repeated marker got offset %d, %v", o, err)
	}
	c.stableIs(1)
	if o, err := c.end(Ending{ProducerID: 7, Number: 2, Commit: true}); o != 2 || err != nil {
		t.Errorf("the marker has offset %d, %v", o, err)
	}
	c.stableIs(3)
}

// An administrator ends a transaction with a later epoch than the coordinator knows. The
// coordinator's own marker can never be written after that, and the coordinator must hear that
// there is nothing left to end.
func TestAnEndByHandIsTheEndForTheCoordinator(t *testing.T) {
	c, _ := newTransactional(t, 3)
	first := c.sendTxn(batchSpec{producer: 7, epoch: 1})
	c.flow()
	first.want(t, 0, nil)
	if o, err := c.end(Ending{ProducerID: 7, Epoch: 6}); o != 1 || err != nil {
		t.Fatalf("the end by hand: offset %d, %v", o, err)
	}
	if o, err := c.end(Ending{ProducerID: 7, Epoch: 1, Number: 1, Commit: true}); o != -1 || err != nil {
		t.Errorf("the coordinator's marker: offset %d, %v", o, err)
	}
	if _, err := c.end(Ending{ProducerID: 7, Epoch: 1}); !errors.Is(err, ErrInvalidProducerEpoch) {
		t.Errorf("another end by hand, with an epoch that is too low: %v", err)
	}
	c.stableIs(2)
}

func TestWhatDoesNotFitATransaction(t *testing.T) {
	c, x := newTransactional(t, 1)
	first := c.sendTxn(batchSpec{producer: 7, epoch: 1})
	c.flow()
	first.want(t, 0, nil)
	plain, newer, older := c.send(batchSpec{producer: 7, epoch: 1, seq: 1}), c.sendTxn(batchSpec{producer: 7, epoch: 2}), c.sendTxn(batchSpec{producer: 7, seq: 1})
	c.flow()
	plain.want(t, 0, ErrTransaction)
	newer.want(t, 0, ErrTransaction)
	older.want(t, 0, ErrInvalidProducerEpoch)

	// The end raises the epoch, and the sequences begin again.
	if _, err := c.end(Ending{ProducerID: 7, Epoch: 2, Number: 1, Commit: true}); err != nil {
		t.Fatal(err)
	}
	x.number = 2
	gap := c.sendTxn(batchSpec{producer: 7, epoch: 2, seq: 1})
	c.flow()
	gap.want(t, 0, ErrOutOfOrderSequence)
	fenced := c.sendTxn(batchSpec{producer: 7, epoch: 1, seq: 1})
	c.flow()
	fenced.want(t, 0, ErrInvalidProducerEpoch)
	good := c.sendTxn(batchSpec{producer: 7, epoch: 2})
	c.flow()
	good.want(t, 2, nil)

	// Without a new epoch the sequences go on. One that was used before is no duplicate: its
	// records are others.
	if _, err := c.end(Ending{ProducerID: 7, Epoch: 2, Number: 2, Commit: true}); err != nil {
		t.Fatal(err)
	}
	x.number = 3
	again := c.sendTxn(batchSpec{producer: 7, epoch: 2})
	c.flow()
	again.want(t, 0, ErrOutOfOrderSequence)
	if _, err := c.end(Ending{ProducerID: 7, Epoch: 2}); !errors.Is(err, ErrTransaction) {
		t.Errorf("an administrator ends a transaction that is not open: %v", err)
	}
}

// A producer's batches keep their order while the coordinator is asked, and others pass.
func TestBatchesWaitForTheCoordinator(t *testing.T) {
	c, x := newTransactional(t, 1)
	x.hold = true
	var sent []*result
	for seq := range int32(3) {
		sent = append(sent, c.sendTxn(batchSpec{producer: 7, seq: seq}))
	}
	other := c.send(batchSpec{})
	c.flow()
	other.want(t, 0, nil)
	if len(x.asked) != 1 || x.asked[0] != (JoinRequest{ID: "id", ProducerID: 7, Topic: "t"}) {
		t.Fatalf("asked %+v", x.asked)
	}
	x.held[0](1, nil)
	c.flow()
	for i, r := range sent {
		r.want(t, int64(1+i), nil)
	}
	last := c.sendTxn(batchSpec{producer: 7, seq: 3}) // the transaction is open: nobody is asked
	c.flow()
	last.want(t, 4, nil)

	refused, behind := c.sendTxn(batchSpec{producer: 8}), c.sendTxn(batchSpec{producer: 8, seq: 1})
	x.held[1](0, multiraft.ErrOverloaded)
	refused.want(t, 0, multiraft.ErrOverloaded)
	behind.want(t, 0, multiraft.ErrOverloaded)
}

// A producer gives up on a batch that waits for the coordinator, aborts, and adds the partition to
// its next transaction. Before transaction version 2 that has the same epoch, and the coordinator
// answers with its number. From version 2 on, a batch may come before the previous marker.
func TestABatchThatWaitsDoesNotOutliveItsTransaction(t *testing.T) {
	for _, joins := range []bool{false, true} {
		c, x := newTransactional(t, 1)
		x.hold = true
		first := &result{}
		c.leader.p.Write(WriteRequest{Records: transactionalBatch(t, batchSpec{producer: 7}), Transaction: &Transaction{ID: "id", Joins: joins}}, first.done)
		if _, err := c.end(Ending{ProducerID: 7, Number: 1}); err != nil {
			t.Fatal(err)
		}
		x.hold, x.number = false, 2
		x.held[0](2, nil)
		c.flow()
		if joins {
			first.want(t, 1, nil)
			continue
		}
		first.want(t, -1, ErrTransaction) // Sent again, it would join the next transaction.
		next := c.sendTxn(batchSpec{producer: 7, value: "next"})
		c.flow()
		next.want(t, 1, nil)
	}
}

// The first batch of the next transaction waits behind such a batch. The answer for the ended
// transaction does not apply to it.
func TestTheNextTransactionDoesNotShareTheAnswerOfAnEndedOne(t *testing.T) {
	for _, answer := range []struct {
		number int64
		err    error
	}{{1, nil}, {0, ErrTransaction}, {2, nil}} {
		t.Run(fmt.Sprint(answer.number), func(t *testing.T) {
			c, x := newTransactional(t, 1)
			x.hold = true
			first, second := c.sendTxn(batchSpec{producer: 7}), c.sendTxn(batchSpec{producer: 7, seq: 1})
			if _, err := c.end(Ending{ProducerID: 7, Number: 1}); err != nil {
				t.Fatal(err)
			}
			next := c.sendTxn(batchSpec{producer: 7, value: "next"})
			x.hold, x.number = false, 2
			x.held[0](answer.number, answer.err)
			c.flow()
			next.want(t, 1, nil)
			first.want(t, -1, ErrTransaction)
			second.want(t, -1, ErrTransaction)
		})
	}
}

func TestTransactionsOutliveRestartsAndElections(t *testing.T) {
	c, x := newTransactional(t, 3)
	c.limits.ActiveProducers = 4
	first := c.sendTxn(batchSpec{producer: 7})
	c.flow()
	first.want(t, 0, nil)
	if _, err := c.end(Ending{ProducerID: 7, Number: 1, CoordinatorEpoch: 9}); err != nil {
		t.Fatal(err)
	}
	x.number = 2
	open := c.sendTxn(batchSpec{producer: 7, seq: 1})
	c.flow()
	open.want(t, 2, nil)
	for i := range int64(20) { // the open transaction's producer is not archived
		c.send(batchSpec{producer: 100 + i})
	}
	c.flow()
	c.advance(10 * time.Second)
	for i, nd := range c.nodes {
		nd.crash(uint64(i), i == 0)
		nd.apply()
	}
	c.elect(1, true)
	c.flow()
	c.stableIs(2)
	if o, err := c.end(Ending{ProducerID: 7, Number: 1}); o != -1 || err != nil {
		t.Errorf("a marker that was written before the restart got offset %d, %v", o, err)
	}
	got := fmt.Sprintf("%+v", c.leader.p.Producers()[0])
	if want := "{ID:7 Epoch:0 LastSequence:1 LastTime:1700000000000 CoordinatorEpoch:9 TransactionStart:2}"; got != want {
		t.Errorf("the producer's state is %s, want %s", got, want)
	}
	if _, err := c.end(Ending{ProducerID: 7, Number: 2, Commit: true}); err != nil {
		t.Error(err)
	}
	c.stableIs(24)
}

// Raft may refuse an entry that was prepared. Then everything is as before.
func TestARefusedEntryLeavesTheTransactionOpen(t *testing.T) {
	c, _ := newTransactional(t, 1)
	first := c.sendTxn(batchSpec{producer: 7})
	c.propose(true)
	c.flow()
	first.want(t, 0, nil)
	n, offset := 0, int64(0)
	c.leader.p.EndTransaction(0, Ending{ProducerID: 7, Epoch: 1, Number: 1, Commit: true}, func(o int64, err error) { n, offset = n+1, o })
	c.propose(true)
	c.flow()
	if n != 1 || offset != 1 {
		t.Errorf("answered %d times, with offset %d", n, offset)
	}
	c.stableIs(2)
}

// Producers with an open transaction stay active, however quiet they are, and there is nothing more
// to do about them.
func TestQuietTransactionsLeaveTheWorkersIdle(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 1, func(c *cluster) { c.join, c.limits.QuietProducers = x.join, 1 })
	c.elect(0, true)
	for id := range int64(3) {
		c.sendTxn(batchSpec{producer: id})
	}
	c.flow()
	for range 3 {
		c.clk.Advance(c.limits.MaintenanceInterval)
		steps := 0
		for c.leader.m.Step() {
			if steps++; steps == 1000 {
				t.Fatal("a worker is busy with the same partition again and again")
			}
		}
	}
}

// Two transactions begin at the same moment while a partition can take only one more. If both were
// accepted, no replica could read its own checkpoint any more, and the partition would be lost
// after a power cut.
func TestAPartitionWithManyOpenTransactionsOpensAgain(t *testing.T) {
	long.TestOrRace(t)
	c, x := newTransactional(t, 1)
	for i := range int64(state.MaxOpenTransactions - 1) {
		x.number = i + 1
		c.sendTxn(batchSpec{producer: 1000 + i})
		if i%500 == 0 {
			c.flow()
		}
	}
	c.flow()
	for i := range int64(2) {
		x.number++
		c.sendTxn(batchSpec{producer: 100_000 + i})
	}
	c.flow()
	c.advance(10 * time.Second) // a checkpoint
	for _, nd := range c.nodes {
		nd.down(1, false)
		if err := nd.tryOpen(); err != nil {
			t.Errorf("node %d can't open its replica: %v", nd.id, err)
			continue
		}
		nd.p, _ = nd.m.Lookup("t", 0)
	}
}

// A coordinator's node stands still for longer than producer.id.expiration.ms, and then sends a
// marker that its successor has written long ago. The producer's next transaction has the epoch of
// that marker, also with transaction version 2.
func TestALateMarkerEndsNoTransactionOfAProducerThatWasForgotten(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 3, func(c *cluster) {
		c.join = x.join
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = 10*time.Minute, time.Minute
	})
	c.elect(0, true)
	c.sendTxn(batchSpec{producer: 7}).wantAt(c, 0)
	late := Ending{ProducerID: 7, Epoch: 1, Commit: true, Number: 1}
	if o, err := c.end(late); o != 1 || err != nil {
		t.Fatalf("the marker has offset %d, %v", o, err)
	}
	for range 15 {
		c.advance(time.Minute)
		c.flow()
	}
	if n := c.leader.p.ProducerCount(); n != 0 {
		t.Fatalf("%d producers are known", n)
	}

	x.number = 2
	c.sendTxn(batchSpec{producer: 7, epoch: 1}).wantAt(c, 2)
	if o, err := c.end(late); o != -1 || err != nil {
		t.Fatalf("the late marker has offset %d, %v", o, err)
	}
	c.stableIs(2)
	if o, err := c.end(Ending{ProducerID: 7, Epoch: 2, Number: 2}); o != 3 || err != nil {
		t.Errorf("the second transaction's marker has offset %d, %v", o, err)
	}
	c.stableIs(4)
}

// abortedThenCommitted returns a cluster whose log begins with two transactions of one producer: a
// record, an abort marker, a record and a commit marker. The follower has compacted once.
func abortedThenCommitted(t *testing.T) (c *cluster, leader *node) {
	x := &coordinator{number: 1}
	c = newCluster(t, 2, func(c *cluster) {
		c.join = x.join
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	for seq, commit := range []bool{false, true} {
		c.sendTxn(batchSpec{producer: 5, seq: int32(seq), value: "x"})
		c.flow()
		if _, err := c.end(Ending{ProducerID: 5, Number: x.number, Commit: commit}); err != nil {
			t.Fatal(err)
		}
		x.number++
	}
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
	}
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.nodes[1].clean()
	return c, c.nodes[0]
}

// cleanTwice removes aborted records, and then their markers.
func (nd *node) cleanTwice() {
	for range 2 {
		nd.clean()
		nd.c.advance(time.Minute)
	}
}

// slowFetch fetches the log's first committed records, and calls meanwhile during the read. first
// is the offset of the first batch in the answer.
func (nd *node) slowFetch(meanwhile func()) (res FetchResult, first int64) {
	nd.c.t.Helper()
	fetch := func() {
		var err error
		res, err = nd.p.Fetch(FetchRequest{MaxBytes: 400, Committed: true, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		h, bad := record.ParseHeader(res.Records)
		if first = h.BaseOffset; err != nil || bad != nil {
			nd.c.t.Fatal(err, bad)
		}
	}
	fetch() // loads the indexes
	reads := 0
	onRead := func(f func()) {
		nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op == vfs.OpRead && path.Ext(name) == ".log" {
				f()
			}
		})
	}
	onRead(func() { reads++ })
	fetch()
	onRead(func() {
		if reads--; reads == 0 { // the last one
			nd.fs.SetHook(nil)
			meanwhile()
		}
	})
	fetch()
	return res, first
}

// A repair brings an abort marker back while a fetch reads the old file. A client that is told of
// that transaction, and does not get its marker, drops the producer's committed records.
func TestAFetchDuringARepairNamesNoAbortWithoutItsMarker(t *testing.T) {
	c, l := abortedThenCommitted(t)
	l.cleanTwice()
	if _, ok := l.values()[1]; ok {
		t.Fatal("the abort marker is still there")
	}
	// The repair fetches the first block together with the gap in front of it.
	name, at := l.position(2)
	old, err := l.fs.OpenReadWrite(name)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	damage := func() {
		intact := make([]byte, 1)
		_, readErr := old.ReadAt(intact, at+record.BatchOverhead)
		l.flip(name, at+record.BatchOverhead, 1)
		l.scrub()
		c.settle()

		// The fetch gets the bytes of the old file from before the corruption.
		_, writeErr := old.WriteAt(intact, at+record.BatchOverhead)
		if err := errors.Join(readErr, writeErr); err != nil {
			t.Fatal(err)
		}
	}
	res, first := l.slowFetch(damage)
	if len(res.Aborted) != 1 || len(l.p.Damage()) > 0 {
		t.Fatalf("the repair has not brought the marker back: %+v, %+v", res.Aborted, l.p.Damage())
	}
	if first != res.Aborted[0].Last {
		t.Errorf("the answer names %+v, and begins with the committed batch at %d", res.Aborted, first)
	}
}

// Compaction removes an aborted record and its marker while a fetch reads the old file.
func TestAFetchDuringCompactionShowsNoAbortedRecord(t *testing.T) {
	c, l := abortedThenCommitted(t)
	c.flushAll() // Only a read of a file can be slow.
	res, first := l.slowFetch(l.cleanTwice)
	if _, ok := l.values()[1]; ok {
		t.Fatal("the abort marker is still there")
	}
	if first == 0 && len(res.Aborted) == 0 {
		t.Error("the answer has the aborted record, and names no aborted transaction")
	}
}
