package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/remote"
)

// compareBytes is how much is fetched of each side at a time, and compareRecords how many of its
// records are held.
const compareBytes, compareRecords = 4 << 20, 250_000

// side is a range of a partition, as consumers get it.
type side struct {
	records []fingerprint
	end     int64
}

type fingerprint struct {
	offset  int64
	sum     uint64
	aborted bool
}

var (
	sumSeed   = maphash.MakeSeed()
	errEnough = errors.New("enough records")
)

// readSide reads an answer to a fetch of committed records. That has the aborted ones too, so it
// stands for both isolation levels.
func readSide(batches []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction, from int64) (side, error) {
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	s, aborting := side{end: from}, map[int64]bool{}
	err := record.Each(batches, func(_ record.Header, b []byte) error {
		h, err := record.Check(b)
		if err != nil {
			return err
		}
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= h.LastOffset(); aborted = aborted[1:] {
			aborting[aborted[0].ProducerID] = true
		}
		if s.end = h.LastOffset() + 1; h.IsControl() {
			delete(aborting, h.ProducerID)
			return nil
		}
		return record.Records(b, record.MaxInflated, func(r record.Record) error {
			if offset := h.BaseOffset + int64(r.OffsetDelta); len(s.records) == compareRecords {
				s.end = offset
				return errEnough
			} else if offset >= from {
				s.records = append(s.records, fingerprint{offset, sumOf(&r), h.IsTransactional() && aborting[h.ProducerID]})
			}
			return nil
		})
	})
	if errors.Is(err, record.ErrTruncated) || errors.Is(err, errEnough) {
		err = nil
	}
	return s, err
}

func sumOf(r *record.Record) uint64 {
	var h maphash.Hash
	h.SetSeed(sumSeed)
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

// compare compares a partition that this node leads with its source, for about a Tick.
func (s *Service) compare(ctx context.Context, o *metadata.LinkOrder) (c metadata.Compared, err error) {
	name := cmp.Or(o.Topics...)
	t := s.Image().Topics.At(name)
	p, ok := s.Partitions.Lookup(name, o.Partition)
	if !ok || t == nil || t.Mirror == nil {
		return c, partition.ErrUnknownPartition
	}
	from := s.source(o.Name, t.Mirror.Cluster)
	defer from.close()
	l, err := from.layout(ctx, []string{name})
	if err != nil {
		return c, err
	}
	at, err := l.leader(name, t.Mirror, o.Partition)
	if errors.Is(err, errGone) {
		return metadata.Compared{Difference: err.Error()}, nil
	}
	if err = cmp.Or(err, p.Confirm(ctx)); err != nil {
		return c, err
	}
	if c.End = p.LastStable(); p.Mirror().Position().Closed != 0 {
		c.End = min(c.End, p.Mirror().Position().Copied)
	}
	var borders [3]int64
	for i, which := range []border{logStart, lastStable, highWatermark} {
		got, err := from.offsets(ctx, which, at)
		if err != nil {
			return c, err
		}
		borders[i] = got[at.TopicPartition]
	}
	if t.Mirror.ReadOnly() {
		c.Lag = max(borders[2]-p.HighWatermark(), 0)
		if n := len(l.topics[name].partitions); n != len(t.Partitions) {
			c.Difference = fmt.Sprintf("the source has %d partitions, and the mirror %d so far", n, len(t.Partitions))
		}
	}
	if borders[2] < c.End {
		c.Difference = fmt.Sprintf("the source ends at offset %d, and the copy at %d", borders[2], c.End)
	}
	c.Next, c.End = max(o.From, p.LogStart(), borders[0]), min(c.End, borders[1])
	for began := s.Clock.Now(); c.Next < c.End && c.Difference == "" && s.Clock.Now().Sub(began) < s.Tick; {
		theirs, err1 := from.side(ctx, t.Mirror.Topic, at, c.Next)
		ours, err2 := s.side(ctx, p, c.Next)
		end := min(theirs.end, ours.end, c.End)
		if err := cmp.Or(err1, err2); err != nil || end <= c.Next {
			return c, cmp.Or(err, fmt.Errorf("no records came for offset %d", c.Next))
		}
		c.Next = end
		match(&c, theirs.records, ours.records, p.Tier().Config().Compaction.Enabled)
	}
	return c, nil
}

// match counts the records below c.Next, up to the first difference.
func match(c *metadata.Compared, theirs, ours []fingerprint, compacted bool) {
	theirs, ours = append(theirs, fingerprint{offset: c.Next}), append(ours, fingerprint{offset: c.Next})
	for c.Difference == "" && min(theirs[0].offset, ours[0].offset) < c.Next {
		switch a, b := theirs[0], ours[0]; {
		case a == b:
			c.Equal, theirs, ours = c.Equal+1, theirs[1:], ours[1:]
		case a.offset == b.offset:
			c.Difference = fmt.Sprintf("offset %d has different records, or is aborted on one side only", a.offset)
		case !compacted:
			c.Difference = fmt.Sprintf("only one side has a record at offset %d", min(a.offset, b.offset))
		case a.offset < b.offset:
			c.Compacted, theirs = c.Compacted+1, theirs[1:]
		default:
			c.Compacted, ours = c.Compacted+1, ours[1:]
		}
	}
}

func (c *source) side(ctx context.Context, topic uuid.UUID, at leader, offset int64) (side, error) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.IsolationLevel = -1, -1, 1
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, compareBytes, int32(c.s.Timeout.Milliseconds()/2)
	addPartition(req, fetchKey{topic, at.Partition}, fetchPoint{offset, -1, at.epoch})
	resp, err := ask[*kmsg.FetchResponse](ctx, c, at.addr, req)
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return side{}, err
	}
	p := &resp.Topics[0].Partitions[0]
	got, err := readSide(p.RecordBatches, p.AbortedTransactions, offset)
	if err = cmp.Or(kerr.ErrorForCode(p.ErrorCode), err); err != nil {
		err = fmt.Errorf("at the source: %w", err)
	}
	return got, err
}

func (s *Service) side(ctx context.Context, p *partition.Partition, offset int64) (side, error) {
	for {
		res, err := p.Fetch(partition.FetchRequest{Offset: offset, MaxBytes: compareBytes, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
		if _, coming := errors.AsType[*remote.Coming](err); coming && s.rest(ctx, nil, s.Tick/50) {
			continue
		} else if err != nil {
			return side{}, err
		}
		var aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
		for _, a := range res.Aborted {
			aborted = append(aborted, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.First})
		}
		return readSide(res.Records, aborted, offset)
	}
}
