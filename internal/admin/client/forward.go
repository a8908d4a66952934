package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// decoded returns a record as it is matched and shown.
func (q *Newest) decoded(r *kgo.Record) *kgo.Record {
	if q.Decode != nil {
		r = new(*r) // a copy, or the batch would keep all decoded values in memory
		q.Decode(r)
	}
	return r
}

// advance returns the next records of a partition that is read forwards, and moves t.start past them.
func (s *Cluster) advance(ctx context.Context, topic string, id kadm.TopicID, t *tail) ([]*kgo.Record, error) {
	records, next, err := s.fetch(ctx, topic, id, t, t.start)
	if err != nil {
		return nil, err
	}
	if next <= t.start {
		return nil, fmt.Errorf("%s-%d: the leader sends nothing at offset %d: try again", topic, t.partition, t.start)
	}
	t.start, t.bytes = next, min(4*t.bytes, fetchBytes)
	return slices.DeleteFunc(records, func(r *kgo.Record) bool { return r.Offset >= t.next }), nil
}

// forward is the counterpart of window for a search that begins with the oldest records. It negates their timestamps,
// so that the newest-first sort order puts the oldest first.
func (s *Cluster) forward(ctx context.Context, q Newest, id kadm.TopicID, t *tail) (found []Clipped, searched, size int64, err error) {
	records, err := s.advance(ctx, q.Topic, id, t)
	for _, r := range records {
		if t.kept == q.Most {
			t.start = r.Offset
			break
		}
		n := len(r.Key) + len(r.Value)
		searched, size, t.at = searched+1, size+int64(n), min(t.at, -r.Timestamp.UnixMilli())
		if r = q.decoded(r); q.Match == nil || q.Match(r) {
			c := q.clip(r, n)
			c.at = t.at
			found, t.kept = append(found, c), t.kept+1
		}
	}
	return found, searched, size, err
}

// Scan calls f with every record that matches q, untruncated and ordered by partition and offset. It ignores the limits
// of q, and fails at once if a partition can't be read.
func (s *Cluster) Scan(ctx context.Context, q Newest, f func(*kgo.Record) error) error {
	id, tails, unread, err := s.tails(ctx, q)
	if err = cmp.Or(err, unread.Err()); err != nil {
		return err
	}

	for _, t := range tails {
		if _, err := s.scanPass(ctx, q, id, t, f); err != nil {
			return err
		}
	}
	return ctx.Err() // Decode may have given up
}

// Export is a Scan of the committed records that fails rather than leave one out. patience is that of StableEnds.
func (s *Cluster) Export(ctx context.Context, q Newest, patience time.Duration, f func(*kgo.Record) error) error {
	id, tails, unread, err := s.tails(ctx, q)
	if err = cmp.Or(err, unread.Err()); err != nil {
		return err
	}

	wanted := map[int32]Extent{}
	for _, t := range tails {
		wanted[t.partition] = Extent{Start: t.start, End: t.next}
	}
	stable, err := s.StableEnds(ctx, q.Topic, wanted, patience)
	if err != nil {
		return err
	}

	toEnd := q.Forward || len(q.Before) == 0 && q.Position == Position{}
	for _, t := range tails {
		t.committed = true
		t.markers = true
		if toEnd || stable[t.partition] < t.next {
			t.next = stable[t.partition]
		}

		for passes := 1; t.start < t.next; passes++ {
			gapped, err := s.scanPass(ctx, q, id, t, f)
			if err != nil {
				return err
			}
			if !gapped || !toEnd {
				break
			}

			later, err := s.LaterEnds(ctx, q.Topic, map[int32]int64{t.partition: t.next}, passes)
			if err != nil {
				return err
			}
			t.start = t.next // The last fetch may have gone further.
			t.next = later[t.partition]
		}
	}
	return ctx.Err() // Decode may have given up
}

// scanPass calls f with the matches up to t.next. It reports whether some offsets had no record.
func (s *Cluster) scanPass(ctx context.Context, q Newest, id kadm.TopicID, t *tail,
	f func(*kgo.Record) error) (gapped bool, err error) {
	missing := t.next - t.start
	for t.start < t.next {
		records, err := s.advance(ctx, q.Topic, id, t)
		if err != nil {
			return false, err
		}
		missing -= int64(len(records))

		for _, r := range records {
			if r.Attrs.IsControl() {
				continue
			}
			r = q.decoded(r)
			if q.Match != nil && !q.Match(r) {
				continue
			}
			if err := f(r); err != nil {
				return false, err
			}
		}
	}
	return missing > 0, nil
}
