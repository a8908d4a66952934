package txn

import (
	"errors"
	"log/slog"
	"time"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// Topic is the internal topic that has the state of all transactional ids.
const Topic = metadata.TransactionTopic

// holdTime is how long a request waits for the producer's previous transaction to complete.
const holdTime = time.Second

// Settings are Kafka's broker configs for transactions.
type Settings struct {
	MaxTimeout     time.Duration // transaction.max.timeout.ms
	Expiration     time.Duration // transactional.id.expiration.ms
	ExpireInterval time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
}

// Config configures a Coordinator. Fields for which no default is named are required.
type Config struct {
	Clock  clock.Clock
	Logger *slog.Logger // default: none
	// Partitions returns how many partitions __transaction_state has, 0 while it does not exist.
	Partitions func() int32
	// Log returns this node's replica of a partition, false if it has none.
	Log func(partition int32) (coord.Log, bool)
	// End writes a transaction's marker to a partition. done is called once, on any goroutine, with nil once the
	// partition has the marker, or has been deleted. After an error, End is called again.
	End      func(p Partition, e partition.Ending, done func(error))
	Settings Settings // its fields have no defaults
	// IDsPerShard is the largest number of transactional ids of one partition of __transaction_state that are in memory;
	// default 100,000. Idle ids are evicted to make room.
	IDsPerShard int
	// IDBytes is the node's memory for the index of all ids; default 1 GiB. Beyond it, new ids get ErrNotAvailable. Loading
	// ignores it.
	IDBytes int64
	// OpenBytes is the node's memory for transactions; default 128 MiB. Idle ids, busy ids and markers each get half of it,
	// or up to all of it if some partitions have much more of them than others.
	OpenBytes int64
	// MaxMessageBytes returns the configured max.message.bytes of Topic; may be nil. The record of an ongoing
	// transaction stays within this limit, as in Kafka.
	MaxMessageBytes func() int
	// Recovering is metadata.Image.Recovering. It may be nil unless Settle is called.
	Recovering func(topic string, index int32) bool
}

// Coordinator coordinates the transactional ids whose partitions this node leads. It is safe for
// concurrent use.
//
// Its methods call their done function exactly once, from any goroutine and possibly before they
// return. done must not block.
type Coordinator struct {
	*coord.Runtime
	cfg      Config
	counters counters
	budgets  budgets

	readFailures budget.Rejections
}

// New returns a Coordinator. It works while Run runs, or a simulator calls Observe and Step.
func New(cfg Config) (*Coordinator, error) {
	if cfg.End == nil {
		return nil, errors.New("txn: End is required")
	}

	defaults.Set(&cfg.IDsPerShard, 100_000)
	defaults.Set(&cfg.IDBytes, 1<<30)
	defaults.Set(&cfg.OpenBytes, 128<<20)

	c := &Coordinator{cfg: cfg}
	c.budgets.setLimits(cfg.IDBytes, cfg.OpenBytes)

	var err error
	c.Runtime, err = coord.NewRuntime(coord.Config{
		Clock:      cfg.Clock,
		Logger:     cfg.Logger,
		Topic:      Topic,
		Partitions: cfg.Partitions,
		Log:        cfg.Log,
		New:        func(sh *coord.Shard) coord.State { return newShard(c, sh) },
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// ask passes a request to the shard of its transactional id. See coord.Ask.
func ask[T any](c *Coordinator, id string, done func(T, error), handle func(s *shard, done func(T, error))) {
	if c.recovering(id) {
		var none T
		done(none, ErrLoading)
		return
	}
	coord.Ask(c.Runtime, id, done, func(st coord.State, done func(T, error)) { handle(st.(*shard), done) })
}

// identity is a producer's id and epoch.
type identity struct {
	producer int64
	epoch    int16
}

// identify adapts done to take an identity. If there is an error, done gets -1 and -1.
func identify(done func(producer int64, epoch int16, err error)) func(identity, error) {
	return func(p identity, err error) {
		if err != nil {
			p = identity{-1, -1}
		}
		done(p.producer, p.epoch, err)
	}
}
