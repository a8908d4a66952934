package partition

import (
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A fetch of a group with ordered or delayed delivery has three steps. It reads ahead into the
// group's delivery schedule, locks the jobs that are deliverable, and then reads their records. The
// lock is not held during the reads.

const (
	// jobReadBytes bounds one read.
	jobReadBytes = 1 << 20
	// jobStepBytes bounds all reads of one step. Each read counts as leastJobRead or more.
	jobStepBytes = 32 << 20
	leastJobRead = 32 << 10
)

// lockJobs is Lock for a group with a delivery schedule. The caller holds the lock, which lockJobs releases while
// it reads records.
func (s *Shares) lockJobs(q *shareQueue, t *share.Acquisition, maxBytes int, w *Waiter, reserve func(int) bool) (Delivery, error) {
	d := Delivery{member: t.Member, queue: q}
	takenBefore := t.Taken
	settings := q.Settings
	end := s.offsets.Readable(settings.Committed)
	q.Skip(0, s.applied.Start()) // A group may have been set to an offset below the log start.
	aheadErr := s.readAhead(q, t, end, reserve)
	if !s.serves(q) {
		return Delivery{}, multiraft.ErrNotLeader
	}
	if q.Settings != settings { // The readable end offset may have changed, or the schedule may be gone.
		s.changed(q, nil)
		return d, nil
	}
	marks := q.Relock(t, s.now(q.lead))
	d.unsent = &unsentLocks{member: t.Member, relocked: len(marks) > 0}
	if len(marks) == 0 {
		q.divide(t, end, w)
		exact := t.Exact
		t.Exact = true // Batches are trimmed, so no extra records are locked to complete one.
		marks = q.Lock(t, 0, end, s.now(q.lead), nil)
		t.Exact = exact
	}
	if len(marks) == 0 {
		err := q.awaits(aheadErr)
		s.changed(q, nil)
		return d, err
	}
	d.unsent.marks = marks
	q.unsent = append(q.unsent, d.unsent)

	reader := jobReader{
		fetch: s.fetch, reserve: reserve, left: slices.Clone(marks),
		maxBytes: maxBytes, exact: takenBefore > 0, recordBytes: q.recordBytes,
	}
	s.unlock()
	err := reader.run()
	s.lock()
	if !s.serves(q) {
		return Delivery{}, multiraft.ErrNotLeader
	}

	q.undoLocks(d.unsent, reader.left)
	q.Unlock(t.Member, reader.missing)
	for _, m := range reader.missing {
		q.Skip(m.First, m.End)
	}
	d.Records = reader.records
	d.Locked = reader.found
	d.unsent.marks = reader.found
	t.Taken = takenBefore
	for _, m := range d.Locked {
		t.Taken += m.End - m.First
	}
	err = q.awaits(err)
	s.changed(q, nil)
	if len(d.Locked) > 0 {
		return d, nil // The next fetch gets any error again.
	}
	q.forget(d.unsent)
	return d, err
}

// awaits turns a read error into nil if a later fetch can retry the read. It remembers a pending
// download from object storage.
func (q *shareQueue) awaits(err error) error {
	if coming, ok := errors.AsType[*objformat.Pending](err); ok {
		q.coming = coming
		return nil
	}
	if errors.Is(err, ErrOffsetOutOfRange) { // The log start has moved.
		return nil
	}
	return err
}

// readAhead fills the delivery schedule until it has enough jobs for t. Once any job is ready, it
// stops after jobReadBytes. It also stops when the settings change, because end depends on them.
func (s *Shares) readAhead(q *shareQueue, t *share.Acquisition, end int64, reserve func(int) bool) error {
	settings := q.Settings
	for spent := 0; spent < jobReadBytes || spent < jobStepBytes && q.Ready(end, 1) == 0; {
		r := q.BeginReading(t, end)
		if r == nil {
			break
		}
		req := FetchRequest{
			Offset: r.First, MaxBytes: int(min(min(r.End-r.First, int64(r.Most))*q.recordBytes+q.batchBytes, jobReadBytes)),
			CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: q.Settings.Committed,
			Reserve: reserve,
		}
		s.unlock()
		res, err := s.fetch(req)
		if err == nil && len(res.Records) == 0 && !res.More {
			r.To = end // Compaction has left nothing.
		}
		spent += max(listJobs(r, &res), len(res.Records), leastJobRead)
		s.lock()
		if !s.serves(q) {
			break
		}
		if h, err := record.ParseHeader(res.Records); err == nil {
			q.noteSizes(&h)
		}
		s.advance(q)
		if q.EndReading(r); err != nil || q.Settings != settings {
			return err
		}
		if len(res.Records) == 0 && res.More { // There is no memory for the next batch.
			break
		}
	}
	return nil
}

// compacted is called when compaction has removed records below an offset.
func (s *Shares) compacted(below int64) {
	s.lock()
	defer s.unlock()
	if s.lead == nil {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(s.lead.queues)) {
		q := s.lead.queues[id]
		q.Compacted(below)
		s.changed(q, nil)
	}
}

var errEnoughJobs = errors.New("the delivery schedule is full")

// listJobs adds the records of a fetch to r, and returns about how many bytes it has decoded.
func listJobs(r *share.Reading, res *FetchResult) (bytes int) {
	err := record.Each(res.Records, func(h record.Header, batch []byte) (err error) {
		if bytes >= jobStepBytes {
			return errEnoughJobs
		}
		if !h.IsControl() && !wasAborted(&h, res) {
			err = record.Records(batch, record.MaxInflated, func(x record.Record) error {
				bytes += len(x.Key) + len(x.Value)
				offset := h.BaseOffset + int64(x.OffsetDelta)
				if offset < r.To || offset > h.LastOffset() {
					return nil
				}
				if len(r.Jobs) >= r.Most {
					return errEnoughJobs
				}
				r.Jobs = append(r.Jobs, share.NewJob(offset, x.Timestamp, x.Key))
				r.To = offset + 1
				return nil
			})
		}
		if err == nil {
			r.To = h.LastOffset() + 1
		}
		return err
	})
	r.Unreadable = err != nil && !errors.Is(err, errEnoughJobs)
	return bytes
}

// jobReader reads the records of locked jobs, and trims their batches to just those records.
// Otherwise a batch with many jobs of one key would be sent once per job.
type jobReader struct {
	fetch       func(FetchRequest) (FetchResult, error)
	maxBytes    int
	exact       bool  // not even the first batch may exceed maxBytes
	recordBytes int64 // an estimate
	reserve     func(bytes int) bool

	// Each job moves from left to found, or to missing if compaction has removed it.
	left, found, missing []share.Mark
	records              []byte
}

var errAnswerFull = errors.New("the response is full")

func (r *jobReader) run() error {
	var buf []byte
	for spent := 0; len(r.left) > 0 && spent < jobStepBytes; spent += max(len(buf), leastJobRead) {
		next := r.left[0]
		res, err := r.fetch(FetchRequest{
			Offset: next.First, MaxBytes: int(min((next.End-next.First)*r.recordBytes, jobReadBytes)),
			CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Buf: buf[:0], Reserve: r.reserve,
		})
		if err != nil {
			return err
		}
		if len(res.Records) == 0 && res.More { // There is no memory for the next batch.
			break
		}
		if buf = res.Records; len(buf) == 0 && !res.More {
			r.pass(res.HighWatermark, &r.missing)
		}
		if err := record.Each(buf, r.add); errors.Is(err, errAnswerFull) {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

// add appends the locked records of one batch to r.records.
func (r *jobReader) add(h record.Header, batch []byte) error {
	r.pass(h.BaseOffset, &r.missing)
	end := h.LastOffset() + 1
	var offsets []int64
	for i := 0; i < len(r.left) && r.left[i].First < end; i++ {
		for at := r.left[i].First; at < min(r.left[i].End, end); at++ {
			offsets = append(offsets, at)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	more, missing, err := record.AppendSelection(r.records, batch, offsets)
	if err != nil {
		return err
	}
	if len(more) > r.maxBytes && (r.exact || len(r.records) > 0) {
		return errAnswerFull
	}
	r.records = more
	for _, at := range missing {
		r.pass(at, &r.found)
		r.pass(at+1, &r.missing)
	}
	r.pass(end, &r.found)
	return nil
}

// pass moves the jobs below an offset from left to another list.
func (r *jobReader) pass(end int64, to *[]share.Mark) {
	for len(r.left) > 0 && r.left[0].First < end {
		m := r.left[0]
		if m.End > end {
			m.End = end
			r.left[0].First = end
		} else {
			r.left = r.left[1:]
		}
		*to = share.AppendMark(*to, m)
	}
}
