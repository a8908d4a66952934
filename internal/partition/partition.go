package partition

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"uuid"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Kafka's protocol has -1 for a value that is absent or unknown.
const (
	noOffset    = -1
	noEpoch     = -1
	noTimestamp = -1
	noNode      = -1
	noProducer  = -1
)

// notLeading takes the place of a term while this replica does not serve as the leader. Raft's terms begin at 1.
const notLeading uint64 = 0

// Replica is a partition's interface to its member in the Raft group: *multiraft.Replica, or a
// simulator's.
type Replica interface {
	// Enqueue offers a proposal; see multiraft.Replica.Enqueue.
	Enqueue(p multiraft.Proposal)
	// ReadIndex calls done with nil once everything committed before the call is applied here.
	ReadIndex(done func(error))
	// RequestCommit asks the leader for the commit index; see multiraft.Replica.RequestCommit.
	RequestCommit()
	// Status returns the replica's published state.
	Status() multiraft.Status
	// CheckpointLocal gives the log a state whose records are durable, and the manifest of their
	// files. done, if set, is called once the checkpoint is durable too.
	CheckpointLocal(index, term uint64, state, local []byte, done func(error))
	// SetIneligible sets whether the replica is ineligible to lead; see
	// multiraft.Replica.SetIneligible.
	SetIneligible(ineligible bool)
	// StepDown ends a corrupt replica's leadership; see multiraft.Replica.StepDown.
	StepDown()
	// Fence takes the replica out of its Raft group; see multiraft.Replica.Fence.
	Fence(err error)
	// Peers returns the Raft group's other replicas.
	Peers() []multiraft.Peer
	// ID returns this replica's id.
	ID() uint64
	// MemberIDs returns the replicas in Raft's own configuration. Peers follows the metadata.
	MemberIDs() []uint64
	// Placed returns where the write-ahead log has the data of an entry in an extent; see
	// wal.Group.
	Placed(index uint64) extent.Location
}

// Partition is this node's replica of a topic partition. To raft it is a state machine
// (multiraft.StateMachine); the broker produces to it and fetches from it. Its exported methods are
// safe for concurrent use.
type Partition struct {
	identity
	manager *Manager
	logger  *slog.Logger
	replica atomic.Pointer[Replica] // nil until it is registered

	parts
	upkeep upkeep // flushing, checkpoints and retention
	// watchers is allocated apart, so that an abandoned fetch session does not keep a closed partition in memory.
	watchers *Watchers

	// leading is the term in which this replica leads and serves clients, or notLeading. Only LeaderReady stores a
	// term, with mu held, once all entries of earlier terms are applied. A network-partitioned replica keeps its term
	// for a while after another has been elected: see Confirm.
	leading atomic.Uint64

	// The next four offsets are derived from the applied state, so that a fetch needs no lock to read them. Each is
	// atomic on its own. Apply stores them in the order in which they are declared, and a reader that needs several
	// loads them in the opposite order.

	// lastAbort is the offset after the last marker of an aborted transaction, or 0. A read_committed fetch at or above
	// it need not look for aborted transactions. Only publish stores it.
	lastAbort atomic.Int64
	// highWatermark is the offset after the last record that is committed and applied here. Clients read below it
	// only. It never decreases: Install rejects a snapshot that ends below it. Only publish stores it.
	//
	// Invariant: highWatermark == applied.end whenever mu is free.
	// Invariant: highWatermark <= the end offset of the segments, because batches are appended first.
	highWatermark atomic.Int64
	// lastStable is the last stable offset: the first offset of the oldest open transaction, or the high watermark if
	// none is open. It is raised to applied.start if that offset was deleted. Only publish stores it.
	//
	// Invariant: applied.start <= lastStable <= highWatermark whenever mu is free.
	lastStable atomic.Int64
	// logStart is the first offset that clients may read, from the segments or from object storage. It is stored
	// without mu, and equals applied.start with two exceptions:
	//
	//  1. It lags while an entry or a snapshot that moves the log start is being applied.
	//  2. After a restart or a snapshot it may be ahead, because the files may be newer than the state (see adopt).
	//     Later entries close the gap: either applied.start advances, or an object list shows that the records are in
	//     object storage, and logStart goes back (Tier.applyList).
	//
	// Invariant: logStart <= highWatermark.
	logStart atomic.Int64

	inFlightBytes atomic.Int64 // between Produce and done
	held          heldBatches
	fault         atomic.Pointer[error] // why the replica is fenced; the first error stays
	filling       segment.Filling       // tracks how full the newest extent is; only the write-ahead log's writer uses it
	closed        atomic.Bool
	written       atomic.Int64 // bytes of record batches applied since it was opened

	// mu guards the next five fields. It is never held over I/O, so that the raft shard never waits for a disk.
	mu sync.Mutex
	// applied is the replicated state as of the entry applied.index. The applier alone changes its offsets, and reads
	// them without mu.
	//
	// Invariant: 0 <= applied.start <= applied.end.
	applied state
	// overlay has the effects of the batches that this leader has prepared, and not applied yet. Those batches have the
	// offsets [applied.end, overlay.end).
	overlay  overlay
	early    earlyBatches // rejected first batches of unknown producers, from this replica's last term as leader
	lostTerm uint64       // the last term in which this replica lost the leadership; it never decreases
	aging    aging        // finds the idempotent producers that have expired

	// These describe the batches of the entry that is being applied. Only the applier uses them.
	entryHeaders []record.Header
	entryMarkers []record.Marker // one for each batch that ends a transaction
	// lastSegment is where the log's last segment began after the latest append. Only the applier uses it.
	lastSegment int64

	joining   joining
	scheduled scheduled
}

// identity names a replica of a partition.
type identity struct {
	topic     string
	topicID   uuid.UUID
	index     int32
	raftGroup uint64
	self      uint64 // replica id
	logID     uint64 // of the replica's log
	internal  bool   // the topic is one of the cluster's own
}

var _ multiraft.StateMachine = (*Partition)(nil)

// Topic returns the topic's name.
func (p *Partition) Topic() string { return p.topic }

// Index returns the partition's number within its topic.
func (p *Partition) Index() int32 { return p.index }

// Group returns the Raft group's id.
func (p *Partition) Group() uint64 { return p.raftGroup }

// ReplicaID returns the id of this node's replica.
func (p *Partition) ReplicaID() uint64 { return p.self }

// Status returns the Raft group's view from here.
func (p *Partition) Status() multiraft.Status {
	if r := p.raft(); r != nil {
		return r.Status()
	}
	return multiraft.Status{LeaderNode: noNode}
}

// HighWatermark returns the end offset of the records committed and applied here. It never
// decreases.
func (p *Partition) HighWatermark() int64 { return p.highWatermark.Load() }

// LastStable returns the offset up to which the outcome of all transactions is known here. It never
// decreases.
func (p *Partition) LastStable() int64 { return p.lastStable.Load() }

// Written returns how many bytes of record batches were applied here since the partition was
// opened.
func (p *Partition) Written() int64 { return p.written.Load() }

// LogStart returns the offset of the first record that may be read.
func (p *Partition) LogStart() int64 { return p.logStart.Load() }

// LastSequence returns the last applied sequence of an idempotent producer, and its epoch. ok is
// false if the partition does not know the producer.
func (p *Partition) LastSequence(producer int64) (epoch int16, sequence int32, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	known := p.applied.producers.Get(producer)
	if known == nil || known.LastSequence() < 0 {
		return 0, 0, false
	}
	return known.Epoch(), known.LastSequence(), true
}

// ProducerState is a partition's state of an idempotent producer.
type ProducerState = producers.Summary

// ProducerCount returns how many idempotent producers the partition knows. Some of them may have
// expired a short time ago.
func (p *Partition) ProducerCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.applied.producers.Len()
}

// Producers lists the idempotent producers known, by ascending id.
func (p *Partition) Producers() []ProducerState {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]ProducerState, 0, p.applied.producers.Len())
	p.applied.producers.Each(func(q *producers.Producer) { all = append(all, q.Summary()) })
	slices.SortFunc(all, func(a, b ProducerState) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// EndOffset returns the offset that the next record would get if this replica leads, else the high
// watermark.
func (p *Partition) EndOffset() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.proposedEnd()
}

// Size returns the bytes of record batches on disk, or those of a full copy that is being fetched
// if they are more. So the size of a new replica shows how far it has come.
func (p *Partition) Size() int64 {
	copied := p.stager.Copied()
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil {
		return 0
	}
	return max(g.Size(), copied)
}

func (p *Partition) raft() Replica {
	if r := p.replica.Load(); r != nil {
		return *r
	}
	return nil
}

// proposedEnd is the end offset including the prepared batches. mu is held.
func (p *Partition) proposedEnd() int64 {
	if p.overlay.term != notLeading && p.overlay.end > p.applied.end {
		return p.overlay.end
	}
	return p.applied.end
}

// Close implements multiraft.StateMachine. It waits for background work on the partition's files.
func (p *Partition) Close() error {
	alreadyClosed := p.closed.Swap(true)
	if alreadyClosed {
		return nil
	}

	p.leading.Store(notLeading)
	p.mu.Lock()
	p.aging.count()
	p.mu.Unlock()
	p.ReleaseDelayed()
	p.wakeAll()

	p.stager.Close()
	p.server.Close()
	p.store.Close(p.repairer.End)
	return nil
}

// storageFailed reports an error of the segments, and returns it wrapped with the operation. A
// disk's content is unknown after a failure, so the node stops, and its next start applies the log
// again from the last checkpoint (docs/internals/raft.md, rule 11). A lost directory does not
// stop the node: only this replica is fenced, until it is replaced or the node restarts.
func (p *Partition) storageFailed(op string, err error) error {
	damaged, isDamage := errors.AsType[*segment.DamageError](err)
	if !isDamage && isNotExist(err) {
		damaged = &segment.DamageError{File: p.store.Dir(), Reason: "a file was removed while in use"}
	}
	if damaged == nil {
		err = fmt.Errorf("%s %s-%d: %w: %w", op, p.topic, p.index, ErrStorage, err)
		p.manager.fatal(err)
		return err
	}

	unusable := &store.UnusableError{Dir: damaged.File, Offset: p.highWatermark.Load(), Reason: damaged.Reason}
	err = fmt.Errorf("%s %s-%d: %w: %w", op, p.topic, p.index, unusable, err)
	p.fault.CompareAndSwap(nil, &err)
	p.watchers.Notify(UrgentChange)
	p.logger.Error("fencing this replica: its files are corrupt or missing", "error", err)
	if r := p.raft(); r != nil {
		r.Fence(err) // A leader refuses writes from now on, so no Apply would tell Raft.
	}
	return err
}
