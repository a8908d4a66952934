package link

import (
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// compareRecords is how many records of each side are held for a comparison.
const compareRecords = 250_000

// side is one side of a comparison: a range of a partition as consumers see it, at the source or in this cluster.
type side struct {
	records []fingerprint
	end     int64
}

// fingerprint identifies a record's content for a comparison.
type fingerprint struct {
	offset   int64
	checksum uint64
	aborted  bool
}

var (
	checksumSeed = maphash.MakeSeed()
	errEnough    = errors.New("enough records")
)

// readSide fingerprints the records of a read_committed fetch response, starting at the offset from. Such a response
// contains the aborted records too, so one comparison covers both isolation levels.
func readSide(batches []byte, aborted []record.AbortedTransaction, from int64) (side, error) {
	s := side{end: from}
	for b, err := range record.WithOutcomes(batches, aborted, record.ParseHeader) {
		if err == nil {
			err = s.addBatch(b, from)
		}
		if errors.Is(err, record.ErrTruncated) || errors.Is(err, errEnough) {
			break
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

// addBatch verifies a batch, and adds its records unless it is a control batch.
func (s *side) addBatch(b record.FetchedBatch, from int64) error {
	if _, err := record.Check(b.Bytes); err != nil {
		return err
	}

	s.end = b.LastOffset() + 1
	if b.Outcome == record.Control {
		return nil
	}
	return s.addRecords(batch{b.Header, b.Bytes}, from, b.Outcome == record.Aborted)
}

// addRecords adds the records of a batch from an offset on. It returns errEnough if the side is full.
func (s *side) addRecords(b batch, from int64, aborted bool) error {
	return record.Records(b.bytes, record.MaxInflated, func(r record.Record) error {
		offset := b.BaseOffset + int64(r.OffsetDelta)
		if len(s.records) == compareRecords {
			s.end = offset
			return errEnough
		}
		if offset >= from {
			s.records = append(s.records, fingerprint{offset: offset, checksum: checksumOf(&r), aborted: aborted})
		}
		return nil
	})
}

// checksumOf returns a hash of a record's timestamp, key, value and headers. It distinguishes null from empty.
func checksumOf(r *record.Record) uint64 {
	var h maphash.Hash
	h.SetSeed(checksumSeed)
	maphash.WriteComparable(&h, r.Timestamp)
	add := func(fields ...[]byte) {
		for _, b := range fields {
			maphash.WriteComparable(&h, len(b))
			maphash.WriteComparable(&h, b == nil)
			h.Write(b)
		}
	}
	add(r.Key, r.Value)
	for _, x := range r.Headers {
		add(x.Key, x.Value)
	}
	return h.Sum64()
}

// matchRecords counts the records of both sides below c.Next, up to the first difference. If the topic
// is compacted, a record that only one side has is no difference.
func matchRecords(c *adminapi.Compared, theirs, ours []fingerprint, compacted bool) {
	// A sentinel at c.Next keeps both slices from becoming empty in the loop.
	theirs = append(theirs, fingerprint{offset: c.Next})
	ours = append(ours, fingerprint{offset: c.Next})
	for c.Difference == "" && min(theirs[0].offset, ours[0].offset) < c.Next {
		a := theirs[0]
		b := ours[0]
		switch {
		case a == b:
			c.Equal++
			theirs = theirs[1:]
			ours = ours[1:]
		case a.offset == b.offset:
			c.Difference = fmt.Sprintf("offset %d has different records, or is aborted on one side only", a.offset)
		case !compacted:
			c.Difference = fmt.Sprintf("only one side has a record at offset %d", min(a.offset, b.offset))
		case a.offset < b.offset:
			c.Compacted++
			theirs = theirs[1:]
		default:
			c.Compacted++
			ours = ours[1:]
		}
	}
}
