package checks

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// moment checks that a backup is point-in-time consistent: if it contains a write, it also contains
// everything that was acknowledged before that write was sent. So a finished job has its result, and no
// group's offsets are ahead of its output. Transactions must be complete, including their offsets, or
// aborted.
type moment struct {
	w     *Model
	where string

	newest event // the write in the backup that was sent last
	oldest event // the write missing from the backup that was acknowledged first

	lists   map[*Partition]*objformat.List
	visible map[*TaggedBatch]bool // the batches that read_committed consumers get
	offsets map[string]int64      // each group's committed offset in TransactionTopic
}

type event struct {
	at   time.Time
	what string
}

// has records that the backup contains a write that was sent at the given time.
func (m *moment) has(sent time.Time, what ...any) {
	if sent.After(m.newest.at) {
		m.newest = event{sent, fmt.Sprint(what...)}
	}
}

// lacks records that the backup is missing a write that was acknowledged at the given time. It ignores the zero time,
// which means that the write was never acknowledged.
func (m *moment) lacks(acked time.Time, what ...any) {
	if !acked.IsZero() && (m.oldest.at.IsZero() || acked.Before(m.oldest.at)) {
		m.oldest = event{acked, fmt.Sprint(what...)}
	}
}

// checkMoments checks the complete backups that it has not checked yet.
func (b *Bucket) checkMoments() {
	backups, _, _ := objformat.ListBackups(context.Background(), b.store)
	for _, x := range backups {
		if x.State == objformat.Done && !b.checked[x.Key(objformat.Done)] {
			b.checked[x.Key(objformat.Done)] = true
			b.readMoment(b.store, x.Name).check()
		}
	}
}

// readMoment reads a complete backup.
func (b *Bucket) readMoment(s *engine.Store, name string) *moment {
	ctx := context.Background()
	m := &moment{
		w: b.w, where: "backup " + name,
		lists: map[*Partition]*objformat.List{}, visible: map[*TaggedBatch]bool{}, offsets: map[string]int64{},
	}
	manifest, err := objformat.ManifestOf(ctx, s, name)
	m.must(err)
	for _, t := range manifest.Topics {
		for i, pin := range t.Partitions {
			folder := objformat.FolderOf(t.ID, int32(i))
			var saved objformat.Saved
			if pin.Name != "" {
				saved, err = objformat.Get[objformat.Saved](ctx, s, folder.Key(pin.Name))
				m.must(err)
			}
			view := viewIn(s, folder, &saved.List)
			if t.Name == metadata.OffsetsTopic {
				m.eachChunk(view, m.readOffsets)
			} else if p := b.modelOf(t.Name, int32(i)); p != nil {
				m.readRecords(p, view)
				m.readShares(p, &saved)
			}
		}
	}
	return m
}

func (m *moment) must(err error) {
	if err != nil {
		m.w.Fail("%s: %v", m.where, err)
	}
}

func (m *moment) eachChunk(v objformat.View, read func([]byte, []AbortedTransaction)) {
	for at := v.List.Start; at < v.List.End && m.w.Failed == nil; {
		got, err := v.Read(at, math.MaxInt, false)
		m.must(err)
		read(got.Bytes, abortedIn(&partition.FetchResult{Aborted: got.Aborted}))
		at = got.Next
	}
}

func (m *moment) readRecords(p *Partition, v objformat.View) {
	m.lists[p] = v.List
	for _, b := range p.batches {
		if b.acked && b.offset < v.List.End {
			m.has(b.born, "offset ", b.offset, " of ", p)
		} else {
			m.lacks(b.ackedAt, "offset ", b.offset, " of ", p)
		}
	}
	if p.Topic == TransactionTopic {
		m.eachChunk(v, func(raw []byte, aborted []AbortedTransaction) {
			m.w.Transactions.Read(p, raw, aborted, m.where, func(b *TaggedBatch) { m.visible[b] = true })
		})
	}
}

// readOffsets reads committed offsets from a chunk of __consumer_offsets.
func (m *moment) readOffsets(raw []byte, aborted []AbortedTransaction) {
	_, _, err := EachVisible(raw, aborted, func(_ record.Header, batch []byte) error {
		return record.Records(batch, 1<<20, func(r record.Record) error {
			var key kmsg.OffsetCommitKey
			if key.ReadFrom(r.Key) != nil || key.Version > 1 || key.Topic != TransactionTopic {
				return nil
			}
			var value kmsg.OffsetCommitValue
			_ = value.ReadFrom(r.Value) // A tombstone leaves the offset 0, which is not a transaction's tag.
			m.offsets[key.Group] = value.Offset
			return nil
		})
	})
	m.must(err)
}

func (m *moment) readShares(p *Partition, saved *objformat.Saved) {
	if p.queue == nil || saved.Shares == nil {
		return
	}
	state, err := share.DecodeState(saved.Shares)
	m.must(err)
	progress, err := state.Progress(ShareGroup, saved.List.Start, saved.List.End)
	if err != nil {
		return
	}
	// A deleted record that waits to be written to the DLQ holds back the start offset, even if later
	// records are finished.
	for _, done := range state.Finished(ShareGroup).Below(saved.List.End) {
		if done.First <= progress.Start {
			progress.Start = max(progress.Start, done.End)
		}
	}
	for at := saved.List.Start; at <= progress.Start; at++ {
		switch r := p.queue.records[at]; {
		case r == nil || r.rejects > 0:
		case at < progress.Start:
			// A group also skips records that have reached the delivery limit or were compacted away, and a late
			// ack of them succeeds.
			// The record may have reached the delivery limit without the checks having seen it marked for the DLQ.
			lastAttempt := r.hold != nil && r.hold.count >= r.hold.by.s.Limit
			if !lastAttempt && !r.dead && !r.lettered && p.Compacted == nil {
				m.has(r.acceptSent, "the acceptance of offset ", at, " of ", p)
			}
		default:
			m.lacks(r.finished, "the acceptance of offset ", at, " of ", p)
		}
	}
}

func (m *moment) check() {
	if m.w.Rules.Forgets {
		return
	}
	for _, t := range m.w.Transactions.all {
		m.checkTransaction(t)
	}
	if !m.oldest.at.IsZero() {
		m.w.Counts["backups made while clients wrote"]++
		if early := m.newest.at.Sub(m.oldest.at); early > 0 {
			m.w.Fail("%s has %s, and lacks %s, which was acknowledged %v before that was sent", m.where, m.newest.what, m.oldest.what, early)
		}
	}
}

func (m *moment) checkTransaction(t *Transaction) {
	var in, out int
	for _, b := range t.Batches {
		list := m.lists[b.Part]
		if m.visible[b] {
			in++
		} else if b.acked && list != nil && b.Offset >= list.Start {
			out++
		}
	}
	offset := m.offsets[t.id.Group]
	mayHaveExpired := offset == 0 && m.w.Rules.Retention < time.Hour
	if offset == int64(t.Tag) {
		in++
	} else if t.Offset && offset < int64(t.Tag) && !mayHaveExpired {
		out++
	}
	switch {
	case in > 0 && out > 0:
		m.w.Fail("%s has %d parts of %v, and lacks %d; the offset of its group is %d", m.where, in, t, out, offset)
	case in > 0:
		m.has(t.commitAsked, "the commit of ", t)
	case out > 0 && t.outcome == committed:
		m.lacks(t.decided, "the commit of ", t)
	}
}

// checkRestored checks that a restored partition is as the backup has it.
func (m *moment) checkRestored(p *Partition, s *engine.Store, v *partition.Partition) {
	list := m.lists[p]
	if v.LogStart() < list.Start || restoredEnd(v) != list.End {
		m.w.Fail("%s has [%d, %d) of %s, and its restore [%d, %d)", m.where, list.Start, list.End, p, v.LogStart(), v.HighWatermark())
	}
	if p.Topic != TransactionTopic {
		return
	}
	want := slices.DeleteFunc(slices.Collect(maps.Keys(m.visible)), func(b *TaggedBatch) bool {
		return b.Part != p || b.Offset+int64(b.Count) <= v.LogStart()
	})
	slices.SortFunc(want, func(a, b *TaggedBatch) int { return int(a.Offset - b.Offset) })
	if got := m.w.Transactions.readCommitted(p, s, v, m.where); !slices.Equal(got, want) {
		m.w.Fail("%s has %d committed batches of %s, and its restore %d others", m.where, len(want), p, len(got))
	}
}
