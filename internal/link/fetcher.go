package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
)

// partitionBytes is how much of one partition a fetch asks for.
const partitionBytes = 8 << 20

// assignment is the work of a fetcher.
type assignment struct {
	mirrors  []assigned
	maxBytes int
}

// fetcher copies partitions over one connection. It keeps a fetch session (KIP-227), in which idle
// partitions cost no bytes.
type fetcher struct {
	r      *running
	addr   string
	source *source
	cancel context.CancelFunc
	lost   func() // says that leaders may have moved
	work   atomic.Pointer[assignment]

	current *assignment
	cursors []*cursor
	// session has what the broker remembers under the id. epoch is that of the next request.
	session   map[fetchKey]fetchPoint
	id, epoch int32
	rounds    int
	dialed    int // source.dialed at the last answer
}

type fetchKey struct {
	topic     uuid.UUID
	partition int32
}

type fetchPoint struct {
	offset                 int64
	lastEpoch, leaderEpoch int32
}

// cursor is a fetcher's state of a mirror.
type cursor struct {
	assigned
	at     partition.Position                // for which the request was made
	answer *kmsg.FetchResponseTopicPartition // nil if the broker has no news
	// start and end are the source's, by its last answer. end is -1 without one.
	start, end int64
	idleUntil  time.Time
	resumed    bool // the source continues the mirror, as seen on this connection
	crowded    bool // earlier partitions of the request have taken room in the answer
}

func (c *cursor) key() fetchKey { return fetchKey{c.of.Topic, c.from.Partition} }

// point returns what to ask for.
func (c *cursor) point() fetchPoint {
	p := fetchPoint{c.at.End, lastEpoch(&c.at), c.from.epoch}
	if p.leaderEpoch >= 0 { // A deposed leader must not judge records of its successor.
		p.leaderEpoch = max(p.leaderEpoch, p.lastEpoch)
	}
	if c.start > c.at.End {
		p.offset, p.lastEpoch = c.start, -1
	} else if c.rereads() {
		p.offset--
	}
	return p
}

func (f *fetcher) run(ctx context.Context) {
	defer f.source.close()
	for pause := time.Duration(0); pause == 0 || f.r.rest(ctx, nil, pause); {
		if pause = f.r.rate.Wait(f.r.Clock.Now()); pause > 0 {
			continue
		}
		due := f.due()
		if len(due) == 0 || ctx.Err() != nil {
			f.epoch, pause = 0, f.r.Tick/4
		} else if err := f.round(ctx, due); err != nil && ctx.Err() == nil {
			for _, c := range due {
				c.wait(err)
			}
			f.lost()
			f.epoch, pause = 0, f.r.Tick
		}
	}
}

// due returns the cursors for the next request, with their positions.
func (f *fetcher) due() (due []*cursor) {
	if work := f.work.Load(); work != f.current {
		old := make(map[assigned]*cursor, len(f.cursors))
		for _, c := range f.cursors {
			old[c.assigned] = c
		}
		f.current, f.cursors = work, nil
		for _, a := range work.mirrors {
			if old[a] == nil {
				old[a], f.epoch = &cursor{assigned: a, end: -1}, 0 // It needs a full answer.
			}
			f.cursors = append(f.cursors, old[a])
		}
	}
	now := f.r.Clock.Now()
	f.rounds++ // Without a session the broker serves partitions in this order.
	for i := range f.cursors {
		c := f.cursors[(i+f.rounds)%len(f.cursors)]
		if c.at, c.answer = c.p.Mirror().Position(), nil; !c.copies(&c.at) || now.Before(c.idleUntil) {
			continue
		}
		if due = append(due, c); c.end < 0 {
			f.epoch = 0
		}
	}
	return due
}

// request names the partitions that differ from the session's.
func (f *fetcher) request(due []*cursor) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionID, req.SessionEpoch = -1, f.id, f.epoch
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(f.r.Tick.Milliseconds()/2), 1, int32(f.r.rate.Piece(f.current.maxBytes))
	old := f.session
	if f.session = make(map[fetchKey]fetchPoint, len(due)); f.epoch == 0 {
		old = nil
	}
	for _, c := range due {
		key, point := c.key(), c.point()
		if had, ok := old[key]; !ok || had != point {
			addPartition(req, key, point)
		}
		f.session[key] = point
		delete(old, key)
	}
	for key := range old {
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: key.topic, Partitions: []int32{key.partition}})
	}
	return req
}

func addPartition(req *kmsg.FetchRequest, key fetchKey, point fetchPoint) {
	if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != key.topic {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: key.topic})
	}
	t, p := &req.Topics[len(req.Topics)-1], kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = key.partition, point.offset, partitionBytes
	p.CurrentLeaderEpoch, p.LastFetchedEpoch = point.leaderEpoch, point.lastEpoch
	t.Partitions = append(t.Partitions, p)
}

// round fetches once, and commits the answer.
func (f *fetcher) round(ctx context.Context, due []*cursor) error {
	sent := f.r.Clock.Now().UnixMilli()
	resp, err := ask[*kmsg.FetchResponse](ctx, f.source, f.addr, f.request(due))
	switch {
	case err != nil:
		return err
	case f.reconnected(due), resp.ErrorCode != 0 && f.epoch != 0: // The session is lost.
		f.epoch = 0
		return nil
	case resp.ErrorCode != 0:
		f.id = 0
		return fmt.Errorf("the source answers %w", kerr.ErrorForCode(resp.ErrorCode))
	case resp.ThrottleMillis > 0 && len(resp.Topics) == 0: // This does not say that there is no news.
		f.id, f.epoch = cmp.Or(resp.SessionID, f.id), 0
		f.r.rest(ctx, nil, min(config.Milliseconds(int64(resp.ThrottleMillis)), f.r.Timeout))
		return nil
	}
	if f.id, f.epoch = resp.SessionID, max(f.epoch+1, 1); f.id == 0 {
		f.epoch = 0
	}
	answers := map[fetchKey]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			answers[fetchKey{t.TopicID, p.Partition}] = p
			f.r.rate.Spend(len(p.RecordBatches))
			f.r.bytes.Add(int64(len(p.RecordBatches)))
		}
	}
	ctx, cancel := clock.WithTimeout(ctx, f.r.Clock, f.r.Timeout)
	defer cancel()
	var outside []*cursor
	writes, crowded := clock.Group{Clock: f.r.Clock}, false
	for _, c := range due {
		if c.answer = answers[c.key()]; c.answer == nil && c.end >= 0 {
			c.saw(c.end, sent, c.at.End)
			c.wait(nil) // An earlier fetcher may have had the last word.
		}
		c.crowded, crowded = crowded, crowded || c.answer != nil && len(c.answer.RecordBatches) > 0
		if c.outside() {
			outside = append(outside, c)
		} else if c.answer != nil || c.end >= 0 && c.unsaved(&c.at) {
			writes.Go(func() { f.conclude(ctx, c, c.commit(ctx, sent)) })
		}
	}
	writes.Wait()
	if len(outside) > 0 {
		f.locate(ctx, outside)
	}
	return nil
}

// conclude deals with the outcome of a round for one mirror.
func (f *fetcher) conclude(ctx context.Context, c *cursor, err error) {
	if _, final := errors.AsType[contradiction](err); final {
		err = c.fail(ctx, &c.at, err)
	}
	if errors.Is(err, context.Canceled) {
		return // Another fetcher may have the mirror by now.
	}
	if c.wait(err); err != nil {
		c.end, c.idleUntil = -1, f.r.Clock.Now().Add(f.r.Tick)
	}
	if kerr.IsRetriable(err) || errors.Is(err, kerr.FencedLeaderEpoch) {
		f.lost()
	}
}

// commit lets the mirror follow the answer to a fetch that was sent at a time.
func (c *cursor) commit(ctx context.Context, sent int64) error {
	if a := c.answer; a != nil {
		if err := kerr.ErrorForCode(a.ErrorCode); err != nil {
			return fmt.Errorf("the source answers %w", err)
		}
		if a.DivergingEpoch.EndOffset >= 0 {
			return contradicted("the source has truncated its log: its epoch %d ends at offset %d, and the mirror has records of epoch %d up to %d",
				a.DivergingEpoch.Epoch, a.DivergingEpoch.EndOffset, lastEpoch(&c.at), c.at.End)
		}
		if c.rereads() {
			if same, err := c.resume(); !same {
				return err
			}
		}
		c.resumed = true
		if err := c.skipDeleted(ctx, a.HighWatermark); err != nil {
			return err
		}
		c.start, c.end = a.LogStartOffset, a.HighWatermark
		err := c.take(ctx, &c.at, a.RecordBatches, c.end, sent)
		if c.saw(c.end, sent, c.at.End); err == nil {
			err = c.trim(ctx, &c.at, c.start)
		}
		if err != nil {
			return err
		}
	}
	if c.unsaved(&c.at) {
		return c.p.Mirror().Change(ctx, &c.at, c.newest(&c.at), false)
	}
	return nil
}

// skipDeleted passes over the offsets below the source's log start, if the request has done so.
// That start may lie within a batch, so the gap is only filled here if the source is empty.
func (c *cursor) skipDeleted(ctx context.Context, sourceEnd int64) error {
	if c.start <= c.at.End {
		return nil
	}
	gap := partition.NewCopy(&partition.Position{Term: c.at.Term, End: c.at.End}, 0)
	if err := gap.Fill(c.start); err != nil {
		return contradiction{err}
	}
	if err := c.skip(ctx, &c.at, c.start); err != nil || sourceEnd > c.start {
		return err
	}
	return c.p.Mirror().Append(ctx, &c.at, gap)
}

// locate finds out on which side of the source's logs some mirrors end.
func (f *fetcher) locate(ctx context.Context, outside []*cursor) {
	var from []leader
	slices.SortFunc(outside, func(a, b *cursor) int { return cmp.Compare(a.from.Topic, b.from.Topic) })
	for _, c := range outside {
		from = append(from, leader{c.from.TopicPartition, f.addr, c.point().leaderEpoch})
	}
	starts, err1 := f.source.offsets(ctx, logStart, from...)
	ends, err2 := f.source.offsets(ctx, highWatermark, from...)
	for _, c := range outside {
		asked := c.point().offset
		end, known := ends[c.from.TopicPartition]
		switch c.start, c.end = starts[c.from.TopicPartition], -1; {
		case known && end < c.at.End:
			f.conclude(ctx, c, contradicted("the source has truncated its log: it ends at offset %d, and the mirror at %d", end, c.at.End))
		case c.start <= asked:
			f.conclude(ctx, c, cmp.Or(err1, err2, fmt.Errorf("the source does not know offset %d of epoch %d", asked, lastEpoch(&c.at))))
		}
	}
}
