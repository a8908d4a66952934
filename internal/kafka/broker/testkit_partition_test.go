package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// partData is the log of a partition. All replicas share it.
type partData struct {
	topic          string
	index          int32
	group          uint64
	mu             sync.Mutex
	batches        [][]byte
	end, hw, start int64
	openFrom       *int64       // the first offset of an open transaction, or nil
	looks          atomic.Int64 // calls of Fetch
	unconfirmed    error        // the result of Confirm: an error if the replica only believes that it leads
	followerHW     int64        // -1 means hw
	held           []func()     // batches that wait for release, if hold is set
	hold           bool
	fail           func(n int) error // called with the number of the batch
	produces       int
	watchers       partition.Watchers
	backlogs       sync.Map            // by node
	sink           bool                // acknowledge and keep nothing
	stuck          bool                // transactions do not end here
	unreadable     error               // the answer to a fetch
	diverging      *partition.EpochEnd // the answer to a fetch with a last fetched epoch
	inMemory       bool                // the records can't stay in a file
	reads, spans   int                 // how often records were read, and how many spans have not been released

	// intercept takes a batch instead of the log if it returns true. It calls reject then, at any
	// time.
	intercept func(h record.Header, reject func(error)) bool
}

// readable returns the leader's high watermark or last stable offset. mu must be held.
func (d *partData) readable(committed bool) int64 {
	if committed && d.openFrom != nil {
		return *d.openFrom
	}
	return d.hw
}

// fakePart is a replica. It behaves as a Partition without Raft.
type fakePart struct {
	n *fleetNode
	d *partData
}

func (p *fakePart) leads() bool { node, _ := p.n.Leader(p.d.group); return node == p.n.id }
func (p *fakePart) Write(req partition.WriteRequest, done func(partition.ProduceResult)) {
	p.Produce(req.Records, func(r partition.ProduceResult) {
		done(r)
		req.Ticket.Release(r.Err == nil)
	})
}

func (p *fakePart) Backlog() *backlog.Backlog {
	b, ok := p.d.backlogs.Load(p.n.id)
	if !ok {
		cfg := &p.n.b.cfg
		b, _ = p.d.backlogs.LoadOrStore(p.n.id, backlog.New(&backlog.Budget{Window: semaphore.WindowConfig{
			Clock: cfg.Clock, Start: backlog.StartBytes, Least: backlog.LeastBytes, Most: int64(cfg.ProduceBytes),
		}}))
	}
	return b.(*backlog.Backlog)
}

func (p *fakePart) Barrier(done func(error)) { done(nil) }

func (p *fakePart) EndTransaction(_ uint64, _ partition.Ending, done func(int64, error)) {
	if !p.d.stuck {
		done(0, nil)
	}
}
func (p *fakePart) Watchers() *partition.Watchers { return &p.d.watchers }
func (p *fakePart) Readable(committed bool) int64 {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return min(p.hwNow(), p.d.readable(committed))
}
func (p *fakePart) Produce(b []byte, done func(partition.ProduceResult)) {
	d := p.d
	res := partition.ProduceResult{BaseOffset: -1, AppendTime: -1, LogStart: 0}
	if !p.leads() {
		res.Err = &multiraft.NotLeaderError{Group: d.group, LeaderNode: -1}
		done(res)
		return
	}
	if d.sink {
		res.BaseOffset = 0
		done(res)
		return
	}
	h, err := record.Validate(b)
	if err != nil {
		res.Err = fmt.Errorf("%w: %w", partition.ErrCorrupt, err)
		done(res)
		return
	}
	if h.BaseOffset != 0 || h.Attributes&8 != 0 {
		res.Err = partition.ErrInvalidRecord
		done(res)
		return
	}
	if d.intercept != nil && d.intercept(h, func(err error) { res.Err = err; done(res) }) {
		return
	}
	d.mu.Lock()
	d.produces++
	if d.fail != nil {
		if res.Err = d.fail(d.produces); res.Err != nil {
			record.SetOffset(b, 1000, 9) // the batch may have been changed before it failed
			record.SetAppendTime(b, 1)
			d.mu.Unlock()
			done(res)
			return
		}
	}
	commit := func() { // mu is held
		_, epoch := p.n.Leader(d.group)
		res.BaseOffset = d.end
		record.SetOffset(b, d.end, epoch)
		d.batches = append(d.batches, b)
		d.end += int64(h.LastOffsetDelta) + 1
		d.hw = d.end
		d.watchers.Notify(partition.Change{Bytes: int64(len(b)), StableBytes: int64(len(b))})
	}
	if d.hold {
		d.held = append(d.held, func() { commit(); go done(res) })
		d.mu.Unlock()
		return
	}
	commit()
	d.mu.Unlock()
	done(res)
}

// release commits the batches that were held.
func (d *partData) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.held {
		f()
	}
	d.held, d.hold = nil, false
}
func (p *fakePart) check(epoch int32, follower bool) error {
	node, known := p.n.Leader(p.d.group)
	switch {
	case epoch >= 0 && epoch < known:
		return partition.ErrFencedLeaderEpoch
	case epoch > known:
		return partition.ErrUnknownLeaderEpoch
	case node != p.n.id && (!follower || node < 0):
		return &multiraft.NotLeaderError{Group: p.d.group, LeaderNode: node}
	}
	return nil
}
func (p *fakePart) hwNow() int64 {
	if !p.leads() && p.d.followerHW >= 0 {
		return p.d.followerHW
	}
	return p.d.hw
}
func (p *fakePart) Fetch(req partition.FetchRequest) (partition.FetchResult, error) {
	res := partition.FetchResult{HighWatermark: -1, LastStable: -1, LogStart: -1}
	p.d.looks.Add(1)
	if err := p.check(req.CurrentLeaderEpoch, req.Follower); err != nil {
		return res, err
	}
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.unreadable != nil {
		return res, d.unreadable
	}
	hw := p.hwNow()
	res.HighWatermark, res.LastStable, res.LogStart = hw, min(hw, d.readable(true)), d.start
	switch {
	case req.Offset > hw && !p.leads():
		return res, partition.ErrOffsetNotAvailable
	case req.Offset < d.start || req.Offset > hw:
		return res, &partition.OffsetOutOfRangeError{Offset: req.Offset, Start: d.start, End: hw}
	}
	if d.diverging != nil && req.LastFetchedEpoch >= 0 {
		res.Diverging = d.diverging
		return res, nil
	}
	hw = min(hw, d.readable(req.Committed))
	if req.Measure != nil {
		for _, b := range d.batches {
			if h, _ := record.ParseHeader(b); h.LastOffset() >= req.Offset && h.BaseOffset < hw {
				res.Available += len(b)
			}
		}
		res.More = res.Available > req.MaxBytes
		res.Available = min(res.Available, req.MaxBytes)
		return res, nil
	}
	if d.inMemory && req.SpanFrom > 0 {
		return res, partition.ErrNoSpan
	}

	out := req.Buf[:0]
	next := hw
	for _, b := range d.batches {
		h, _ := record.ParseHeader(b)
		if h.LastOffset() < req.Offset || h.BaseOffset >= hw {
			continue
		}
		if (len(out) > 0 || req.Exact) && len(out)+len(b) > req.MaxBytes {
			next = h.BaseOffset
			break
		}
		if len(b) > req.MaxBytes && req.Reserve != nil && !req.Reserve(len(b)) {
			next = h.BaseOffset
			break
		}
		out = append(out, b...)
	}
	res.Records, res.More = out, next < hw
	if len(out) > 0 {
		d.reads++
	}
	if req.SpanFrom > 0 && len(out) >= req.SpanFrom {
		d.spans++
		res.Records = nil
		res.Span = &fakeSpan{d, bytes.Clone(out)}
	}
	return res, nil
}
func (p *fakePart) ListOffset(_ context.Context, ts int64, epoch int32, _ bool) (int64, int64, int32, error) {
	if err := p.check(epoch, false); err != nil {
		return -1, -1, -1, err
	}
	_, known := p.n.Leader(p.d.group)
	switch ts {
	case -1:
		return p.HighWatermark(), -1, known, nil
	case -2, -4:
		return p.LogStart(), -1, known, nil
	case -5, -6:
		return -1, -1, -1, nil
	}
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	best, bestTS := int64(-1), int64(-1)
	for _, b := range p.d.batches {
		h, _ := record.ParseHeader(b)
		if ts == -3 && h.MaxTimestamp > bestTS || ts >= 0 && best < 0 && h.MaxTimestamp >= ts {
			best, bestTS = h.BaseOffset, h.MaxTimestamp
		}
	}
	if best < 0 {
		return -1, -1, -1, nil
	}
	return best, bestTS, known, nil
}
func (p *fakePart) EpochEnd(_ context.Context, current, epoch int32) (int32, int64, error) {
	if err := p.check(current, false); err != nil {
		return -1, -1, err
	}
	_, known := p.n.Leader(p.d.group)
	if epoch > known {
		return -1, -1, nil
	}
	return known, p.HighWatermark(), nil
}
func (p *fakePart) Confirm(context.Context) error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return p.d.unconfirmed
}
func (p *fakePart) DeleteRecords(offset int64, done func(int64, error)) {
	p.d.mu.Lock()
	if offset == -1 {
		offset = p.d.hw
	}
	p.d.start = max(p.d.start, offset)
	low := p.d.start
	p.d.watchers.Notify(partition.Change{})
	p.d.mu.Unlock()
	go done(low, nil) // done may be called from any goroutine
}
func (p *fakePart) Status() multiraft.Status {
	node, epoch := p.n.Leader(p.d.group)
	return multiraft.Status{Term: uint64(epoch), LeaderNode: node, IsLeader: node == p.n.id, Ready: node == p.n.id}
}
func (p *fakePart) LeaderEpoch() int32 { _, e := p.n.Leader(p.d.group); return e }
func (p *fakePart) HighWatermark() int64 {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return p.hwNow()
}
func (p *fakePart) LogStart() int64 {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return p.d.start
}

// LastSequence finds no producer, because fakePart accepts every sequence and remembers none.
func (p *fakePart) LastSequence(int64) (int16, int32, bool) { return 0, 0, false }

// ProducerCount is 0 for the same reason.
func (p *fakePart) ProducerCount() int { return 0 }

// Opened implements Partition.
func (p *fakePart) Opened() bool { return true }

// NoteFetched implements Partition.
func (p *fakePart) NoteFetched(int) {}

func (p *fakePart) Damage() []partition.Damage { return nil }

// Producers returns none.
func (p *fakePart) Producers() []partition.ProducerState { return nil }

// Size returns the bytes of all batches.
func (p *fakePart) Size() (n int64) {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	for _, b := range p.d.batches {
		n += int64(len(b))
	}
	return n
}

// batch returns a batch of n records whose values begin with tag.
func batch(t testing.TB, tag string, n int) []byte {
	t.Helper()
	b := record.NewBuilder()
	for i := range n {
		b.Add(1000+int64(i), []byte("k"), []byte(fmt.Sprint(tag, i)))
	}
	out, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// fakeSpan is a partition.Span that the kernel can't send.
type fakeSpan struct {
	d    *partData
	rest []byte
}

func (s *fakeSpan) Len() int                    { return len(s.rest) }
func (s *fakeSpan) Send(uintptr) (int64, error) { return 0, errors.ErrUnsupported }

func (s *fakeSpan) AppendNext(b []byte) ([]byte, error) {
	n := min(len(s.rest), segment.PieceBytes)
	b = append(b, s.rest[:n]...)
	s.rest = s.rest[n:]
	return b, nil
}

func (s *fakeSpan) Release() {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	s.d.spans--
}

// counts returns d.reads and d.spans.
func (d *partData) counts() (reads, spans int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reads, d.spans
}
