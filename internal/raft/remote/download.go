package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// announcement asks a follower to download its section of an object. A response without an error confirms that it has
// the records.
type announcement struct {
	Leader int32  `json:"leader"`
	Object uint64 `json:"object"`
	Key    []byte `json:"key"`
	// From and Size are the section's position in the object, in bytes.
	From int64 `json:"from"`
	Size int64 `json:"size"`
	// Probe says that no append will refer to the records.
	Probe bool `json:"probe,omitempty"`
}

var errNoMemory = errors.New("the memory for downloads is used up")

// Register makes the node answer announcements. With a nil service, the answer says what the node lacks.
func (s *Service) Register(m *rpc.Mux) {
	if s != nil {
		s.announce.Register(m)
		return
	}

	m.Handle(rpc.MethodAnnounce, func(context.Context, int32, []byte) ([]byte, error) {
		return nil, errors.New("it was started without --remote-replication-url")
	})
}

// download answers an announcement.
func (s *Service) download(ctx context.Context, a announcement) (struct{}, error) {
	if a.From < 0 || a.Size < sealBytes {
		return struct{}{}, fmt.Errorf("there is no section of %d bytes at %d", a.Size, a.From)
	}

	fits := s.reserveDownload(a.Size)
	if !fits {
		return struct{}{}, errNoMemory
	}
	defer s.downloads.memory.Release(a.Size)

	records, err := s.fetch(ctx, a)
	if err != nil {
		s.Counters.Failures.Add(1)
		return struct{}{}, err
	}

	if !a.Probe {
		s.downloads.add(objectID{a.Leader, a.Object}, records, s.cfg.Clock.Now().Add(s.cfg.Limits.KeepTime))
		s.wakeUp()
	}
	return struct{}{}, nil
}

// reserveDownload takes the memory for a section, if there is any. It first drops sections whose objects were released
// long ago. They are left over because a leader has proposed some of their batches early, or has rejected them.
func (s *Service) reserveDownload(bytes int64) bool {
	fits := s.downloads.memory.TryAcquire(bytes)
	if fits {
		return true
	}

	limits := &s.cfg.Limits
	s.downloads.expire(s.cfg.Clock.Now().Add(limits.KeepTime - limits.TransferTime))
	return s.downloads.memory.TryAcquire(bytes)
}

// fetch returns the records of a section.
func (s *Service) fetch(ctx context.Context, a announcement) ([]byte, error) {
	ctx, cancel := clock.WithTimeout(ctx, s.cfg.Clock, s.cfg.Limits.TransferTime)
	defer cancel()

	s.Counters.Downloads.Add(1)
	sealed, err := s.cfg.Store.Get(ctx, objectName(a.Leader, a.Object), a.From, a.Size)
	if err != nil {
		return nil, lateOr(ctx, err)
	}
	s.Counters.Traffic.Add(int64(len(sealed)))

	records, err := unseal(sealed, a.Key)
	if err != nil {
		return nil, fmt.Errorf("the bucket has returned other bytes than were uploaded: %w", err)
	}
	return records, nil
}

type objectID struct {
	leader int32
	id     uint64
}

// downloads has the sections that appends may refer to.
type downloads struct {
	memory *semaphore.Semaphore

	mu       sync.Mutex
	sections map[objectID]*downloaded
}

type downloaded struct {
	records []byte
	unused  int // the number of bytes that no append has referred to yet
	expires time.Time
}

func (d *downloads) init(memory int64) {
	d.memory = semaphore.New(memory)
	d.sections = map[objectID]*downloaded{}
}

// add keeps a section until it is used up or expires. It replaces one with the same id.
func (d *downloads) add(id objectID, records []byte, expires time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.drop(id)
	d.memory.Add(int64(len(records)))
	d.sections[id] = &downloaded{records: records, unused: len(records), expires: expires}
}

// take returns the records that a leader's reference names, or false if they are not here.
func (d *downloads) take(leader int32, r reference) ([]byte, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	id := objectID{leader, r.object}
	section := d.sections[id]
	if section == nil {
		return nil, false
	}
	size := uint64(len(section.records))
	if r.from > size || r.size > size-r.from {
		return nil, false
	}

	section.unused -= int(r.size)
	if section.unused <= 0 {
		d.drop(id)
	}
	return section.records[r.from : r.from+r.size], true
}

// expire drops the sections whose time is over, and returns when the next one expires, or the zero time.
func (d *downloads) expire(now time.Time) (next time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for id, section := range d.sections {
		if now.Before(section.expires) {
			next = earliest(next, section.expires)
		} else {
			d.drop(id)
		}
	}
	return next
}

// drop frees a section, if it is here. mu is held.
func (d *downloads) drop(id objectID) {
	if section := d.sections[id]; section != nil {
		d.memory.Release(int64(len(section.records)))
		delete(d.sections, id)
	}
}
