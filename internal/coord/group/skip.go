package group

import (
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A skip moves one committed offset forward while the group may have members. The member that owns the partition would
// not notice the new offset, and might overwrite it. So a skip has two steps:
//
//  1. The owner is removed, as if its session had ended. If it is alive it joins again, and fetches the offsets anew.
//  2. The offset is written while the partition has no owner. The next assignment follows it in the log, so the next owner
//     fetches the new offset.
//
// The other members stay, and no other offset changes.

// skipReason explains the removal in the history of rebalances.
const skipReason = "removed by an administrator, to skip a record"

// ErrOffsetMoved rejects a skip that names another offset than the committed one, or does not lead forward (OFFSET_OUT_OF_RANGE).
var ErrOffsetMoved = errors.New("the committed offset is not the expected one")

// SkipRequest is the request to move a committed offset from From to To.Offset. From is -1 if there is none.
type SkipRequest struct {
	Group string
	From  int64
	To    CommitPartition
}

// Skipped is the outcome of a skip. Members may have been removed even if Err is set. After ErrRebalanceInProgress or
// ErrUnstable the caller may try again.
type Skipped struct {
	Removed []string
	Err     error
}

// skip is a SkipRequest in progress. Its methods need the shard's lock.
type skip struct {
	SkipRequest
	shard   *shard
	group   *group
	removed []string
	// answer must be called without the lock.
	answer func(error)
}

// Skip runs a skip. done gets an error if the node does not coordinate the group, or the group does not exist.
func (c *Coordinator) Skip(req SkipRequest, done func(Skipped, error)) {
	ask(c, req.Group, done, func(s *shard, done func(Skipped, error)) {
		g, err := s.find(req.Group)
		if err != nil {
			s.Reply(func() { done(Skipped{}, err) })
			return
		}

		k := &skip{SkipRequest: req, shard: s, group: g}
		k.answer = func(err error) { done(Skipped{k.removed, err}, nil) }
		if err := k.begin(); err != nil {
			k.fail(err)
		}
	})
}

func (k *skip) fail(err error) { k.shard.Reply(func() { k.answer(err) }) }

func (k *skip) partition() record.TopicPartition {
	return record.TopicPartition{Topic: k.To.Topic, Partition: k.To.Partition}
}

// begin returns an error, or answers the skip.
func (k *skip) begin() error {
	g := k.group
	if err := k.check(); err != nil {
		return err
	}

	switch {
	case g.share != nil:
		return wrongType(g.id, TypeConsumer)
	case g.streams != nil:
		return k.enqueueRemoval(&g.streams.membership)
	case g.consumer != nil:
		return k.enqueueRemoval(&g.consumer.membership)
	case len(g.classic.members) > 0 && g.classic.protocolType != consumerProtocol:
		return ErrNonEmptyGroup // Its assignments can't be read.
	}

	k.removeClassicOwners()
	k.writeAfterCommits()
	return nil
}

// check returns nil if the committed offset is the expected one, and no transaction may change it.
func (k *skip) check() error {
	fetched := k.shard.fetch(&FetchRequest{Group: k.Group, Partitions: []record.TopicPartition{k.partition()}, RequireStable: true})[0]
	switch {
	case fetched.Err != nil:
		return fetched.Err
	case fetched.Offset != k.From || k.To.Offset <= k.From:
		return ErrOffsetMoved
	case k.group.kind().changing():
		return ErrRebalanceInProgress
	}
	return nil
}

// owners returns the members that may be consuming the partition.
func (k *skip) owners() (ids []string) {
	g := k.group
	switch {
	case g.streams != nil:
		return g.streams.state.Owners(k.To.Topic, k.To.Partition)
	case g.consumer != nil:
		return g.consumer.state.Owners(consumer.Partition{Topic: k.To.TopicID, Index: k.To.Partition})
	}

	for _, m := range g.classic.order {
		if consumer.MayOwn(k.To.Topic, k.To.Partition, m.metadata(g.classic.protocol), m.assignment, m.previousAssignment) {
			ids = append(ids, m.id)
		}
	}
	return ids
}

func (k *skip) removeClassicOwners() {
	k.removed = k.owners()

	var leaving []LeaveMember
	for _, id := range k.removed {
		leaving = append(leaving, LeaveMember{Member: id, Reason: skipReason})
	}
	k.shard.leaveGroup(k.group, leaving, make([]error, len(leaving)))
}

// enqueueRemoval removes the owners in a change of the group, and writes the offset once that change is committed.
func (k *skip) enqueueRemoval(m *membership) error {
	if m.queueFull() {
		return ErrNotAvailable
	}

	cause := adminapi.Rebalance{Detail: skipReason}
	if owners := k.owners(); len(owners) > 0 {
		cause.Member = owners[0]
	}

	var owners []string
	committed := false
	m.enqueue(operation{
		cause: cause,
		alone: true,
		run: func(ch *consumer.Change) error {
			if err := k.check(); err != nil {
				return err
			}

			owners = k.owners()
			for _, id := range owners {
				m.protocol.remove(ch, id)
			}
			return nil
		},
		then: func() {
			committed = true
			k.removed = owners
			k.writeAfterCommits()
		},
		done: func(err error) {
			switch {
			case committed:
			case err == nil, errors.Is(err, errNowClassic): // The group has been unloaded, or has changed its type.
				k.answer(ErrRebalanceInProgress)
			default:
				k.answer(err)
			}
		},
	})
	return nil
}

// writeAfterCommits writes the offset once the outcome of the removed owner's commits is known.
func (k *skip) writeAfterCommits() {
	write := func() {
		if err := k.write(); err != nil {
			k.fail(err)
		}
	}

	if k.group.beingWritten()[k.partition()] {
		k.shard.afterWrites(k.group, write)
		return
	}
	write()
}

// write returns an error, or answers the skip.
func (k *skip) write() error {
	if !k.shard.canWrite(k.group) {
		return ErrNotCoordinator
	}
	if err := k.check(); err != nil {
		return err
	}
	if len(k.owners()) > 0 || k.group.beingWritten()[k.partition()] {
		return ErrRebalanceInProgress // The partition has a new owner already.
	}

	commit := &CommitRequest{RetentionMs: -1, Partitions: []CommitPartition{k.To}}
	return k.shard.writeOffsets(k.group, commit, func(each []error, err error) {
		if err == nil {
			err = each[0]
		}
		k.answer(err)
	})
}
