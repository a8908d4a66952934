package remote

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Accepts reports whether it is worth holding a batch, whose request has requestBytes and times out after timeLeft. It is
// not if the bucket fails, if no follower would download the batch, if the node has too little traffic, or if the request
// could not outlast the wait.
func (s *Service) Accepts(raftGroup uint64, requestBytes int64, timeLeft time.Duration) bool {
	limits := &s.cfg.Limits
	if timeLeft <= limits.GatherTime+limits.TransferTime || len(s.followers(raftGroup)) == 0 {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.rest.excludes(requestBytes, s.cfg.Clock.Now(), limits)
}

// followers returns the nodes that would download a batch of a Raft group.
func (s *Service) followers(raftGroup uint64) []int32 {
	return s.health.working(s.cfg.Followers(raftGroup))
}

// Hold reports whether a batch's records will travel to the followers. It then calls release once, on another goroutine,
// within Limits.GatherTime and Limits.TransferTime. release must not block. The caller may change the batch's header, but
// never its records. It may propose the batch sooner, which only loses the saving.
func (s *Service) Hold(raftGroup uint64, batch []byte, release func()) (held bool) {
	followers := s.followers(raftGroup)
	records := batch[record.BatchOverhead:]

	s.mu.Lock()
	defer s.mu.Unlock()

	if len(followers) == 0 || s.stopped {
		return false
	}
	o := s.openObject()
	fits := o.memory.grow(int64(len(records)))
	if !fits {
		return false
	}

	o.batches = append(o.batches, gathered{raftGroup: raftGroup, records: records, followers: followers})
	o.releases = append(o.releases, release)
	o.bytes += int64(len(records))
	if s.isFull(o) {
		s.wakeUp()
	}
	return true
}

func (s *Service) isFull(o *object) bool { return o.bytes >= s.cfg.Limits.ObjectBytes }

// openObject returns the object that takes further records, and begins one if there is none. mu is held.
func (s *Service) openObject() *object {
	if len(s.queue) > 0 {
		o := s.queue[len(s.queue)-1]
		if o.closed.IsZero() && !s.isFull(o) {
			return o
		}
	}

	o := &object{id: s.lastID.Add(1), uploadErr: errLate}
	o.memory = lease{from: s.memory, ended: func() { clear(o.batches) }}
	o.opened = s.cfg.Clock.Now()
	o.memory.use()
	s.queue = append(s.queue, o)
	s.wakeUp()
	return o
}

// closeDue closes the objects that are old or full, and returns those that the caller must transfer.
func (s *Service) closeDue() (closed []*object) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.cfg.Clock.Now()
	for _, o := range s.queue {
		keepsGathering := !s.isFull(o) && now.Before(o.due(&s.cfg.Limits))
		if !o.closed.IsZero() || keepsGathering {
			continue
		}

		o.closed = now
		o.memory.use()
		closed = append(closed, o)
	}
	return closed
}

// nextDue returns when an object is to be closed or released next, or the zero time.
func (s *Service) nextDue() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.queue) == 0 {
		return time.Time{}
	}

	due := s.queue[0].due(&s.cfg.Limits)
	newest := s.queue[len(s.queue)-1]
	if newest.closed.IsZero() {
		due = earliest(due, newest.due(&s.cfg.Limits))
	}
	return due
}

// releaseDue releases the oldest objects as far as they are due, and all of them once the service has stopped.
func (s *Service) releaseDue() {
	for {
		o := s.concludeOldest()
		if o == nil {
			return
		}

		for _, release := range o.releases {
			release()
		}
		o.memory.end()
	}
}

// concludeOldest takes the oldest object from the queue if it is due, and acts on the result of its transfer.
func (s *Service) concludeOldest() *object {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.queue) == 0 {
		return nil
	}
	o := s.queue[0]
	now := s.cfg.Clock.Now()
	isDue := !o.closed.IsZero() && !now.Before(o.due(&s.cfg.Limits))
	if !isDue && !s.stopped {
		return nil
	}

	s.queue = slices.Delete(s.queue, 0, 1)
	if s.stopped || o.skipped {
		return o
	}

	s.health.observeUpload(o.uploadErr)
	for _, d := range o.deliveries {
		s.health.observeDownload(d.node, d.err)
		if d.err == nil {
			s.offers.add(d.node, o, d.section, now.Add(s.cfg.Limits.OfferTime))
		}
	}
	return o
}
