package txn

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
)

// shard has the transactional ids of one partition. Its methods are called with the lock of its
// coord.Shard held.
type shard struct {
	*coord.Shard
	coordinator *Coordinator
	log         *slog.Logger
	unloaded    bool

	index  index
	logEnd int64 // the offset after the last record that the index knows of
	sample sample
	cache
	open    map[digest]*openTransaction
	backlog backlog
	memory  accounts

	expiry   coord.Timer
	expiring bool // the scan of expire is under way
	settling bool // the scan of Settle is under way
}

func newShard(c *Coordinator, sh *coord.Shard) *shard {
	s := &shard{Shard: sh, coordinator: c, log: sh.Logger(), open: map[digest]*openTransaction{}}
	s.ids = map[digest]*transaction{}
	s.reading = map[digest][]func(*transaction, error){}
	s.memory = c.budgets.accounts(c.cfg.Partitions())
	s.sample = newSample(s.memory.stored.share / entryBytes)
	s.expiry = coord.NewTimer(func(now time.Duration) {
		s.expire()
		s.SetTimer(&s.expiry, now+c.cfg.Settings.ExpireInterval)
	})
	return s
}

// Replay implements coord.State. It puts no id into memory.
func (s *shard) Replay(offset int64, key, value []byte) error {
	id, err := parseKey(key)
	if err != nil {
		return err
	}
	d := digestOf(id)
	if value == nil {
		s.deleted(d, offset)
		return nil
	}

	m, err := parseMetadata(value)
	if err != nil {
		return err
	}
	s.stored(id, d, offset, m.updated)
	s.track(d, &m)
	return nil
}

// Loaded implements coord.State. It continues the work that the previous coordinator has begun.
func (s *shard) Loaded(end int64) {
	s.logEnd = end
	s.evictedEnd = end
	for _, d := range slices.SortedFunc(maps.Keys(s.open), compareDigests) { // in order, so that simulations repeat exactly
		if o := s.open[d]; o.ending {
			s.process(o)
		} else {
			s.setTimeout(o)
		}
	}

	s.SetTimer(&s.expiry, s.coordinator.NextTick(s.coordinator.cfg.Settings.ExpireInterval))
	s.log.Info("transactional ids loaded", "term", s.Term(), "ids", s.index.len, "end", end)
}

// Unloaded implements coord.State.
func (s *shard) Unloaded() {
	s.unloaded = true
	for _, d := range slices.SortedFunc(maps.Keys(s.ids), compareDigests) {
		for _, r := range s.ids[d].queue {
			s.Reply(func() { r.fail(ErrNotCoordinator) })
		}
	}

	// Callbacks that are still to come refer to the shard, and must not keep its memory.
	s.index = index{}
	s.ids = nil
	s.idle.Init()
	s.open = nil
	s.memory.close()
}

// stored adds a committed record of an id to the index. updated is the record's txnMetadata.updated.
func (s *shard) stored(id string, d digest, offset, updated int64) {
	s.logEnd = offset + 1
	added := s.index.put(d, offset, updated)
	if added {
		s.memory.stored.add(entryBytes)
		s.sample.add(d, id)
	}
}

// written notes that the log has the current metadata of an id in memory.
func (s *shard) written(t *transaction, offset, updated int64) {
	t.unsaved = false
	s.stored(t.id, t.digest, offset, updated)
}

// deleted removes an id from the index after its tombstone is committed.
func (s *shard) deleted(d digest, offset int64) {
	s.logEnd = offset + 1
	s.untrack(d)
	removed := s.index.remove(d)
	if removed {
		s.memory.stored.add(-entryBytes)
		s.sample.remove(d)
	}
}

// later calls f after the present call into the shard has returned, before the lock is released.
func (s *shard) later(f func()) { s.Callback(f)() }
