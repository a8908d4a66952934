package checks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Ledger records the responses of a cluster that suffers quorum losses, and checks the guarantees of
// disaster recovery. Each batch has one record, with a unique value.
type Ledger struct {
	w *Model
	// Losses counts the times that nodes were lost.
	Losses int
	// TornReported says that a node has reported a transaction as possibly torn: aborted in one partition, but
	// committed in others.
	TornReported bool

	sent    []*Entry
	byValue map[string]*Entry
	numbers map[string]bool
}

// Entry is a record that was sent.
type Entry struct {
	record.TopicPartition
	Value  string
	Offset int64    // -1 until it is acknowledged
	In     *Outcome // nil outside a transaction
	atRisk bool     // At a quorum loss, it was neither on a surviving node nor in object storage.
}

// Outcome is what a producer knows of the end of its transaction.
type Outcome struct {
	Losses                 int // Ledger.Losses when the transaction began
	CommitAsked, Committed bool
}

// NewLedger returns an empty ledger.
func NewLedger(w *Model) *Ledger {
	return &Ledger{w: w, byValue: map[string]*Entry{}, numbers: map[string]bool{}}
}

// Send returns a new record.
func (l *Ledger) Send(tp record.TopicPartition, in *Outcome, padding int) *Entry {
	e := &Entry{TopicPartition: tp, Value: fmt.Sprint(len(l.sent), strings.Repeat(".", padding)), Offset: -1, In: in}
	l.sent, l.byValue[e.Value] = append(l.sent, e), e
	return e
}

// Given records an identifier that the cluster has allocated, and fails the run if it is a duplicate.
func (l *Ledger) Given(format string, args ...any) {
	number := fmt.Sprintf(format, args...)
	if l.numbers[number] {
		l.w.Fail("%s was given twice", number)
	}
	l.numbers[number] = true
}

func valueIn(batch []byte) (value string) {
	_ = record.Records(batch, 1<<20, func(r record.Record) error { value = string(r.Value); return nil }) // A corrupt batch yields "".
	return value
}

// Lose records the loss of all nodes except the survivors, and marks the records that may be lost with
// them. It ignores the replicas that the reassignment move removes.
func (l *Ledger) Lose(img *metadata.Image, survivors []*engine.Node, topics []string, move controller.Reassignment) {
	l.Losses++
	flushed, logged := map[record.TopicPartition]int64{}, map[string]bool{}
	for _, n := range survivors {
		err := n.DurableLogs(topics, func(tp record.TopicPartition, cp wal.Checkpoint, entries []*raftpb.Entry) {
			if tp.Topic == move.Topic && tp.Partition == move.Partition && !slices.Contains(move.Nodes, n.ID) {
				return
			}
			if m, err := manifest.Decode(cp.Local); err == nil {
				flushed[tp] = max(flushed[tp], m.End())
				if s, err := partition.Summarize(cp.State); err == nil && len(entries) == 0 && s.End < m.End() {
					l.w.Counts["survivors in the middle of a catch-up"]++
				}
			}
			for _, e := range entries {
				_ = record.Each(partition.Batches(e), func(_ record.Header, b []byte) error { logged[valueIn(b)] = true; return nil })
			}
		})
		if err != nil {
			l.w.Fail("reading the disk of node %d: %v", n.ID, err)
		}
	}
	listed := l.listedEnds(img, topics)
	for _, e := range l.sent {
		acknowledged := e.Offset >= 0
		switch {
		case e.atRisk, logged[e.Value], acknowledged && e.Offset < flushed[e.TopicPartition]:
		case acknowledged && e.Offset < listed[e.TopicPartition]:
			l.w.Counts["acknowledged records that only the bucket held"]++
		default:
			e.atRisk = true
		}
	}
}

// listedEnds returns each partition's end offset in object storage, according to its newest object list. It
// returns nil if the cluster has no object store.
func (l *Ledger) listedEnds(img *metadata.Image, topics []string) map[record.TopicPartition]int64 {
	if l.w.Config.Store == nil {
		return nil
	}
	ends := map[record.TopicPartition]int64{}
	for _, name := range topics {
		t := img.Topics.At(name)
		for _, p := range t.Partitions {
			saved, _, err := objformat.NewestList(context.Background(), l.w.Config.Store, objformat.FolderOf(t.ID, p.Index))
			if err != nil {
				l.w.Fail("the newest list of %s-%d: %v", name, p.Index, err)
			}
			ends[record.TopicPartition{Topic: name, Partition: p.Index}] = saved.List.End
		}
	}
	return ends
}

// Check reads a replica whose transactions have all ended. rec is its partition's last recovery.
func (l *Ledger) Check(p *partition.Partition, rec metadata.Recovery) {
	tp := record.TopicPartition{Topic: p.Topic(), Partition: p.Index()}
	found, open := map[int64]*Entry{}, map[int64][]int64{}
	unmarked := map[int64]int64{} // the producers of the records that no marker has ended, by offset
	fetch := fetcher(l.w.Config.Store, p)
	raw, err := readWith(fetch, 0, p.HighWatermark())
	err = cmp.Or(err, record.Each(raw, func(h record.Header, b []byte) error {
		if rec.Number > 0 && h.BaseOffset >= rec.End != (uint64(h.LeaderEpoch) > rec.Term) {
			return fmt.Errorf("offset %d has epoch %d, and the recovery is %+v", h.BaseOffset, h.LeaderEpoch, rec)
		}
		if h.IsControl() {
			m, err := record.ParseMarker(b)
			for _, offset := range open[h.ProducerID] {
				if m.First >= 0 && offset >= m.First {
					l.checkEnd(found[offset], m.Commit)
					delete(unmarked, offset)
				}
			}
			delete(open, h.ProducerID)
			return err
		}
		e := l.byValue[valueIn(b)]
		if found[h.BaseOffset] = e; e == nil {
			return fmt.Errorf("nobody has sent the record at offset %d", h.BaseOffset)
		}
		if h.IsTransactional() {
			open[h.ProducerID] = append(open[h.ProducerID], h.BaseOffset)
			unmarked[h.BaseOffset] = h.ProducerID
		}
		return nil
	}))
	if err != nil {
		l.w.Fail("%v: %v", tp, err)
	}
	// A partition restored from object storage lacks the transaction markers after the last uploaded offset.
	// The uploaded objects still record which transactions were aborted.
	for _, offset := range slices.Sorted(maps.Keys(unmarked)) {
		got, err := fetch(partition.FetchRequest{Offset: offset, MaxBytes: 1})
		if err != nil || offset >= p.Tier().LocalStart() {
			l.w.Fail("%v: no marker ends the transaction at offset %d (%v)", tp, offset, err)
		}
		aborts := func(a index.Aborted) bool { return a.ProducerID == unmarked[offset] }
		l.checkEnd(found[offset], !slices.ContainsFunc(got.Aborted, aborts))
	}
	for _, e := range l.sent {
		switch {
		case e.TopicPartition != tp || e.Offset < 0 || found[e.Offset] == e:
		case e.atRisk && rec.Number > 0:
			l.w.Counts["acknowledged records that no survivor held"]++
			e.Offset = -1
		default:
			l.w.Fail("%v: the acknowledged record at offset %d is lost, although a survivor or the bucket held it; the recovery is %+v", tp, e.Offset, rec)
		}
	}
}

func (l *Ledger) checkEnd(e *Entry, committed bool) {
	switch {
	case committed && !e.In.CommitAsked:
		l.w.Fail("%v: the record at offset %d is committed, and its producer has never asked for that", e.TopicPartition, e.Offset)
	case !committed && e.In.Committed && (!l.TornReported || e.In.Losses == l.Losses):
		l.w.Fail("%v: the record at offset %d of a committed transaction is aborted, and not reported as torn", e.TopicPartition, e.Offset)
	}
}
