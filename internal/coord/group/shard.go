package group

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
)

// shard has the groups of one partition of __consumer_offsets. Its methods are called with the lock of its coord.Shard
// held.
type shard struct {
	*coord.Shard
	coordinator *Coordinator
	log         *slog.Logger
	loading     *loading // nil once loaded

	groups  map[string]*group
	dormant dormantGroups
	// transactions has the offsets that producers commit in their open transactions, by producer
	// id.
	transactions map[int64]*transaction

	// unloaded says that the partition was unloaded. Callbacks of this shard may still be called, and must
	// do nothing but answer requests.
	unloaded     bool
	identified   bool        // identifyTopics has ended, so an offset without a topic id belongs to no topic
	countedBytes int         // the shard's part of Coordinator.usedBytes
	retention    coord.Timer // calls expire at intervals of Settings.expirePause
}

// loading is the state that a shard needs only while it is loading.
type loading struct {
	records int
	unknown int                  // records of kinds that this version does not know
	dropped map[uuid.UUID]string // topics deleted since the load began, with their names
}

func newShard(c *Coordinator, sh *coord.Shard) *shard {
	s := &shard{
		Shard:        sh,
		coordinator:  c,
		log:          sh.Logger(),
		loading:      &loading{},
		groups:       map[string]*group{},
		dormant:      dormantGroups{},
		transactions: map[int64]*transaction{},
	}
	s.retention = coord.NewTimer(func(now time.Duration) {
		s.expire()
		s.SetTimer(&s.retention, now+c.cfg.Settings.expirePause(s.identified))
	})
	return s
}

// Unloaded implements coord.State.
func (s *shard) Unloaded() {
	s.unloaded = true
	for _, g := range s.sorted() {
		s.failWaiting(g)
	}
	for _, g := range s.groups {
		s.setIdleBytes(g, 0)
	}

	s.log.Debug("groups unloaded", "term", s.Term(), "groups", len(s.groups))
	s.groups = map[string]*group{}
	s.transactions = map[int64]*transaction{}
	s.dormant = dormantGroups{}
	s.addMemory(-s.countedBytes)
}

// sorted returns the groups in order of their ids. No side effect may depend on map iteration order, because
// simulations must be deterministic.
func (s *shard) sorted() []*group {
	out := make([]*group, 0, len(s.groups))
	for _, g := range s.groups {
		out = append(out, g)
	}
	slices.SortFunc(out, func(a, b *group) int { return cmp.Compare(a.id, b.id) })
	return out
}

// find returns a group that exists and is not being deleted.
func (s *shard) find(id string) (*group, error) {
	g := s.groups[id]
	switch {
	case g == nil:
		return nil, NotFound(id)
	case g.deleting:
		return nil, ErrNotAvailable
	}
	return g, nil
}

// findOrCreate is find, but creates the group if it does not exist.
func (s *shard) findOrCreate(id string) (*group, error) {
	g, err := s.find(id)
	if !errors.Is(err, ErrGroupNotFound) {
		return g, err
	}

	// A dormant group that returns is not new. It is exempt from the group limit, and may use the reserve.
	if _, isDormant := s.dormant[id]; isDormant && s.coordinator.headroom().reserve() >= groupBytes {
		g = s.create(id)
		g.returned = true
		s.creditEarlierUse(g)
		return g, nil
	}

	if len(s.groups) >= s.coordinator.cfg.Limits.GroupsPerShard {
		shouldLog := s.coordinator.countRejections.Add(s.coordinator.Now())
		if shouldLog {
			s.log.Warn("can't create a group: the coordinator's partition has reached its group limit",
				"group", id, "groups", len(s.groups))
		}
		return nil, ErrNotAvailable
	}
	if s.coordinator.headroom().free() < groupBytes {
		return nil, s.noMemory(id, "no memory for another group")
	}
	return s.create(id), nil
}

// create adds an empty classic group, without checking any limit.
func (s *shard) create(id string) *group {
	g := &group{id: id, created: s.coordinator.WallTime()}
	g.classic = s.newClassicGroup(g, g.created)
	s.groups[id] = g
	return g
}

// failWaiting answers all waiting requests of a group, because the partition is being unloaded.
func (s *shard) failWaiting(g *group) {
	c := g.classic
	for _, m := range c.order {
		s.failJoin(c, m, ErrNotCoordinator)
		s.failSync(m, ErrNotCoordinator)
	}

	for _, f := range c.onJoinsWritten {
		f(ErrNotCoordinator)
	}
	c.onJoinsWritten = nil

	g.kind().unloaded(s)

	for _, w := range g.writes {
		g.onWritten = append(g.onWritten, w.waiting...)
		w.waiting = nil
	}
	s.writeEnded(g)
}
