package txn

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

// These estimate the memory, without names, of a transactional id, and of a partition in a transaction with its marker.
const (
	idBytes        = 512
	partitionBytes = 128
)

var errNoMemory = fmt.Errorf("%w: the node's memory for transactions is full; chronik cluster status names the largest holder", ErrNotAvailable)

// pool is a memory budget with its rejections.
type pool struct {
	budget.Fair
	rejections budget.Rejections
}

// budgets bound the coordinator's memory. Transactions have a pool of their own, so that no number of leftover ids
// affects a producer that has its id. Established applications need new ids too, as Flink does for each checkpoint. So
// both pools reject the largest holders first.
type budgets struct {
	ids, open       pool
	countRejections budget.Rejections // because of Config.IDsPerShard
}

// setLimits sets the limits in bytes. The reserve for ids outlasts the failover of one of three full nodes.
func (b *budgets) setLimits(ids, open int64) {
	b.ids.Limit = ids
	b.ids.Reserve = config.TransactionalIDBudget.Reserve(ids)
	b.open.Limit = open
	b.open.Reserve = config.OpenTransactionBudget.Reserve(open)
}

func accountOf(id string) budget.Account { return budget.AccountOf(budget.Pattern(id)) }

func idSize(id string) int64 { return int64(idBytes + len(id)) }

func partitionsSize(partitions []Partition) (bytes int64) {
	for i := range partitions {
		bytes += int64(partitionBytes + len(partitions[i].Topic))
	}
	return bytes
}

// admitID returns an error if a transactional id is new, and there is no room for it.
func (s *shard) admitID(id string) error {
	c := s.coordinator
	if s.ids[id] != nil {
		return nil
	}

	if !s.mayCount(accountOf(id)) {
		due := c.budgets.countRejections.Add(c.Now())
		if due {
			s.log.Warn("can't create a transactional id: the coordinator's partition has reached its limit", "id", id, "ids", len(s.ids))
		}
		return ErrNotAvailable
	}
	return s.admit(&c.budgets.ids, id, idSize(id), "no memory for another transactional id")
}

// mayCount reports whether Config.IDsPerShard allows a holder another id. The rule is that of budget.Fair, whose
// counters are too large to keep for each shard.
func (s *shard) mayCount(holder budget.Account) bool {
	limit := s.coordinator.cfg.IDsPerShard
	reserve := limit / 4
	excess := len(s.ids) - limit
	return excess < 0 || s.held[holder] < reserve-excess
}

// admit returns an error, and logs message, if a transactional id may not take more bytes of a pool.
func (s *shard) admit(p *pool, id string, more int64, message string) error {
	if p.Admits(accountOf(id), more) {
		return nil
	}

	due := p.rejections.Add(s.coordinator.Now())
	if due {
		s.log.Warn(message, "id", id, "bytes", p.Used(), "limit", p.Limit)
	}
	return errNoMemory
}

// chargePartitions sets the partitions for which a transaction is charged.
func (s *shard) chargePartitions(t *transaction, partitions []Partition) {
	bytes := partitionsSize(partitions)
	s.coordinator.budgets.open.Add(t.account, bytes-t.openBytes)
	t.openBytes = bytes
}

// remove drops a transactional id from memory, if it is known.
func (s *shard) remove(id string) {
	t := s.ids[id]
	if t == nil {
		return
	}

	s.chargePartitions(t, nil)
	s.coordinator.budgets.ids.Add(t.account, -idSize(id))
	delete(s.ids, id)

	s.held[t.account]--
	if s.held[t.account] == 0 {
		delete(s.held, t.account)
	}
}

// IDUsage describes the memory budget for transactional ids.
func (c *Coordinator) IDUsage() budget.Usage {
	return c.usage(&c.budgets.ids, func(t *transaction) int64 { return idSize(t.id) })
}

// OpenUsage describes the memory budget for the partitions of open transactions.
func (c *Coordinator) OpenUsage() budget.Usage {
	return c.usage(&c.budgets.open, func(t *transaction) int64 { return t.openBytes })
}

// CountUsage describes the budget Config.IDsPerShard in the fullest shard. Its holders are those of all shards.
func (c *Coordinator) CountUsage() budget.Usage {
	u := budget.Usage{Limit: int64(c.cfg.IDsPerShard), Largest: c.largestHolder(func(*transaction) int64 { return 1 })}
	c.Each(func(st coord.State) { u.Used = max(u.Used, int64(len(st.(*shard).ids))) })
	return c.budgets.countRejections.Describe(u, c.Now())
}

func (c *Coordinator) usage(p *pool, size func(*transaction) int64) budget.Usage {
	return p.rejections.Describe(budget.Usage{Used: p.Used(), Limit: p.Limit, Largest: c.largestHolder(size)}, c.Now())
}

func (c *Coordinator) largestHolder(size func(*transaction) int64) func() budget.Holder {
	return func() budget.Holder {
		var holders budget.Holders
		c.Each(func(st coord.State) {
			for id, t := range st.(*shard).ids {
				if n := size(t); n > 0 {
					holders.Add(id, n)
				}
			}
		})
		return holders.Largest()
	}
}
