package checks

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// TransactionTopic is the topic to which only producers with transactional ids write.
const TransactionTopic = "transactional"

// Transactions is the model of all transactions of a run. Each transaction writes its tag, a unique number, to
// partitions of TransactionTopic, and may commit the tag as an offset of its producer's group. Readers of committed
// records must get a tag everywhere or nowhere.
type Transactions struct {
	w *Model
	// Partitions are those of TransactionTopic. They are not among Model.Partitions.
	Partitions []*Partition
	ids        []*TransactionalID
	all        []*Transaction // by tag, from 1 on
	// stored has the batch that begins at each known offset of each partition.
	stored map[placeInLog]*TaggedBatch
}

type placeInLog struct {
	part   *Partition
	offset int64
}

func newTransactions(w *Model) *Transactions {
	return &Transactions{w: w, stored: map[placeInLog]*TaggedBatch{}}
}

// Identity identifies a producer to the cluster.
type Identity struct {
	ID    int64
	Epoch int16
}

// TransactionalID is a transactional id with all that its producers have done, one instance after
// the other.
type TransactionalID struct {
	s    *Transactions
	Name string
	// Group is the consumer group whose offsets its transactions commit.
	Group string
	// producers are the producer ids that it has had, oldest first. latest is the newest identity
	// that InitProducerId has answered.
	producers    []int64
	latest       Identity
	transactions []*Transaction // oldest first
}

// Transaction is one transaction as its producer knows it.
type Transaction struct {
	id *TransactionalID
	// Tag is the value that the transaction writes everywhere.
	Tag     uint64
	Batches []*TaggedBatch
	// Offset is true once the tag is written as an offset of the group.
	Offset bool
	// mayCommit counts the commit requests that have been executed, or still may be.
	mayCommit int
	outcome   outcome
	shown     bool // a reader of committed records has got a part of it
	// commitAsked is when its commit was first asked for, and decided when its outcome became known.
	commitAsked, decided time.Time
}

// outcome is the result of a transaction, as far as it is known.
type outcome int

const (
	unknownOutcome outcome = iota
	committed
	aborted
)

// TaggedBatch is a batch of a transaction.
type TaggedBatch struct {
	of    *Transaction
	Part  *Partition
	Bytes []byte
	Count int32
	// Sequence is the sequence number of the first record.
	Sequence int32
	// Offset is the offset of the first record, or -1 until it is known.
	Offset int64
	acked  bool
}

// NewID adds a transactional id.
func (s *Transactions) NewID(name string) *TransactionalID {
	i := &TransactionalID{s: s, Name: name, Group: "of-" + name, latest: Identity{-1, -1}}
	s.ids = append(s.ids, i)
	return i
}

// Initialized notes the answer to InitProducerId. Nothing that an older identity asks from now on
// may have an effect.
func (i *TransactionalID) Initialized(x Identity) {
	if !slices.Contains(i.producers, x.ID) {
		i.s.w.CheckProducerID(x.ID)
		i.producers = append(i.producers, x.ID)
	}
	if i.older(i.latest, x) {
		i.latest = x
	}
	i.s.w.Log("%s is producer %+v", i.Name, x)
	i.s.w.Counts["transactional producers initialized"]++
}

func (i *TransactionalID) older(x, y Identity) bool {
	return cmp.Or(cmp.Compare(slices.Index(i.producers, x.ID), slices.Index(i.producers, y.ID)), cmp.Compare(x.Epoch, y.Epoch)) < 0
}

// Replaced returns whether a newer producer has been given the transactional id.
func (i *TransactionalID) Replaced(x Identity) bool { return i.older(x, i.latest) }

// Begin begins a transaction.
func (i *TransactionalID) Begin() *Transaction {
	t := &Transaction{id: i, Tag: uint64(len(i.s.all) + 1)}
	i.s.all, i.transactions = append(i.s.all, t), append(i.transactions, t)
	return t
}

// String names the transaction in the report of a violation.
func (t *Transaction) String() string { return fmt.Sprintf("transaction %d of %s", t.Tag, t.id.Name) }

// taggedRecord is the content of a record's key: the tag of its transaction, the number of the
// batch in it, and its own number in the batch.
type taggedRecord struct {
	tag          uint64
	batch, place uint32
}

const taggedKeySize = 16

func (r taggedRecord) key() []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint32(be.AppendUint64(nil, r.tag), r.batch), r.place)
}

func parseTag(key []byte) (r taggedRecord, ok bool) {
	if len(key) != taggedKeySize {
		return r, false
	}
	be := binary.BigEndian
	return taggedRecord{be.Uint64(key), be.Uint32(key[8:]), be.Uint32(key[12:])}, true
}

// NewBatch makes a batch that is about to be sent by a producer.
func (t *Transaction) NewBatch(part *Partition, by Identity, sequence, count int32, size int) *TaggedBatch {
	b := &TaggedBatch{of: t, Part: part, Count: count, Sequence: sequence, Offset: -1}
	bd := record.NewBuilder()
	bd.ProducerID, bd.ProducerEpoch, bd.BaseSequence, bd.Transactional = by.ID, by.Epoch, sequence, true
	now := t.id.s.w.Clock.Now().UnixMilli()
	for n := range count {
		bd.Add(now, taggedRecord{t.Tag, uint32(len(t.Batches)), uint32(n)}.key(), make([]byte, size))
	}
	var err error
	if b.Bytes, err = bd.Build(); err != nil {
		panic(err)
	}
	t.Batches = append(t.Batches, b)
	return b
}

// Acknowledge checks a batch that a server has acknowledged. replaced says whether its producer had
// been replaced before the batch was sent.
func (b *TaggedBatch) Acknowledge(offset int64, replaced bool) {
	if replaced {
		b.of.id.s.w.Fail("%s: a batch of %v is acknowledged at offset %d, and its producer had been replaced before it was sent", b.Part, b.of, offset)
	}
	b.acked = true
	b.at(offset, "acknowledged")
}

// at notes where a batch is.
func (b *TaggedBatch) at(offset int64, where string) {
	w := b.of.id.s.w
	if b.Offset >= 0 && b.Offset != offset {
		w.Fail("%s, %s: a batch of %v is at offset %d and at %d", b.Part, where, b.of, b.Offset, offset)
		return
	}
	place, stored := placeInLog{b.Part, offset}, b.of.id.s.stored
	if other := stored[place]; other != nil && other != b {
		w.Fail("%s, %s: a batch of %v is at offset %d, where one of %v was before", b.Part, where, b.of, offset, other.of)
	}
	b.Offset, stored[place] = offset, b
}

// Ending is a request to end a transaction.
type Ending struct {
	t                *Transaction
	commit, replaced bool
}

// AskEnd notes that a producer asks for the end of a transaction.
func (t *Transaction) AskEnd(by Identity, commit bool) *Ending {
	e := &Ending{t, commit, t.id.Replaced(by)}
	if commit && !e.replaced {
		t.mayCommit++
	}
	if commit && t.commitAsked.IsZero() {
		t.commitAsked = t.id.s.w.Clock.Now()
	}
	return e
}

// Answered records and checks the error code of the EndTxn response.
func (e *Ending) Answered(k *kerr.Error) {
	t, w := e.t, e.t.id.s.w
	switch k {
	case nil:
		if e.replaced {
			w.Fail("%v is ended (commit: %v), and its producer had been replaced before it asked for that", t, e.commit)
		}
		if e.commit {
			t.decide(committed, "its producer was told")
		} else {
			t.decide(aborted, "its producer was told")
		}
	case kerr.InvalidProducerEpoch, kerr.ProducerFenced, kerr.InvalidTxnState, kerr.TransactionAbortable, kerr.InvalidProducerIDMapping,
		kerr.ConcurrentTransactions, kerr.CoordinatorLoadInProgress: // it is certain that the request was not carried out
		if e.commit && !e.replaced {
			t.mayCommit--
			t.check("a request to commit it was refused")
		}
	}
}

// decide notes how the transaction has ended.
func (t *Transaction) decide(o outcome, why string) {
	if t.outcome != unknownOutcome && t.outcome != o {
		t.id.s.w.Fail("%v was committed (%v), and is not any more: %s", t, t.outcome == committed, why)
	}
	if t.outcome == unknownOutcome {
		t.decided = t.id.s.w.Clock.Now()
		t.id.s.w.Log("%v: committed %v: %s", t, o == committed, why)
		t.id.s.w.Counts[[...]string{committed: "transactions committed", aborted: "transactions aborted"}[o]]++
	}
	t.outcome = o
	t.check(why)
}

// check checks that nothing of a transaction that can't be committed has been read.
func (t *Transaction) check(why string) {
	if (t.shown || t.outcome == committed) && (t.outcome == aborted || t.mayCommit == 0) {
		t.id.s.w.Fail("%v is taken for committed, and it can't be: %s", t, why)
	}
}

// CheckOffset checks the committed offset of the producer's group while no transaction is open. The offset is a tag, so
// it reveals the outcome of transactions whose EndTxn got no response.
func (i *TransactionalID) CheckOffset(offset int64) {
	w := i.s.w
	if offset < 0 && w.Rules.Retention < time.Hour {
		return // it may have expired
	}
	w.Counts["offsets of transactions fetched"]++
	for k := len(i.transactions) - 1; k >= 0; k-- {
		t := i.transactions[k]
		switch found := int64(t.Tag) == offset; {
		case !t.Offset || t.outcome == aborted && !found:
		case found:
			if t.outcome == unknownOutcome {
				w.Counts["unknown outcomes told by an offset"]++
			}
			t.decide(committed, "its offset is the group's")
			return
		case t.outcome == committed:
			w.Fail("%s: the offset of its group is %d, and %v was committed later", i.Name, offset, t)
			return
		default:
			t.decide(aborted, "its offset is not the group's")
		}
	}
	if offset >= 0 {
		w.Fail("%s: the offset of its group is %d, which no transaction has committed", i.Name, offset)
	}
}
