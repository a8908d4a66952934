package txn

import (
	"fmt"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/coord"
)

// These constants estimate memory in bytes. They do not include the names of ids and topics.
const (
	idBytes        = 512 // an id in memory
	partitionBytes = 48  // a partition in the transaction of such an id
	openBytes      = 192 // an openTransaction
	markerBytes    = 256 // a marker that is not written yet
)

func (t *transaction) size() int64 {
	return int64(idBytes + len(t.id) + len(t.partitions)*partitionBytes)
}

// pool is a node's memory for one purpose. Each partition of Topic has an equal share of the limit, no matter which node
// leads it. So a partition has as much room after a failover as before, and a node that leads all of them has room for all.
// A partition may exceed its share while the whole node uses no more than the floor.
type pool struct {
	limit, floor int64 // in bytes
	used         atomic.Int64
	rejections   budget.Rejections
}

// account is a shard's part of a pool.
type account struct {
	pool        *pool
	share, used int64
}

func (a *account) add(bytes int64) {
	a.used += bytes
	a.pool.used.Add(bytes)
}

func (a *account) isFull() bool { return a.used > a.share && a.pool.used.Load() > a.pool.floor }

// fill returns how full the account is, scaled so that the pool's limit means full.
func (a *account) fill() int64 {
	ofShare := float64(a.used) / float64(max(a.share, 1))
	ofFloor := float64(a.pool.used.Load()) / float64(max(a.pool.floor, 1))
	return int64(min(ofShare, ofFloor) * float64(a.pool.limit))
}

// budgets bound the coordinator's memory. Unused ids and abandoned transactions can fill only the pool stored.
type budgets struct {
	stored  pool // the index and the open transactions; when it is full, new ids are rejected
	idle    pool // idle ids in memory; when it is full, they are evicted
	busy    pool // busy ids; when it is full, requests for other ids are told to retry
	markers pool // when it is full, wide transactions wait before their markers are sent

	countRejections budget.Rejections // because of Config.IDsPerShard
}

// setLimits divides Config.IDBytes and Config.OpenBytes.
func (b *budgets) setLimits(ids, open int64) {
	b.stored.limit = ids
	b.stored.floor = ids / 16

	for _, p := range []*pool{&b.idle, &b.busy, &b.markers} {
		p.limit = open / 2
		p.floor = open / 2
	}
}

// accounts are a shard's parts of the budgets.
type accounts struct{ stored, idle, busy, markers account }

func (b *budgets) accounts(partitions int32) accounts {
	of := func(p *pool) account { return account{pool: p, share: p.limit / int64(max(partitions, 1))} }
	return accounts{stored: of(&b.stored), idle: of(&b.idle), busy: of(&b.busy), markers: of(&b.markers)}
}

// close returns all memory to the pools.
func (as *accounts) close() {
	for _, a := range []*account{&as.stored, &as.idle, &as.busy, &as.markers} {
		a.add(-a.used)
	}
}

var (
	errNoMemory = fmt.Errorf("%w: the memory for transactional ids is full; see chronik cluster status", ErrNotAvailable)
	errBusy     = fmt.Errorf("%w: too many transactional ids wait for writes; try again", ErrNotAvailable)
)

// admitNew returns an error if there is no room for another transactional id.
func (s *shard) admitNew(id string) error {
	c := s.coordinator
	if !s.memory.stored.isFull() {
		return s.admitBusy(id)
	}

	due := c.budgets.stored.rejections.Add(c.Now())
	if due {
		s.log.Warn("no memory for another transactional id", "id", id, "bytes", s.memory.stored.fill(), "limit", c.budgets.stored.limit)
	}
	return errNoMemory
}

// admitBusy returns an error if a request may not bring another id into memory now. Busy ids become idle without any
// help from clients, so a retry succeeds.
func (s *shard) admitBusy(id string) error {
	c := s.coordinator
	var rejections *budget.Rejections
	switch {
	case s.busyIDs() >= c.cfg.IDsPerShard:
		rejections = &c.budgets.countRejections
	case s.memory.busy.isFull():
		rejections = &c.budgets.busy.rejections
	default:
		return nil
	}

	due := rejections.Add(c.Now())
	if due {
		s.log.Warn("too many transactional ids wait for writes; clients are told to try again", "id", id, "ids", s.busyIDs())
	}
	return errBusy
}

func (s *shard) busyIDs() int { return len(s.ids) - s.idle.Len() }

// IDUsage describes the budget Config.IDBytes, as if all partitions were as full as the fullest one that this node leads.
func (c *Coordinator) IDUsage() budget.Usage {
	u := budget.Usage{Limit: c.budgets.stored.limit, Used: c.fullest(func(s *shard) int64 { return s.memory.stored.fill() })}
	u.Largest = func() budget.Holder { return c.mainHolder(u.Used) }
	return c.budgets.stored.rejections.Describe(u, c.Now())
}

// OpenUsage describes the memory for busy ids or that for markers, whichever is fuller.
func (c *Coordinator) OpenUsage() budget.Usage {
	u := budget.Usage{Limit: c.budgets.busy.limit, Largest: c.largestBusyHolder}
	u.Used = c.fullest(func(s *shard) int64 { return max(s.memory.busy.fill(), s.memory.markers.fill()) })
	return c.budgets.busy.rejections.Describe(u, c.Now())
}

// CountUsage describes the budget Config.IDsPerShard in the shard with the most busy ids.
func (c *Coordinator) CountUsage() budget.Usage {
	u := budget.Usage{Limit: int64(c.cfg.IDsPerShard), Largest: c.largestBusyHolder}
	u.Used = c.fullest(func(s *shard) int64 { return int64(s.busyIDs()) })
	return c.budgets.countRejections.Describe(u, c.Now())
}

func (c *Coordinator) fullest(used func(*shard) int64) (most int64) {
	c.Each(func(st coord.State) { most = max(most, used(st.(*shard))) })
	return most
}
