package request

import (
	"context"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Partitions finds the partitions that have a replica on this node.
type Partitions interface {
	// Replica returns this node's replica in a Raft group, or false if none is open. Unlike a
	// topic's name, the id of a Raft group is never used again: if a topic is deleted and created
	// again, its partitions get new groups.
	Replica(raftGroup uint64) (Partition, bool)
}

// Partition is one topic partition; internal/partition implements it. CodeOf maps its errors to
// Kafka's.
type Partition interface {
	// Write validates and enqueues exactly one record batch, which it owns from the call on. Calls take effect in order,
	// in the given Raft term or not at all. It does not block; done is called exactly once, from any goroutine, and must
	// not block.
	Write(req partition.WriteRequest, done func(partition.ProduceResult))
	// Backlog returns the backlog for which a batch waits before its Write.
	Backlog() *backlog.Backlog
	// EndTransaction ends a producer's transaction. done is called once, from any goroutine, and
	// must not block.
	EndTransaction(term uint64, e partition.Ending, done func(offset int64, err error))
	// Barrier calls done, which must not block, with nil once a quorum has confirmed that this
	// replica leads.
	Barrier(done func(error))
	// Fetch reads committed batches from the local log, without a Raft step. The records are in
	// req.Buf if its capacity is large enough, otherwise in new memory. They belong to the caller,
	// which may change the memory and use it again.
	Fetch(req partition.FetchRequest) (partition.FetchResult, error)
	// Watchers returns the list through which fetches learn of the partition's changes.
	Watchers() *partition.Watchers
	// ListOffset answers ListOffsets for one timestamp, which may be a special one. It returns -1,
	// -1, -1 and no error if there is no such offset. With committed the log ends at the last
	// stable offset.
	ListOffset(ctx context.Context, timestamp int64, currentLeaderEpoch int32, committed bool) (offset, ts int64, epoch int32, err error)
	// EpochEnd answers OffsetForLeaderEpoch: it returns the largest epoch that is not above the
	// given one, and its end offset, or -1, -1 if none is known.
	EpochEnd(ctx context.Context, currentLeaderEpoch, epoch int32) (endEpoch int32, endOffset int64, err error)
	// Confirm waits until a quorum has confirmed that this replica leads, and everything committed
	// before the call is applied here.
	Confirm(ctx context.Context) error
	// DeleteRecords moves the log start to offset, or to the high watermark if offset is -1. done
	// is called once with the new low watermark.
	DeleteRecords(offset int64, done func(low int64, err error))
	// Status returns the state of the partition's Raft group.
	Status() multiraft.Status
	LeaderEpoch() int32
	HighWatermark() int64
	// Readable returns the high watermark, or with committed the last stable offset.
	Readable(committed bool) int64
	LogStart() int64
	// LastSequence returns the last sequence of an idempotent producer that was applied, and its
	// epoch; false if there is none.
	LastSequence(producer int64) (epoch int16, sequence int32, ok bool)
	// Opened reports whether the replica has loaded its state. Until then, the offsets and producers that it reports
	// are not valid.
	Opened() bool
	// ProducerCount returns the number of idempotent producers that are remembered.
	ProducerCount() int
	// Producers lists the remembered idempotent producers by ascending id.
	Producers() []partition.ProducerState
	// Size returns the bytes of record batches on disk.
	Size() int64
	// Damage returns the known corruption of the replica.
	Damage() []partition.Damage
	// NoteFetched counts bytes of records that clients have been sent.
	NoteFetched(bytes int)
}

// Cluster is this node's view of the cluster.
type Cluster interface {
	Health
	// NodeID returns the id of this node.
	NodeID() int32
	// Image returns the current metadata. It is never nil and never changes.
	Image() *metadata.Image
	// ImageIndex returns the index of the metadata log that a node is known to have reached, 0 if
	// that is unknown.
	ImageIndex(node int32) uint64
	// Leader returns the last known leader of a Raft group and its epoch, which is the Raft term.
	// It knows them from the local replica, or from the gossip of leaders. node is -1 if no leader
	// is known. The epoch never goes back and is never the term of a mere candidate
	// (docs/internals/raft.md, rule 23).
	Leader(raftGroup uint64) (node int32, epoch int32)
	// Live says whether this node can reach a node, as far as it knows. It is true for this node.
	Live(node int32) bool
	// Lags says whether a node's replica lacks records of a Raft group, as its leader says.
	Lags(raftGroup uint64, node int32) bool
	// Await calls cond at once, and again after every change of the image, of leaders or of
	// liveness. It returns nil when cond returns true, and an error when ctx ends. cond must be
	// quick, and is called from one goroutine at a time.
	Await(ctx context.Context, cond func() bool) error
}

// Controller decides about topics, configs and producer ids; *controller.Controller is one. The controller of any node
// accepts every call, forwards the call to the leader of the metadata group, and tries again until ctx ends. There is
// one result for each item, in the order of the items.
type Controller interface {
	CreateTopics(ctx context.Context, topics []controller.NewTopic, validateOnly bool) []controller.TopicResult
	DeleteTopics(ctx context.Context, topics []controller.TopicKey) []controller.TopicResult
	CreatePartitions(ctx context.Context, topics []controller.NewPartitions, validateOnly bool) []controller.TopicResult
	AlterConfigs(ctx context.Context, changes []controller.ConfigChange, validateOnly bool) []controller.ConfigResult
	Reassign(ctx context.Context, all []controller.Reassignment, keepFactor bool) []controller.ReassignResult
	RemoveNode(ctx context.Context, node int32) error
	ChangeUsers(ctx context.Context, changes []auth.UserChange) []controller.SecurityResult
	ChangePassword(ctx context.Context, change auth.PasswordChange, validateOnly bool) controller.SecurityResult
	CreateACLs(ctx context.Context, acls []auth.ACL) []controller.SecurityResult
	DeleteACLs(ctx context.Context, filters []auth.Filter) []controller.SecurityResult
	ChangeQuotas(ctx context.Context, entities [][]quota.Change, validateOnly bool) []controller.SecurityResult
	// AllocateProducerIDs returns the first of n producer ids. No id is ever returned twice, even
	// after a failure.
	AllocateProducerIDs(ctx context.Context, n int64) (first int64, err error)
	// Read returns an image with everything that was decided before the call.
	Read(ctx context.Context) (*metadata.Image, error)
}

var _ Controller = (*controller.Controller)(nil)
