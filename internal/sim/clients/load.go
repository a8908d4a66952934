package clients

import (
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

const ms = time.Millisecond

// Load is the clients of a cluster: those that a run begins with, and those that faults and checks
// start later.
type Load struct {
	*checks.Model
	Workload   Workload
	producers  []*producer
	Created    []bool    // which permanent topics have been created
	Ending     bool      // producers make no more new batches
	Operations int       // requests that clients have made
	ExpiredAt  time.Time // when the session of a member of a group has last ended
	txns       txnLoad
	quotaAdmin *quotaAdmin // nil if there are no quotas
}

// Workload describes the clients and their activity.
type Workload struct {
	Topics      []int    // the partition count of each permanent topic
	Compacted   []string // cleanup.policy of each, "" for delete
	Replication int16
	Tiered      map[string][]string // further configs of topics, by name
	MaxLag      time.Duration       // max.compaction.lag.ms, 0: none
	Chaos       time.Duration       // how long faults happen
	Patience    time.Duration       // how long clients wait for an answer

	Producers  int
	Consumers  int     // consumers per partition
	Idempotent float64 // the fraction of producers that are idempotent
	ValueBytes int
	Pace       time.Duration // the longest that a client pauses
	Busy       bool          // producers are faster than the disks
	Deletes    bool          // records are deleted
	Admin      bool          // topics are created, deleted and configured

	Groups    int // the number of consumer groups
	Members   int // members per group
	Protocols string
	Static    bool          // some members by the classic protocol are static (KIP-345)
	Closed    time.Duration // the maximum age of the metadata used to enforce ACLs; 0 disables ACLs
	Keepers   int           // groups without members whose offsets clients commit and delete

	Transactional      int           // producers with transactional ids
	TransactionalParts int32         // the partition count of checks.TransactionTopic
	TransactionTimeout time.Duration // transaction.timeout.ms
}

// NewLoad returns the clients of a cluster. StartClients starts them.
func NewLoad(m *checks.Model, set Workload) *Load {
	return &Load{Model: m, Workload: set, Created: make([]bool, len(set.Topics))}
}
