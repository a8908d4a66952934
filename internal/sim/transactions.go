package sim

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// transactional is the part of a run's settings that is about transactions.
type transactional struct {
	transactional int // producers with transactional ids
	txnParts      int32
	txnTimeout    time.Duration
	txnStates     int           // partitions of __transaction_state
	txnExpiration time.Duration // transactional.id.expiration.ms
	txnMemory     int64         // txn.Config.OpenBytes; the small values evict every idle id, or all but one or two
}

// drawTransactional draws from random numbers of its own, so that the other settings of a seed do
// not depend on it.
func drawTransactional(r *rand.Rand, power bool) transactional {
	t := transactional{
		transactional: engine.Pick(r, 0, 0, 1, 2, 3), txnParts: 1 + r.Int32N(4), txnTimeout: engine.Pick[time.Duration](r, 1, 3) * time.Second,
		txnStates: 1 + r.IntN(2), txnExpiration: engine.Pick(r, time.Second, 7*24*time.Hour, 7*24*time.Hour),
	}
	if power {
		t.transactional = engine.Pick(r, 0, 0, 1)
	}
	t.txnMemory = engine.Pick[int64](r, 1000, 1000, 2400, 1<<20)
	return t
}

// configureTransactions adds Kafka's broker configs about transactions.
func (s *settings) configureTransactions(kafka map[string]string) {
	kafka["transaction.state.log.num.partitions"] = strconv.Itoa(s.txnStates)
	kafka["transaction.state.log.replication.factor"] = strconv.Itoa(int(s.replication))
}

func (s *settings) tuneTransactions(c *txn.Config) {
	c.Settings.Expiration, c.Settings.ExpireInterval = s.txnExpiration, min(s.txnExpiration/3, time.Hour)
	c.OpenBytes = cmp.Or(s.txnMemory, c.OpenBytes)
}
