package partition

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Limits bound the memory and the background work of a node's partitions. Zero means the default.
type Limits struct {
	// WindowBytes, PartitionBytes and NodeBytes are the largest window of a backlog, its cap, and the budget of all
	// backlogs (package backlog). Defaults 16 MiB, 128 MiB and 512 MiB.
	WindowBytes, PartitionBytes, NodeBytes int64
	// ProducerBytes bounds the memory for the state of idempotent producers, of all partitions
	// together. Beyond it Produce answers ErrTooManyProducers to new producers. Default 128 MiB.
	ProducerBytes int64
	// ScheduleBytes and ScheduleJobs limit the delivery schedules of share groups (share.Budget).
	// Defaults 256 MiB and share.ScheduleJobs.
	ScheduleBytes, ScheduleJobs int64
	// RetryBytes limits the retries of the share groups in all partitions that the node leads. Default 128 MiB.
	RetryBytes int64
	// ActiveProducers is how many idempotent producers a partition keeps in a map, for quick
	// access. The others are in an archive. As long as the map holds more than QuietProducers,
	// those that have sent nothing for a MaintenanceInterval go to the archive too. Defaults 8,192
	// and 512.
	ActiveProducers, QuietProducers int
	// BufferBytes bounds the memory for records that are in no segment's file yet. A partition keeps small appends there
	// until it has PieceBytes, which is also how much it appends between two writebacks. Defaults 192 MiB and 256 KiB.
	BufferBytes, PieceBytes int64
	// FlushInterval is how long applied records stay unflushed in the segments at least; they are durable in the
	// write-ahead log. FlushBytes is how many bytes of one partition may stay unflushed. Defaults 5 s and 64 MiB.
	FlushInterval time.Duration
	FlushBytes    int64
	// DeferredBytes is how many bytes of all partitions may be unflushed while flushes are deferred (flushpace.go). A
	// restart after a crash applies them again. Default 128 MiB.
	DeferredBytes int64
	// MaintenanceInterval is how often partitions are maintained, which includes retention. Default
	// 1 min.
	MaintenanceInterval time.Duration
	// RetentionInterval is the shortest time between two retention checks of a leader. The checks are part of the
	// maintenance. With the default, 0, every maintenance includes one.
	RetentionInterval time.Duration
	// TrimDelay is how long deleted records stay in a segment with live ones, from the maintenance that finds them. The
	// write-ahead log then needs six more minutes to drop its copies. Default 150 s.
	TrimDelay time.Duration
	// ProofInterval is how often a leader sends its followers the checksums of the batches that it
	// has applied, if there are new ones. Default 10 s.
	ProofInterval time.Duration
	// DeltaBytesPerSecond bounds the rate at which this node sends to followers that catch up.
	// By default only ManagerConfig.CatchUpRate does.
	DeltaBytesPerSecond int64
	// DeltaChunkBytes is the size of one chunk of records that is sent to such a follower. Default 1 MiB.
	DeltaChunkBytes int
	// SnapshotBytes is the largest state that is sent to a follower in one message. Followers fetch
	// larger states in parts. Default: the largest that fits into a message.
	SnapshotBytes int
	// Staging is how many partitions catch up at a time. Default 4.
	Staging int
	// StageTimeout is how long a catch-up may make no progress before it fails. Default 15 s.
	StageTimeout time.Duration
	// PinBytes is how far a log may grow beyond retention.bytes to keep records for a follower that
	// catches up. Default 1 GiB.
	PinBytes int64
	// ExtentSegment is the smallest segment.bytes at which a busy partition's records are written only once
	// (extent.go). The default is 16 MiB, because each file has an overhead.
	ExtentSegment int64
	// Seals has the block and page sizes of the segment indexes of new replicas. Default
	// index.Standard.
	Seals index.Geometry
	// FinishTime is how long Close flushes partitions. Unflushed records stay in the write-ahead
	// log. Default 3 s.
	FinishTime time.Duration
	// Workers is how many goroutines run the manager's steps. Default 16: flushes mostly wait, and concurrent flushes
	// share the disk's syncs.
	Workers int
}

func (l *Limits) setDefaults() {
	defaults.Set(&l.WindowBytes, 16<<20)
	defaults.Set(&l.PartitionBytes, 128<<20)
	defaults.Set(&l.NodeBytes, 512<<20)
	defaults.Set(&l.ProducerBytes, 128<<20)
	defaults.Set(&l.ScheduleBytes, 256<<20)
	defaults.Set(&l.RetryBytes, 128<<20)
	defaults.Set(&l.ScheduleJobs, share.ScheduleJobs)
	defaults.Set(&l.ActiveProducers, producers.DefaultMaxActive)
	l.ActiveProducers = min(l.ActiveProducers, state.MaxEncodedProducers)
	defaults.Set(&l.QuietProducers, 512)
	defaults.Set(&l.BufferBytes, 192<<20)
	defaults.Set(&l.PieceBytes, files.WriteBytes)
	defaults.Set(&l.FlushInterval, 5*time.Second)
	defaults.Set(&l.FlushBytes, 64<<20)
	defaults.Set(&l.DeferredBytes, 128<<20)
	defaults.Set(&l.MaintenanceInterval, time.Minute)
	defaults.Set(&l.TrimDelay, 150*time.Second)
	defaults.Set(&l.ProofInterval, 10*time.Second)
	defaults.Set(&l.DeltaBytesPerSecond, throttle.Unlimited)
	defaults.Set(&l.DeltaChunkBytes, 1<<20)
	defaults.Set(&l.SnapshotBytes, transport.MaxBodyBytes-64<<10) // leaves room for the rest of the message
	defaults.Set(&l.Staging, 4)
	defaults.Set(&l.StageTimeout, 15*time.Second)
	defaults.Set(&l.PinBytes, 1<<30)
	defaults.Set(&l.ExtentSegment, 16<<20)
	defaults.Set(&l.FinishTime, 3*time.Second)
	defaults.Set(&l.Workers, 16)
}
