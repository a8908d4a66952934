package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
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
	link   *runningLink
	addr   string
	source *source
	cancel context.CancelFunc
	// leadersMoved tells the follower that the source's leaders may have changed.
	leadersMoved func()
	// work is set by the follower. All later fields belong to the fetcher's goroutine.
	work atomic.Pointer[assignment]

	current *assignment
	cursors []*cursor
	session fetchSession
	rounds  int
	dialed  int  // source.dialed at the last response
	byName  bool // the last response had no topic ids
}

// fetchSession is the fetcher's side of a fetch session.
type fetchSession struct {
	id int32
	// epoch is the session epoch of the next request. 0 makes that request a full fetch, which names all partitions.
	epoch int32
	// points mirrors the broker's session cache.
	points map[fetchKey]fetchPoint
}

// restart makes the next request a full one.
func (s *fetchSession) restart() { s.epoch = 0 }

// advance updates the session from the session id of a response. The id 0 says that the broker keeps no session.
func (s *fetchSession) advance(id int32) {
	s.id = id
	s.epoch = max(s.epoch+1, 1)
	if id == 0 {
		s.restart()
	}
}

// lastFetchByName is the last version of Fetch that names topics, and not their ids.
const lastFetchByName = 12

// fetchKey is a partition at the source. A response has either the topic's id or its name.
type fetchKey struct {
	topic     uuid.UUID // zero if the source had no ids when the mirror was created
	name      string
	partition int32
}

// limitVersion limits a request to a Fetch version that uses topic names, if the key's topic has no id.
func (k fetchKey) limitVersion(req *kmsg.FetchRequest) {
	if k.topic == uuid.Nil() {
		req.Version = lastFetchByName
	}
}

// fetchPoint is what a request says about one partition.
type fetchPoint struct {
	offset                 int64
	lastEpoch, leaderEpoch int32
}

// run fetches until ctx ends.
func (f *fetcher) run(ctx context.Context) {
	defer f.source.close()
	for {
		pause := f.step(ctx)
		if pause > 0 && !f.link.sleep(ctx, nil, pause) {
			return
		}
	}
}

// step fetches once if any partition is due, and returns the pause before the next step.
func (f *fetcher) step(ctx context.Context) time.Duration {
	if pause := f.link.rate.Wait(f.link.Clock.Now()); pause > 0 {
		return pause
	}
	f.takeAssignment()
	due := f.dueCursors()
	if len(due) == 0 || ctx.Err() != nil {
		f.session.restart()
		return f.link.Tick / 4
	}
	if err := f.round(ctx, due); err != nil && ctx.Err() == nil {
		for _, c := range due {
			c.setObstacle(err)
		}
		f.leadersMoved()
		f.session.restart()
		return f.link.Tick
	}
	return 0
}

// takeAssignment updates the cursors to match the follower's latest assignment.
func (f *fetcher) takeAssignment() {
	work := f.work.Load()
	if work == f.current {
		return
	}
	old := make(map[assigned]*cursor, len(f.cursors))
	for _, c := range f.cursors {
		old[c.assigned] = c
	}
	f.current = work
	f.cursors = nil
	for _, a := range work.mirrors {
		c := old[a]
		if c == nil {
			c = &cursor{assigned: a, end: -1}
			f.session.restart() // A new cursor needs a full response.
		}
		f.cursors = append(f.cursors, c)
	}
}

// dueCursors returns the cursors for the next request, with their mirrors' current positions. Their order rotates,
// because a broker without a session serves the first partitions first.
func (f *fetcher) dueCursors() []*cursor {
	now := f.link.Clock.Now()
	f.rounds++
	var due []*cursor
	for i := range f.cursors {
		c := f.cursors[(i+f.rounds)%len(f.cursors)]
		c.at = c.p.Mirror().Position()
		c.answer = nil
		if !c.copies(&c.at) || now.Before(c.idleUntil) {
			continue
		}
		due = append(due, c)
		if c.end < 0 {
			f.session.restart()
		}
	}
	return due
}

// request returns the next request, which names the partitions that differ from the session's.
func (f *fetcher) request(due []*cursor) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionID = f.session.id
	req.SessionEpoch = f.session.epoch
	req.MaxWaitMillis = int32(f.link.Tick.Milliseconds() / 2)
	req.MinBytes = 1
	req.MaxBytes = int32(f.link.rate.Piece(f.current.maxBytes))

	old := f.session.points
	if f.session.epoch == 0 {
		old = nil
	}
	f.session.points = make(map[fetchKey]fetchPoint, len(due))
	for _, c := range due {
		key := c.key()
		key.limitVersion(req)
		point := c.point()
		if had, ok := old[key]; !ok || had != point {
			addPartition(req, key, point)
		}
		f.session.points[key] = point
		delete(old, key)
	}
	for key := range old {
		forgotten := kmsg.FetchRequestForgottenTopic{Topic: key.name, TopicID: key.topic, Partitions: []int32{key.partition}}
		req.ForgottenTopics = append(req.ForgottenTopics, forgotten)
	}
	return req
}

func addPartition(req *kmsg.FetchRequest, key fetchKey, point fetchPoint) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = key.partition
	p.FetchOffset = point.offset
	p.PartitionMaxBytes = partitionBytes
	p.CurrentLeaderEpoch = point.leaderEpoch
	p.LastFetchedEpoch = point.lastEpoch
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != key.name {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: key.name, TopicID: key.topic})
	}
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, p)
}

// round fetches once, and commits the response.
func (f *fetcher) round(ctx context.Context, due []*cursor) error {
	sent := f.link.Clock.Now().UnixMilli()
	resp, err := ask[*kmsg.FetchResponse](ctx, f.source, f.addr, f.request(due))
	if err != nil {
		return err
	}
	void := f.checkConnection(due)
	sessionLost := resp.ErrorCode != 0 && f.session.epoch != 0
	switch {
	case void || sessionLost:
		f.session.restart()
	case resp.ErrorCode != 0:
		f.session.id = 0
		return fmt.Errorf("the source answers %w", kerr.ErrorForCode(resp.ErrorCode))
	case resp.ThrottleMillis > 0 && len(resp.Topics) == 0:
		// A throttled response is empty even if the partitions have new records.
		f.session.id = cmp.Or(resp.SessionID, f.session.id)
		f.session.restart()
		f.link.sleep(ctx, nil, min(config.Milliseconds(int64(resp.ThrottleMillis)), f.link.Timeout))
	default:
		f.session.advance(resp.SessionID)
		f.distribute(resp, due)
		f.commitAll(ctx, due, sent)
	}
	return nil
}

// distribute gives each cursor its part of a response, and counts the bytes.
func (f *fetcher) distribute(resp *kmsg.FetchResponse, due []*cursor) {
	answers := map[fetchKey]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			answers[fetchKey{t.TopicID, t.Topic, p.Partition}] = p
			f.byName = t.Topic != ""
			f.link.rate.Spend(len(p.RecordBatches))
			f.link.bytes.Add(int64(len(p.RecordBatches)))
		}
	}
	crowded := false
	for _, c := range due {
		byID := fetchKey{topic: c.meta.Topic, partition: c.from.Partition}
		byName := fetchKey{name: c.from.Topic, partition: c.from.Partition}
		c.answer = cmp.Or(answers[byID], answers[byName])
		c.crowded = crowded
		if c.answer != nil && len(c.answer.RecordBatches) > 0 {
			crowded = true
		}
	}
}

// commitAll applies the fetch response to all mirrors concurrently. sent is the time of the request, in ms.
func (f *fetcher) commitAll(ctx context.Context, due []*cursor, sent int64) {
	ctx, cancel := clock.WithTimeout(ctx, f.link.Clock, f.link.Timeout)
	defer cancel()
	var outside []*cursor
	writes := clock.Group{Clock: f.link.Clock}
	for _, c := range due {
		unchanged := c.answer == nil && c.end >= 0
		if unchanged {
			c.observeEnd(c.end, sent, c.at.End)
			c.setObstacle(nil) // An earlier fetcher may have set an obstacle.
		}
		switch {
		case c.mayBeOutOfRange():
			outside = append(outside, c)
		case c.answer != nil || unchanged && c.needsCommit():
			writes.Go(func() { f.conclude(ctx, c, c.commit(ctx, sent)) })
		}
	}
	writes.Wait()
	if len(outside) > 0 {
		f.locate(ctx, outside)
	}
}

// conclude handles the outcome of a fetch for one mirror. A permanent error marks the mirror as failed, and other
// errors delay its next fetch by a tick.
func (f *fetcher) conclude(ctx context.Context, c *cursor, err error) {
	if isPermanent(err) {
		err = c.fail(ctx, &c.at, err)
	}
	if errors.Is(err, context.Canceled) {
		return // Another fetcher may have the mirror by now.
	}
	c.setObstacle(err)
	if err == nil {
		return
	}
	c.end = -1
	c.resumed = c.resumed && !f.byName
	c.idleUntil = f.link.Clock.Now().Add(f.link.Tick)
	if kerr.IsRetriable(err) || errors.Is(err, kerr.FencedLeaderEpoch) {
		f.leadersMoved()
	}
}

// locate finds out whether some mirrors end before the start of the source's logs, or beyond their end.
func (f *fetcher) locate(ctx context.Context, outside []*cursor) {
	slices.SortFunc(outside, func(a, b *cursor) int { return cmp.Compare(a.from.Topic, b.from.Topic) })
	var from []leader
	for _, c := range outside {
		from = append(from, leader{c.from.TopicPartition, f.addr, c.point().leaderEpoch})
	}
	starts, startsErr := f.source.offsets(ctx, logStart, from...)
	ends, endsErr := f.source.offsets(ctx, highWatermark, from...)
	for _, c := range outside {
		r := sourceRange{start: starts[c.from.TopicPartition], missing: cmp.Or(startsErr, endsErr)}
		r.end, r.endKnown = ends[c.from.TopicPartition]
		err := checkRange(&c.at, c.point().offset, r)
		c.start = r.start
		c.end = -1
		if err != nil {
			f.conclude(ctx, c, err)
		}
	}
}
