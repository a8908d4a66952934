package partition

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Kafka's protocol has -1 for a value that is absent or unknown.
const (
	noOffset    = -1
	noEpoch     = -1
	noTimestamp = -1
)

// notLeading takes the place of a term while this replica does not serve as the leader.
const notLeading = state.NotLeading

// Replica is a partition's interface to its member in the Raft group.
type Replica = role.Replica

// Partition is this node's replica of a topic partition. To raft it is a state machine
// (multiraft.StateMachine); the broker produces to it and fetches from it. Its exported methods are
// safe for concurrent use.
type Partition struct {
	identity
	manager *Manager
	logger  *slog.Logger

	parts
	upkeep upkeep // flushing and checkpoints
	// watchers is allocated apart, so that an abandoned fetch session does not keep a closed partition in memory.
	watchers *Watchers

	machine *state.Machine // the applied state, the entries in flight, and the leader's term
	offsets *state.Offsets // those of machine
	role    *role.Role     // whether the replica serves, and its member in the Raft group

	backlog *backlog.Backlog // the proposals that have no outcome yet
	held    heldBatches
	filling segment.Filling // tracks how full the newest extent is; only the write-ahead log's writer uses it

	joining    joining
	scheduled  scheduled
	maintained maintained
	trimmer    trimmer
	erasure    erasure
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
func (p *Partition) Status() multiraft.Status { return p.role.Status() }

// HighWatermark returns the end offset of the records committed and applied here. It never
// decreases.
func (p *Partition) HighWatermark() int64 { return p.offsets.HighWatermark() }

// LastStable returns the offset up to which the outcome of all transactions is known here. It never
// decreases.
func (p *Partition) LastStable() int64 { return p.offsets.LastStable() }

// Written returns how many bytes of record batches were applied here since the partition was
// opened.
func (p *Partition) Written() int64 { return p.upkeep.written.Load() }

// LogStart returns the offset of the first record that may be read.
func (p *Partition) LogStart() int64 { return p.offsets.LogStart() }

// LastSequence returns the last applied sequence of an idempotent producer, and its epoch. ok is
// false if the partition does not know the producer.
func (p *Partition) LastSequence(producer int64) (epoch int16, sequence int32, ok bool) {
	p.machine.ReadProducers(func(t *producers.Table) {
		known := t.Get(producer)
		ok = known != nil && known.LastSequence() >= 0
		if ok {
			epoch = known.Epoch()
			sequence = known.LastSequence()
		}
	})
	return epoch, sequence, ok
}

// ProducerState is a partition's state of an idempotent producer.
type ProducerState = producers.Summary

// ProducerCount returns how many idempotent producers the partition knows. Some of them may have
// expired a short time ago.
func (p *Partition) ProducerCount() (n int) {
	p.machine.ReadProducers(func(t *producers.Table) { n = t.Len() })
	return n
}

// Producers lists the idempotent producers known, by ascending id.
func (p *Partition) Producers() (all []ProducerState) {
	p.machine.ReadProducers(func(t *producers.Table) {
		all = make([]ProducerState, 0, t.Len())
		t.Each(func(q *producers.Producer) { all = append(all, q.Summary()) })
	})
	slices.SortFunc(all, func(a, b ProducerState) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// EndOffset returns the offset that the next record would get if this replica leads, else the high
// watermark.
func (p *Partition) EndOffset() int64 { return p.machine.EndOffset() }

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

// Close implements multiraft.StateMachine. It waits for background work on the partition's files.
func (p *Partition) Close() error {
	wasOpen := p.role.Close()
	if !wasOpen {
		return nil
	}

	p.machine.Close()
	p.ReleaseDelayed()
	p.wakeAll()

	p.stager.Close()
	p.server.Close()
	p.store.Close(func() {
		p.repairer.End()
		p.endTrim()
	})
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

	unusable := &store.UnusableError{Dir: damaged.File, Offset: p.offsets.HighWatermark(), Reason: damaged.Reason}
	err = fmt.Errorf("%s %s-%d: %w: %w", op, p.topic, p.index, unusable, err)
	p.role.Fail(err)
	p.watchers.Notify(UrgentChange)
	p.logger.Error("fencing this replica: its files are corrupt or missing", "error", err)
	if r := p.role.Raft(); r != nil {
		r.Fence(err) // A leader refuses writes from now on, so no Apply would tell Raft.
	}
	return err
}
