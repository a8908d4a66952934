package group

import (
	"errors"
	"fmt"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// inTxn returns a commit in producer 7's transaction, whose sender does not say who it is.
func inTxn(parts []CommitPartition, change ...func(*TxnCommitRequest)) TxnCommitRequest {
	r := TxnCommitRequest{Group: "g", Generation: -1, TransactionalID: "id", ProducerID: 7, Version: 5, Partitions: parts}
	for _, c := range change {
		c(&r)
	}
	return r
}

func by(member string, generation int32) func(*TxnCommitRequest) {
	return func(r *TxnCommitRequest) { r.Member, r.Generation = member, generation }
}

func (w *world) commitTransactional(req TxnCommitRequest) *call[[]error] {
	c := &call[[]error]{t: w.t, what: "commit in a transaction"}
	w.lead().CommitTransactional(req, c.done)
	return c
}

// end has the leader end a transaction.
func (w *world) end(producer, number int64, commit bool) *call[struct{}] {
	c := &call[struct{}]{t: w.t, what: fmt.Sprintf("end of transaction %d", number)}
	w.lead().EndTransaction(0, partition.Ending{ProducerID: producer, Commit: commit, Number: number}, func(err error) { c.done(struct{}{}, err) })
	return c
}

// number makes the transactions' coordinator answer with a number.
func (w *world) number(n int64) {
	w.asked = func(_ partition.JoinRequest, done func(int64, error)) { done(n, nil) }
}

// fetched returns the offset of a partition of topic t as text: a number, "none" or "unstable".
func (w *world) fetched(p int32, stable bool) string {
	w.t.Helper()
	c := &call[[]FetchedOffset]{t: w.t, what: "fetch"}
	w.lead().Fetch(FetchRequest{Group: "g", Epoch: -1, Partitions: []record.TopicPartition{{Topic: "t", Partition: p}}, RequireStable: stable}, c.done)
	switch o := c.ok()[0]; {
	case errors.Is(o.Err, ErrUnstable) && o.Offset == -1:
		return "unstable"
	case o.Err != nil:
		w.t.Fatalf("%+v", o)
		return ""
	case o.Offset < 0:
		return "none"
	default:
		return fmt.Sprint(o.Offset)
	}
}

// is checks what a client gets that asks for stable offsets, and one that does not.
func (w *world) is(when string, p int32, stable, any string) {
	w.t.Helper()
	if s, a := w.fetched(p, true), w.fetched(p, false); s != stable || a != any {
		w.t.Errorf("%s: partition %d is %s, or %s for clients that take any offset; want %s and %s", when, p, s, a, stable, any)
	}
}

func TestOffsetsOfATransactionCountFromItsMarkerOn(t *testing.T) {
	for _, c := range []struct {
		commit, moved bool
		want          string
	}{{true, false, "5"}, {true, true, "5"}, {false, false, "1"}, {false, true, "1"}} {
		w := newWorld(t, 2)
		w.commit(outside(append(at("t", 0, 1), at("t", 1, 1)...))).ok()
		if each := w.commitTransactional(inTxn(at("t", 0, 5))).ok(); each[0] != nil {
			t.Fatal(each)
		}
		w.is("before the end", 0, "unstable", "1")
		w.is("before the end", 1, "1", "1")
		if c.moved {
			w.move(1)
			w.is("before the end, after a move", 0, "unstable", "1")
		}
		w.end(7, 1, c.commit).ok()
		w.is("at the end", 0, c.want, c.want)
		w.move(1 - w.log.leader)
		w.is("after another move", 0, c.want, c.want)
		w.checkMemory()
	}
}

// The place of its record in the log decides which commit is the last one, whenever the transaction
// ends.
func TestACommitAfterTheTransactionsIsTheLatest(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(w *world)
		want string
	}{
		{"a commit", func(w *world) { w.commit(outside(at("t", 0, 9))).ok() }, "9"},
		{"a deletion", func(w *world) { w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).ok() }, "none"},
		{"the group's deletion", func(w *world) { w.delete("g").ok() }, "none"},
		{"another commit in the transaction", func(w *world) { w.commitTransactional(inTxn(at("t", 0, 6))).ok() }, "6"},
		{"a deletion, and another commit in the transaction", func(w *world) {
			w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).ok()
			w.commitTransactional(inTxn(at("t", 0, 7))).ok()
		}, "7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 2)
			w.commitTransactional(inTxn(at("t", 0, 5))).ok()
			c.then(w)
			w.end(7, 1, true).ok()
			w.is("at the end", 0, c.want, c.want)
			w.checkMemory()
			w.move(1)
			w.is("after a move", 0, c.want, c.want)
		})
	}
}

func TestWhoMayCommitInATransaction(t *testing.T) {
	type test struct {
		name string
		req  TxnCommitRequest
		want error
	}
	check := func(t *testing.T, w *world, tests []test) {
		for _, c := range tests {
			before := w.log.end
			if w.commitTransactional(c.req).is(c.want); (w.log.end > before) != (c.want == nil) {
				t.Errorf("%s: the log went from %d to %d", c.name, before, w.log.end)
			}
		}
	}
	instance := func(id string) func(*TxnCommitRequest) { return func(r *TxnCommitRequest) { r.Instance = &id } }
	version := func(v int16) func(*TxnCommitRequest) { return func(r *TxnCommitRequest) { r.Version = v } }
	parts := at("t", 0, 5)

	t.Run("no group", func(t *testing.T) {
		check(t, newWorld(t, 1), []test{
			{"no id", inTxn(parts, func(r *TxnCommitRequest) { r.Group = "" }), ErrInvalidGroupID},
			{"a member", inTxn(parts, by("m", 1)), ErrIllegalGeneration},
			{"a member, with the errors of version 6", inTxn(parts, by("m", 1), version(6)), ErrGroupNotFound},
			{"nobody", inTxn(parts), nil},
		})
	})
	t.Run("classic", func(t *testing.T) {
		w := newWorld(t, 1)
		ids, gen := w.stable(2)
		check(t, w, []test{
			{"an old client", inTxn(parts, version(2)), nil},
			{"a member", inTxn(parts, by(ids[1], gen)), nil},
			{"an unknown member", inTxn(parts, by("x", gen)), ErrUnknownMember},
			{"an unknown instance", inTxn(parts, by(ids[0], gen), instance("i")), ErrUnknownMember},
			{"an old generation", inTxn(parts, by(ids[0], gen-1)), ErrIllegalGeneration},
			{"a member without generation", inTxn(parts, by(ids[0], -1)), ErrIllegalGeneration},
		})
		// A member may commit until its partitions may belong to others.
		joins := []*call[JoinResult]{w.join(request(ids[0])), w.join(request(ids[1]))}
		check(t, w, []test{
			{"in the generation before", inTxn(parts, by(ids[0], gen)), ErrIllegalGeneration},
			{"before its assignment", inTxn(parts, by(ids[0], joins[0].ok().Generation)), nil},
		})
	})
	t.Run("consumer", func(t *testing.T) {
		w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2})
		a := w.consume(joining("a", "t")).ok()
		check(t, w, []test{
			{"an old client", inTxn(parts, version(2)), nil},
			{"a member", inTxn(parts, by("a", a.Epoch)), nil},
			{"an unknown member", inTxn(parts, by("x", a.Epoch)), ErrUnknownMember},
			{"an epoch to come", inTxn(parts, by("a", a.Epoch+1)), ErrIllegalGeneration},
			{"an epoch to come, with the errors of version 6", inTxn(parts, by("a", a.Epoch+1), version(6)), consumer.ErrStaleMemberEpoch},
		})
	})
}

// The coordinator of the transaction may answer late. What was true when it was asked must be true
// when the offsets are written.
func TestWhatChangesWhileTheTransactionsCoordinatorIsAsked(t *testing.T) {
	for _, c := range []struct {
		name      string
		meanwhile func(w *world, ids []string)
		want      error
	}{
		{"nothing", func(*world, []string) {}, nil},
		{"the generation", func(w *world, ids []string) {
			w.leave(LeaveMember{Member: ids[1]})
			w.join(request(ids[0])).ok()
		}, ErrIllegalGeneration},
		{"the transaction", func(w *world, _ []string) { w.end(7, 1, false).ok() }, partition.ErrTransaction},
		{"the transaction, and the next one has begun", func(w *world, _ []string) {
			w.end(7, 1, false).ok()
			w.number(2)
			w.commitTransactional(inTxn(at("t", 0, 8))).ok()
		}, partition.ErrTransaction},
		{"the transaction, the next one has begun, and the coordinator has moved", func(w *world, _ []string) {
			w.end(7, 1, false).ok()
			w.number(2)
			w.commitTransactional(inTxn(at("t", 0, 8))).ok()
			w.move(1)
			w.move(0)
		}, ErrNotCoordinator},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 2)
			ids, gen := w.stable(2)
			var answer func(int64, error)
			w.asked = func(_ partition.JoinRequest, done func(int64, error)) { answer = done }
			commit := w.commitTransactional(inTxn(at("t", 0, 5), by(ids[0], gen)))
			commit.waits()
			c.meanwhile(w, ids)
			answer(1, nil)
			each, err := commit.get()
			if err == nil {
				err = each[0]
			}
			if !errors.Is(err, c.want) {
				t.Errorf("%v, want %v", err, c.want)
			}
		})
	}
}

// A producer loses its connection while the coordinator of its transaction is being asked. It
// repeats the commit and goes on. The first attempt then gets the number of the transaction that is
// ongoing by then: before transaction version 2, that may be a later one.
func TestAnOvertakenCommitDoesNotTakeOffsetsBack(t *testing.T) {
	for _, c := range []struct {
		name   string
		ends   bool  // transaction 1 ends before the first attempt goes on
		second int64 // the transaction of the next commit
		number int64 // the transaction that the first attempt is assigned to
	}{
		{"in the same transaction", false, 1, 1},
		{"in the next transaction", true, 2, 2},
		{"in a transaction without other offsets so far", true, 1, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 1)
			commit := func(offset int64) *call[[]error] {
				return w.commitTransactional(inTxn(at("t", 0, offset), func(r *TxnCommitRequest) { r.Version = 3 }))
			}
			var answer func(int64, error)
			w.asked = func(_ partition.JoinRequest, done func(int64, error)) { answer = done }
			first := commit(10)
			first.waits()
			w.number(1)
			commit(10).ok()
			if c.second == 2 {
				w.end(7, 1, true).ok()
				w.number(2)
			}
			commit(20).ok()
			if c.ends && c.second == 1 {
				w.end(7, 1, true).ok()
			}
			answer(c.number, nil)
			want := ErrLoading // Clients retry it.
			if c.ends {
				want = partition.ErrTransaction
			}
			if _, err := first.get(); !errors.Is(err, want) {
				t.Errorf("the first attempt: %v, want %v", err, want)
			}
			w.end(7, c.number, true).ok()
			w.is("at the end", 0, "20", "20")
			w.checkMemory()
			w.lead().AskAll(func(st coord.State) {
				if n := len(st.(*shard).transactions); n != 0 {
					t.Errorf("%d transactions are left", n)
				}
			}, func(error) {})
		})
	}
}

// A producer gives up on a commit that waits for the transaction's coordinator, aborts, and begins
// its next transaction. Before transaction version 2 that has the same epoch, and the coordinator
// answers with its number. From version 2 on, a commit may come before the previous marker.
func TestACommitThatWaitsDoesNotOutliveItsTransaction(t *testing.T) {
	for _, c := range []struct {
		version int16
		err     error
		want    string
	}{{txnCommitJoins - 1, partition.ErrTransaction, "none"}, {txnCommitJoins, nil, "10"}} {
		w := newWorld(t, 1)
		version := func(r *TxnCommitRequest) { r.Version = c.version }
		var answer func(int64, error)
		w.asked = func(_ partition.JoinRequest, done func(int64, error)) { answer = done }
		first := w.commitTransactional(inTxn(at("t", 0, 10), version))
		first.waits()
		w.end(7, 1, false).ok()
		answer(2, nil)
		if _, err := first.get(); !errors.Is(err, c.err) {
			t.Errorf("version %d: %v, want %v", c.version, err, c.err)
		}
		w.number(2)
		w.commitTransactional(inTxn(at("t", 1, 5), version)).ok()
		w.end(7, 2, true).ok()
		w.is("at the end", 0, c.want, c.want)
		w.is("at the end", 1, "5", "5")
		w.checkMemory()
	}
}

// The transaction times out, or another instance of the producer starts, while a commit waits. The
// producer has made no mistake, and must learn that it is fenced: clients recover from that.
func TestACommitThatWaitsLearnsThatItsProducerIsFenced(t *testing.T) {
	for _, version := range []int16{txnCommitJoins - 1, txnCommitJoins} {
		for _, successor := range []bool{false, true} {
			w := newWorld(t, 1)
			commit := func(epoch int16) *call[[]error] {
				return w.commitTransactional(inTxn(at("t", 0, 10), func(r *TxnCommitRequest) { r.Version, r.Epoch = version, epoch }))
			}
			var answer func(int64, error)
			w.asked = func(_ partition.JoinRequest, done func(int64, error)) { answer = done }
			first := commit(0)
			first.waits()
			marker := &call[struct{}]{t: t, what: "marker"}
			w.lead().EndTransaction(0, partition.Ending{ProducerID: 7, Epoch: 1, Number: 1}, func(err error) { marker.done(struct{}{}, err) })
			marker.ok()
			if successor {
				w.number(2)
				commit(1).ok()
			}
			answer(1, nil)
			if _, err := first.get(); !errors.Is(err, partition.ErrInvalidProducerEpoch) {
				t.Errorf("version %d, successor %t: %v, want %v", version, successor, err, partition.ErrInvalidProducerEpoch)
			}
			w.checkMemory()
		}
	}
}

func TestTransactionsCoordinatorIsAskedForTheGroupsPartition(t *testing.T) {
	w := newWorld(t, 1)
	for _, c := range []struct {
		version   int16
		add       bool
		err, want error
	}{
		{4, false, nil, nil}, {5, true, nil, nil}, {5, true, partition.ErrInvalidProducerEpoch, partition.ErrInvalidProducerEpoch},
		{5, true, fmt.Errorf("%w: no answer", multiraft.ErrOverloaded), ErrLoading},
	} {
		var got partition.JoinRequest
		w.asked = func(req partition.JoinRequest, done func(int64, error)) {
			got = req
			done(1, c.err)
		}
		w.commitTransactional(inTxn(at("t", 0, 5), func(r *TxnCommitRequest) { r.Version, r.Epoch = c.version, 3 })).is(c.want)
		if want := (partition.JoinRequest{ID: "id", ProducerID: 7, Epoch: 3, Topic: Topic, Add: c.add}); got != want {
			t.Errorf("version %d: %+v, want %+v", c.version, got, want)
		}
	}
	// The log has the epoch of the last commit.
	w.number(1)
	if each := w.commitTransactional(inTxn(at("t", 0, 5))).ok(); !errors.Is(each[0], partition.ErrInvalidProducerEpoch) {
		t.Error(each)
	}
}

func TestMarkersWaitForTheGroups(t *testing.T) {
	w := newWorld(t, 2)
	w.commitTransactional(inTxn(at("t", 0, 5))).ok()
	w.log.leader, w.log.term = 1, 2
	w.end(7, 1, true).is(ErrLoading)
	c := &call[struct{}]{t: t, what: "end at another node"}
	w.nodes[0].EndTransaction(0, partition.Ending{ProducerID: 7, Number: 1}, func(err error) { c.done(struct{}{}, err) })
	c.is(ErrNotCoordinator)
	w.settle()
	// The marker comes twice. Neither is answered before the groups have the offset.
	w.log.slow = true
	first, second := w.end(7, 1, true), w.end(7, 1, true)
	first.waits()
	second.waits()
	w.log.deliver()
	first.ok()
	second.ok()
	w.is("after the end", 0, "5", "5")
	if h := w.log.end; h != 2 {
		t.Errorf("%d records, want an offset and a marker", h)
	}
}

func TestPendingOffsetsKeepTheirGroup(t *testing.T) {
	w := newWorld(t, 2)
	day := 24 * time.Hour
	w.commit(outside(append(at("t", 0, 1), at("t", 1, 1)...))).ok()
	w.commitTransactional(inTxn(at("t", 0, 5))).ok()
	w.commitTransactional(inTxn(at("t", 0, 5), func(r *TxnCommitRequest) { r.Group = "h" })).ok()
	w.clock.Advance(8 * day)
	w.is("after the retention time", 0, "unstable", "1")
	w.is("after the retention time, without a transaction", 1, "none", "none")
	w.describe("h").ok()
	w.move(1)
	w.describe("h").ok()
	w.end(7, 1, false).ok()
	w.describe("h").is(ErrGroupNotFound)
	w.is("after the end", 0, "1", "1")
	w.clock.Advance(time.Hour)
	w.describe("g").is(ErrGroupNotFound)
	w.lead().Each(func(st coord.State) {
		if n := len(st.(*shard).transactions); n != 0 {
			t.Errorf("%d transactions are left", n)
		}
	})
	w.checkMemory()
}

// Offsets of a deleted topic go before their transaction ends. Those of a new topic with its name
// stay.
func TestPendingOffsetsOfDeletedTopics(t *testing.T) {
	image := metadata.Empty()
	is := func(id byte) {
		next := *image
		metadatatest.Put(&next, &metadata.Topic{Name: "t", ID: uuid.UUID{id}, Partitions: []*metadata.Partition{{Group: 1}, {Group: 2}}})
		image = &next
	}
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return image } })
	is(1)
	w.commit(outside(at("t", 1, 1))).ok()
	w.commitTransactional(inTxn(at("t", 0, 5))).ok()
	is(2)
	w.commitTransactional(inTxn(at("t", 1, 6))).ok()
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	w.is("after the deletion", 0, "none", "none")
	w.is("after the deletion", 1, "unstable", "none")
	w.end(7, 1, true).ok()
	w.is("after the end", 0, "none", "none")
	w.is("after the end", 1, "6", "6")
	w.checkMemory()
}

func TestPendingOffsetsAreLimited(t *testing.T) {
	w := newWorld(t, 1, func(c *Config) { c.Limits.PendingOffsets = 3 })
	two := append(at("t", 0, 1), at("t", 1, 1)...)
	in := func(producer int64, group string) func(*TxnCommitRequest) {
		return func(r *TxnCommitRequest) { r.ProducerID, r.Group = producer, group }
	}
	w.commitTransactional(inTxn(two, in(7, "g"))).ok()
	w.commitTransactional(inTxn(two, in(7, "h"))).is(ErrNotAvailable) // too many for the transaction
	w.describe("h").is(ErrGroupNotFound)
	w.commitTransactional(inTxn(two, in(8, "g"))).is(ErrNotAvailable) // too many for the group
	w.commitTransactional(inTxn(two, in(8, "h"))).ok()
	w.end(7, 1, true).ok()
	w.commitTransactional(inTxn(two, in(9, "g"))).ok()
	w.checkMemory()

	w = newWorld(t, 1, func(c *Config) { c.Limits.Bytes = 2 * groupBytes })
	many := make([]CommitPartition, 5)
	for i := range many {
		many[i] = CommitPartition{Topic: "t", Partition: int32(i)}
	}
	w.commitTransactional(inTxn(many)).is(ErrNotAvailable)
	w.describe("g").is(ErrGroupNotFound)
	w.commitTransactional(inTxn(many[:1])).ok()
}

// Compaction has removed a transaction's replaced offset and its marker. Then a repair brings the
// offset back from a replica that has compacted less. No client may wait for that transaction.
func TestAReplacedOffsetWithoutItsMarkerIsNotPending(t *testing.T) {
	w := newWorld(t, 2)
	w.commitTransactional(inTxn(at("t", 0, 5))).ok()
	w.end(7, 1, true).ok()
	w.log.batches = w.log.batches[:len(w.log.batches)-1]
	w.commit(outside(at("t", 0, 9))).ok()
	w.move(1)
	w.is("after a move", 0, "9", "9")
	w.checkMemory()
}
