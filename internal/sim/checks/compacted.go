package checks

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// compactedModel is the model of a compacted partition: the records that were written, and which of
// them must still exist. It identifies a batch by its producer id and sequence number, since
// compaction keeps the headers of batches, even without records.
type compactedModel struct {
	policy  string
	batches map[producerSeq]*Batch
	// latest is the last record of each key, among the batches whose offset is known.
	latest map[string]placedRecord
	// unplaced are the batches whose offset is not known. They may be in the log, and replace
	// earlier records.
	unplaced        map[*Batch]bool
	unplacedInOrder []*Batch // the unplaced batches, oldest first
}

type producerSeq struct {
	producer int64
	seq      int32
}

// keyedRecord is a record as it was sent. A nil value is a tombstone.
type keyedRecord struct {
	key   string
	value []byte
}

// placedRecord is a record in the log.
type placedRecord struct {
	offset int64
	b      *Batch
}

func (k placedRecord) record() *keyedRecord { return &k.b.keyed[k.offset-k.b.offset] }

func newCompactedModel(policy string) *compactedModel {
	return &compactedModel{policy: policy, batches: map[producerSeq]*Batch{}, latest: map[string]placedRecord{}, unplaced: map[*Batch]bool{}}
}

// build returns the bytes of a batch of records with keys.
func (k *compactedModel) build(w *Model, b *Batch, rng *rand.Rand) []byte {
	bd := record.NewBuilder()
	bd.ProducerID, bd.ProducerEpoch, bd.BaseSequence = b.producer, 0, b.seq
	for i := range b.Count {
		r := keyedRecord{key: fmt.Sprint("key", rng.IntN(w.Rules.Keys))}
		if rng.IntN(5) > 0 {
			r.value = make([]byte, b.size)
			binary.BigEndian.PutUint64(r.value, b.ID<<8|uint64(i)) // a value has 20 bytes or more
		}
		b.keyed = append(b.keyed, r)
		bd.Add(b.born.UnixMilli(), []byte(r.key), r.value)
	}
	out, err := bd.Build()
	if err != nil {
		panic(err)
	}
	k.batches[producerSeq{b.producer, b.seq}] = b
	k.unplaced[b] = true
	k.unplacedInOrder = append(k.unplacedInOrder, b)
	return out
}

// placed is called when the offset of a batch becomes known.
func (k *compactedModel) placed(b *Batch) {
	if !k.unplaced[b] {
		return
	}
	delete(k.unplaced, b)
	for i := range b.keyed {
		at := placedRecord{b.offset + int64(i), b}
		if old, ok := k.latest[b.keyed[i].key]; !ok || old.offset < at.offset {
			k.latest[b.keyed[i].key] = at
		}
	}
}

// mayFollow returns whether a batch whose offset is not known may contain a later record of a key.
func (k *compactedModel) mayFollow(key string) bool {
	n := 0
	found := false
	for _, b := range k.unplacedInOrder {
		if !k.unplaced[b] {
			continue
		}
		k.unplacedInOrder[n] = b
		n++
		for i := range b.keyed {
			found = found || b.MayBeWritten > 0 && b.keyed[i].key == key
		}
	}
	k.unplacedInOrder = k.unplacedInOrder[:n]
	return found
}

// checkCompactedBatch is checkBatch for a batch of a compacted partition: the records that are left
// must be those that were sent, at the offsets that they had.
func (w *Model) checkCompactedBatch(p *Partition, raw []byte, where string, each func(offset int64, r *keyedRecord)) (end int64, ok bool) {
	k := p.Compacted
	h, err := record.Check(raw)
	if err != nil {
		w.Fail("%s, %s: damaged batch: %v", p, where, err)
		return 0, false
	}
	b := k.batches[producerSeq{h.ProducerID, h.BaseSequence}]
	if b == nil || b.Count != h.LastOffsetDelta+1 {
		w.Fail("%s, %s: no client has sent the batch at offset %d: producer %d seq %d, %d offsets", p,
			where, h.BaseOffset, h.ProducerID, h.BaseSequence, h.LastOffsetDelta+1)
		return 0, false
	}
	known, seen := p.stored[h.BaseOffset]
	switch {
	case seen && known.id != b.ID:
		w.Fail("%s, %s: offset %d held batch %d and now holds batch %d", p, where, h.BaseOffset, known.id, b.ID)
	case b.offset >= 0 && b.offset != h.BaseOffset:
		w.Fail("%s, %s: batch %d is at offset %d and at %d", p, where, b.ID, b.offset, h.BaseOffset)
	case b.MayBeWritten == 0:
		w.Fail("%s, %s: batch %d at offset %d, which all answers so far have refused for certain", p, where, b.ID, h.BaseOffset)
	}
	b.offset = h.BaseOffset
	k.placed(b)
	p.stored[h.BaseOffset] = storedBatch{end: h.LastOffset() + 1, id: b.ID}
	before := int32(-1)
	err = record.Records(raw, 1<<20, func(r record.Record) error {
		if r.OffsetDelta <= before || r.OffsetDelta >= b.Count {
			return fmt.Errorf("a record at %d after one at %d", r.OffsetDelta, before)
		}
		before = r.OffsetDelta
		sent := &b.keyed[r.OffsetDelta]
		if sent.key != string(r.Key) || (sent.value == nil) != (r.Value == nil) || !bytes.Equal(sent.value, r.Value) {
			return fmt.Errorf("the record at offset %d, of %s, is not what was sent, of %s", h.BaseOffset+int64(r.OffsetDelta), r.Key, sent.key)
		}
		each(h.BaseOffset+int64(r.OffsetDelta), sent)
		return nil
	})
	if err != nil {
		w.Fail("%s, %s: batch %d: %v", p, where, b.ID, err)
	}
	return h.LastOffset() + 1, w.Failed == nil
}

// checkCompactedRecords is CheckRecords for a compacted partition. A record may be missing if there
// is a later one with its key, or if it is a tombstone and delete.retention.ms has passed.
func (w *Model) checkCompactedRecords(p *Partition, from int64, raw []byte, where string, each func(offset int64, r *keyedRecord)) (end int64, ok bool) {
	next := from
	end = from
	for len(raw) > 0 {
		h, err := record.ParseHeader(raw)
		if err != nil || h.Size() > len(raw) {
			w.Fail("%s, %s: an incomplete batch after offset %d (%v)", p, where, end, err)
			return end, false
		}
		if h.LastOffset() < end || end > from && h.BaseOffset < end {
			w.Fail("%s, %s: at offset %d comes a batch from %d to %d", p, where, end, h.BaseOffset, h.LastOffset())
			return end, false
		}
		end, ok = w.checkCompactedBatch(p, raw[:h.Size()], where, func(offset int64, r *keyedRecord) {
			w.missing(p, next, offset, where)
			next = max(next, offset+1)
			each(offset, r)
		})
		if !ok {
			return end, false
		}
		w.missing(p, next, end, where)
		next = end
		raw = raw[h.Size():]
	}
	return end, w.Failed == nil
}

// missing checks that the records of [from, to) may be missing.
func (w *Model) missing(p *Partition, from, to int64, where string) {
	if from >= to || w.Failed != nil {
		return
	}
	// The batch that contains an offset may begin before it.
	at := from
	for at > 0 && p.stored[at].end == 0 && from-at < 16 {
		at--
	}
	for at < to {
		s, ok := p.stored[at]
		if !ok {
			at++
			continue
		}
		b := w.sent[s.id]
		first, end := max(at, from), min(s.end, to)
		for off := first; off < end; off++ {
			w.mayMiss(p, placedRecord{off, b}, where)
		}
		w.Counts["records found compacted away"] += int(max(0, end-first))
		at = s.end
	}
}

// mayMiss checks that a record may be missing.
func (w *Model) mayMiss(p *Partition, k placedRecord, where string) {
	r := k.record()
	last := p.Compacted.latest[r.key]
	switch age := w.Clock.Now().Sub(k.b.born); {
	case last.offset > k.offset || p.Compacted.mayFollow(r.key):
		if age < w.certainPart(w.Rules.MinLag)-time.Millisecond { // timestamps are rounded down to milliseconds
			w.Fail("%s, %s: the record at offset %d is gone %v after it was made, before min.compaction.lag.ms", p, where, k.offset, age)
		}
	case r.value != nil:
		w.Fail("%s, %s: the record at offset %d, the latest of %s, is gone", p, where, k.offset, r.key)
	case age < w.certainPart(w.Rules.Tombstones):
		w.Fail("%s, %s: the tombstone at offset %d, the latest of %s, is gone after %v, before delete.retention.ms", p, where, k.offset, r.key, age)
	default:
		w.Counts["tombstones found removed"]++
	}
}

// certainPart returns how much simulated time has certainly passed when a node's clock has advanced by d. Clocks may
// jump by up to a minute, so the result is 0 for a short d once a clock fault has occurred.
func (w *Model) certainPart(d time.Duration) time.Duration {
	switch {
	case d >= time.Hour:
		return d / 2
	case w.Counts[engine.FaultPrefix+"clock jump"]+w.Counts[engine.FaultPrefix+"clock drift"] > 0:
		return 0
	}
	return d
}

// Audit checks a replica that was read completely at one moment. The last record of each key must
// be there. If that is a tombstone that was removed, no older record of its key may be there.
func (w *Model) Audit(p *Partition, start, hw int64, raw []byte, where string) {
	seen := map[string]int64{}
	end, ok := w.checkCompactedRecords(p, start, raw, where, func(offset int64, r *keyedRecord) { seen[r.key] = offset })
	if !ok {
		return
	}
	w.missing(p, end, hw, where)
	for i := range w.Rules.Keys {
		key := fmt.Sprint("key", i)
		last, ok := p.Compacted.latest[key]
		at, there := seen[key]
		if !ok || last.offset >= hw || last.offset < start || there && at >= last.offset {
			continue
		}
		if there || last.record().value != nil && !p.Compacted.mayFollow(key) { // a tombstone whose outcome is unknown may have been written and removed
			w.Fail("%s, %s: the last record of %s is at offset %d, and what is left of the key ends at %d (there: %v, log from %d to %d)", p, where, key,
				last.offset, at, there, start, hw)
			return
		}
	}
	w.Counts["compacted logs read completely"]++
}

// checkEveryOffset checks that a replica can be read from any offset, whether there is a record or
// not.
func (w *Model) checkEveryOffset(p *Partition, v *partition.Partition, node int32, start, hw int64) {
	for n := 0; n < 25 && start < hw && w.Failed == nil; n++ {
		at := start + w.Rand.Int64N(hw-start)
		res, err := v.Fetch(partition.FetchRequest{Offset: at, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Follower: true})
		h, err2 := record.ParseHeader(res.Records)
		if err != nil || err2 != nil || h.LastOffset() < at {
			w.Fail("%s on node %d: reading at offset %d of %d to %d: %v %v, batch from %d to %d", p, node, at, start, hw, err, err2, h.BaseOffset, h.LastOffset())
		}
	}
}
