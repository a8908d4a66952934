package node

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
)

// openTransactions opens the coordinator of the transactional ids whose partitions of
// __transaction_state this node leads. Its settings are Kafka's broker configs as they are when the
// node starts.
func (c *Core) openTransactions() (err error) {
	ms := func(name string) time.Duration { return span(c.brokerInt(name), time.Millisecond) }
	c.transactions, err = txn.New(tuned(c.tune.Transactions, txn.Config{
		Clock: c.env.Clock, Logger: c.log, Partitions: c.partitionsOf(txn.Topic), Log: c.logOf(txn.Topic),
		End:             func(p txn.Partition, e partition.Ending, done func(error)) { c.broker.EndTransaction(p, e, done) },
		MaxMessageBytes: func() int { return c.configs.messageBytes(txn.Topic) },
		IDBytes:         c.cfg.Limits.TransactionalIDMemory,
		OpenBytes:       c.cfg.Limits.TransactionMemory,
		Recovering:      c.recovering(),
		Settings: txn.Settings{
			MaxTimeout: ms("transaction.max.timeout.ms"), Expiration: ms("transactional.id.expiration.ms"),
			ExpireInterval: ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
		},
	}))
	if err != nil {
		return err
	}

	c.transactions.ReportWaitsTo(c.env.Waits.Queue(waits.Coordinators))
	return nil
}

// joinTransaction asks the transaction coordinator to add a partition of this node to a transaction. done receives
// the transaction number, a counter that distinguishes the transactions of one producer.
func (c *Core) joinTransaction(req partition.JoinRequest, done func(number int64, err error)) {
	c.broker.JoinTransaction(req, done)
}

const (
	// hangingInterval is how often a node looks for transactions that hang.
	hangingInterval = time.Minute
	// hangingGrace is how much longer than transaction.max.timeout.ms a transaction must be open
	// before it is checked.
	hangingGrace = 5 * time.Minute
)

// openTransaction is a transaction in a partition.
type openTransaction struct {
	raftGroup       uint64
	producer, start int64
}

// endHanging periodically aborts hanging transactions in the partitions that this node leads, until the core closes.
// A transaction hangs if it is open in a partition but no coordinator would ever end it. A transaction's age counts
// from when this node saw it first.
func (c *Core) endHanging() {
	since := map[openTransaction]time.Time{}
	for clock.Sleep(c.ctx, c.env.Clock, hangingInterval) == nil {
		now := c.env.Clock.Now()
		seen := map[openTransaction]time.Time{}
		for _, p := range c.partitions.Partitions() {
			if p.Leading() == 0 || p.LastStable() == p.HighWatermark() || p.Mirror().Position().Active {
				continue
			}
			for _, x := range p.OpenTransactions() {
				key := openTransaction{p.Group(), x.ID, x.TransactionStart}
				first, known := since[key]
				if !known {
					first = now
				}
				seen[key] = first
				if now.Sub(first) < span(c.brokerInt("transaction.max.timeout.ms"), time.Millisecond)+hangingGrace {
					continue
				}
				ended, err := c.broker.EndHanging(c.ctx, p.Group(), x)
				switch {
				case err != nil:
					c.log.Warn("can't check a long-running transaction, because not all coordinators are reachable",
						"topic", p.Topic(), "partition", p.Index(), "producer", x.ID, "start", x.TransactionStart, "error", err)
				case ended:
					c.log.Warn("aborted a transaction that no coordinator knows", "topic", p.Topic(), "partition", p.Index(),
						"producer", x.ID, "start", x.TransactionStart)
				}
			}
		}
		since = seen
	}
}
