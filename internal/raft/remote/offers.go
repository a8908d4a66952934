package remote

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// link is a Raft group's way to one follower.
type link struct {
	raftGroup uint64
	node      int32
}

// offer is the records of a released batch that a follower has downloaded.
type offer struct {
	records []byte
	at      reference
	memory  *lease
	expires time.Time
}

// offers has the batches that appends may refer to. Each is used at most once.
type offers struct {
	mu sync.Mutex
	// pending has the offers in the order in which their batches were released, which is their order in the log.
	pending map[link][]offer
}

// add offers the batches of a section that a node has confirmed.
func (f *offers) add(node int32, o *object, s *section, expires time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()

	var from uint64
	for _, b := range s.batches {
		size := uint64(len(b.records))
		to := link{b.raftGroup, node}
		at := reference{object: o.id, from: from, size: size}
		o.memory.use()
		f.pending[to] = append(f.pending[to], offer{records: b.records, at: at, memory: &o.memory, expires: expires})
		from += size
	}
}

// take returns where the follower has exactly these records. It compares the bytes, because checksums collide. It
// withdraws the earlier offers too, whose batches the partition has rejected.
func (f *offers) take(to link, records []byte) (at reference, found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	pending := f.pending[to]
	i := slices.IndexFunc(pending, func(o offer) bool { return bytes.Equal(o.records, records) })
	if i < 0 {
		return reference{}, false
	}

	at = pending[i].at
	f.withdraw(to, i+1)
	return at, true
}

// expire withdraws the offers whose time is over, and returns when the next one expires, or the zero time.
func (f *offers) expire(now time.Time) (next time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for to, pending := range f.pending {
		valid := slices.IndexFunc(pending, func(o offer) bool { return now.Before(o.expires) })
		if valid < 0 {
			f.withdraw(to, len(pending))
			continue
		}

		next = earliest(next, pending[valid].expires)
		f.withdraw(to, valid)
	}
	return next
}

// withdraw removes the first count offers of a link. mu is held.
func (f *offers) withdraw(to link, count int) {
	pending := f.pending[to]
	for _, o := range pending[:count] {
		o.memory.end()
	}
	clear(pending[:count]) // The array must not keep the records in memory.

	if count == len(pending) {
		delete(f.pending, to)
	} else {
		f.pending[to] = pending[count:]
	}
}
