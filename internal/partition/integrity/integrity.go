// Package integrity tracks which of a partition's records are corrupt on this node, keeps them from
// being served, and repairs them from other replicas.
//
// Corruption is detected in three ways: by a read, by the scrubber that periodically reads all
// segments (Scrub), or by comparing checksums between replicas (ConsistencyChecker). The log flags
// the affected segments, Health tracks the flags, and Repairer rebuilds those segments.
//
// The Raft log is out of scope: votes, terms and entries are in the write-ahead log, and corruption
// there fences the replica. A replica with corrupt records continues to vote, append and apply. It
// serves nothing from a corrupt block, and does not lead as long as another replica can, even after
// a restart.
//
// The package uses these terms:
//   - A replica with corrupt records is ineligible: it should not lead. A fenced replica takes no part in its Raft
//     group at all.
//   - A replica has diverged if its records are intact, but differ from those of the other replicas.
//   - A point is a replica's running checksum of the applied batches at one raft index. Its origin is the offset from
//     which the checksum was counted.
//   - A generation is a directory with one complete set of a replica's segments. A full copy from the leader replaces
//     the generation in use.
//   - A chunk is one message with records from another replica, and a session is the number that pairs chunks with
//     their requests (package catchup).
//   - A replica's horizon is the offset below which it may have removed tombstones too early, while another replica
//     still had the deleted records. It is 0 unless release 0.2.0 has compacted the partition, or an upgrade has found
//     an older release's record of compaction lost: see horizon.go.
package integrity

import (
	"hash/crc32"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Partition is this package's interface to the partition whose records it looks after.
type Partition interface {
	// Leading returns the term in which this replica leads and serves, 0 if it does not.
	Leading() uint64
	// LogStart and HighWatermark bound the offsets that clients may read from this replica's files.
	LogStart() int64
	HighWatermark() int64
	// SavedIndex returns the lowest raft index from which a restart can begin.
	SavedIndex() uint64
	// SaveDurably asks for a checkpoint that raises SavedIndex to the applied index.
	SaveDurably()
	// Copying says that records are fetched from another replica, or wait to be installed.
	Copying() bool
	// CompactionPaused says that a reader needs the tombstones of the records that it has read.
	CompactionPaused() bool
	// Fenced says that the replica has met an error after which it must not change its files.
	Fenced() bool
	// Raft returns the partition's replica in its Raft group, nil before that is registered.
	Raft() Replica
	// Applied calls f with the applied state, which does not change until f returns. Changes that f
	// makes to Sum and Origin are kept.
	Applied(f func(at *Point))
	// MarkDirty asks for a flush, and a checkpoint after it.
	MarkDirty()
	// WakeAll wakes the waiting fetches, so that they check the partition again.
	WakeAll()
	// StorageFailed reports a failure of the disk after which the node must stop, and returns err
	// wrapped with the operation.
	StorageFailed(op string, err error) error
	// Schedule has the manager run a step once d has passed.
	Schedule(s Step, d time.Duration)
}

// Replica is a member of the partition's Raft group.
type Replica interface {
	Status() multiraft.Status
	Peers() []multiraft.Peer
	// ID returns this replica's id.
	ID() uint64
	// MemberIDs returns the replicas in Raft's own configuration. Peers follows the metadata.
	MemberIDs() []uint64
	// SetIneligible sets whether the replica is ineligible to lead.
	SetIneligible(ineligible bool)
	// StepDown ends this replica's leadership, if it leads and an intact one could.
	StepDown()
}

// Step names a piece of background work, which the partition's manager runs.
type Step uint8

const (
	// Repair is Repairer.Step.
	Repair Step = iota
	// Prove is ConsistencyChecker.Step.
	Prove
	// Flush writes a checkpoint with the current manifest to the write-ahead log.
	Flush
)

// Node holds the resources that the partitions of a node share.
type Node struct {
	Clock clock.Clock
	// ChunkBytes is how much is read, or fetched from another replica, at a time.
	ChunkBytes int
	// SourceTimeout is how long a repair waits for one replica before it asks the next.
	SourceTimeout time.Duration
	// Sessions numbers the fetches of this node, catch-ups included.
	Sessions *atomic.Uint64

	// Found counts the segments that were flagged, Repaired those that were written again, and
	// Fetched the bytes that other replicas sent for that.
	Found, Repaired, Fetched atomic.Int64
	// Compared counts comparisons of checksums between replicas, and Unequal those that differed.
	Compared, Unequal atomic.Int64
}

// Config holds the dependencies that the parts of this package share for one partition.
type Config struct {
	Node      *Node
	Partition Partition
	Store     *store.Store
	Logger    *slog.Logger
	Topic     string
	Index     int32
}
