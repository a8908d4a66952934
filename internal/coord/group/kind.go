package group

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// kind is the part of a group that depends on its protocol. Code for all groups (offsets,
// retention, deletion, loading) knows a group only by its kind. The methods are called with the
// shard's lock held.
type kind interface {
	// listed returns the group's entry in the result of List.
	listed() Listed
	// hasOnlyOffsets reports whether nothing but offsets, if any, is known of the group.
	hasOnlyOffsets() bool
	// deletable reports whether the group has no members, and none is joining.
	deletable() bool
	// tombstones returns the records that delete the kind's own keys.
	tombstones() []coord.Record
	// memory returns about how many bytes the kind takes in addition to group.classic.
	memory() int

	// loaded starts the timers of a group whose records have been read. resume follows once all
	// groups are loaded. unloaded answers the requests that wait.
	loaded(s *shard)
	resume(s *shard)
	unloaded(s *shard)

	// changing reports whether a write that changes the group's kind is in flight.
	changing() bool
	// checkCommit returns nil if the sender may commit offsets. It renews a classic member's
	// session.
	checkCommit(s *shard, req *CommitRequest) error
	// checkTransactional is like checkCommit, for a member's commit in a transaction.
	checkTransactional(s *shard, req *TxnCommitRequest) error
	// checkFetch returns nil if the sender may fetch offsets.
	checkFetch(req *FetchRequest) error
	// checkDeleteOffsets returns an error if the group allows no deletion of offsets at all.
	checkDeleteOffsets() error
	// subscriptions returns a function that reports whether a member subscribes to a topic, or may
	// do so.
	subscriptions() func(topic string) bool
	// retention returns the function with which expire checks the group's offsets. It returns nil if the check must be
	// postponed because of a write.
	retention(s *shard) unusedSinceFunc
}

// kind returns the group's present kind.
func (g *group) kind() kind {
	if g.share != nil {
		return g.share
	}
	if g.streams != nil {
		return g.streams
	}
	if g.consumer != nil {
		return consumerKind{g}
	}
	return classicKind{g}
}

// isClassic reports whether the group is of the classic protocol, or has only offsets.
func (g *group) isClassic() bool {
	_, is := g.kind().(classicKind)
	return is
}

// classicKind is a group of the classic protocol, or one that has only offsets.
type classicKind struct{ g *group }

func (k classicKind) listed() Listed {
	return Listed{k.g.id, k.g.classic.protocolType, k.g.classic.state.String(), TypeClassic}
}

func (k classicKind) hasOnlyOffsets() bool           { return k.g.classic.hasOnlyOffsets() }
func (k classicKind) deletable() bool                { return k.g.classic.deletable() }
func (k classicKind) memory() int                    { return 0 }
func (k classicKind) loaded(s *shard)                { s.classicLoaded(k.g) }
func (k classicKind) resume(*shard)                  {}
func (k classicKind) unloaded(*shard)                {}
func (k classicKind) changing() bool                 { return false }
func (k classicKind) checkFetch(*FetchRequest) error { return nil }
func (k classicKind) checkDeleteOffsets() error      { return k.g.classic.checkDeleteOffsets() }

func (k classicKind) subscriptions() func(string) bool { return k.g.classic.subscribes }

func (k classicKind) tombstones() []coord.Record {
	if k.g.classic.hasRecord() {
		return []coord.Record{{Key: groupKey(k.g.id)}}
	}
	return nil
}

func (k classicKind) checkCommit(s *shard, req *CommitRequest) error {
	return s.checkClassicCommit(k.g, req)
}

func (k classicKind) checkTransactional(_ *shard, req *TxnCommitRequest) error {
	return k.g.classic.checkTransactional(req)
}

func (k classicKind) retention(s *shard) unusedSinceFunc {
	k.g.deleteLeftovers(s)
	if c := k.g.classic; c.state == Empty && c.emptyUnwritten {
		s.writeEmptyGroup(k.g)
		return nil
	}
	return k.g.classic.unusedSince
}

// consumerKind is a group of the consumer protocol (KIP-848).
type consumerKind struct{ g *group }

func (k consumerKind) listed() Listed {
	return Listed{k.g.id, consumerProtocol, k.g.consumer.state.State(), TypeConsumer}
}

func (k consumerKind) hasOnlyOffsets() bool      { return false }
func (k consumerKind) deletable() bool           { return !k.g.consumer.inUse() }
func (k consumerKind) resume(s *shard)           { k.g.consumer.runQueue() }
func (k consumerKind) changing() bool            { return k.g.consumer.downgrading }
func (k consumerKind) checkDeleteOffsets() error { return nil }

func (k consumerKind) subscriptions() func(string) bool { return k.g.consumer.state.Subscriptions() }

// tombstones also deletes the classic group's record, if this group was a classic group before.
func (k consumerKind) tombstones() []coord.Record {
	records := classicKind(k).tombstones()

	ch := &consumer.Change{}
	k.g.consumer.state.Tombstones(ch)
	for _, r := range ch.Records {
		records = append(records, coord.Record{Key: r.Key})
	}
	return records
}

func (k consumerKind) memory() int {
	state := k.g.consumer.state
	bytesPerMember := memberBytes + memberRecords*k.g.keyBytes()
	return state.Bytes() + bytesPerMember*state.Size()
}

// loaded gives the members a full session to find this coordinator.
func (k consumerKind) loaded(s *shard) {
	for _, id := range k.g.consumer.state.Members() {
		s.renewConsumerSession(k.g, id)
	}
}

func (k consumerKind) unloaded(*shard) { k.g.consumer.failQueue() }

func (k consumerKind) checkCommit(s *shard, req *CommitRequest) error {
	return s.checkConsumerCommit(k.g, req)
}

func (k consumerKind) checkTransactional(s *shard, req *TxnCommitRequest) error {
	return checkAsCommit(k, s, req)
}

// checkAsCommit implements checkTransactional for the kinds whose members have epochs. It applies the checks of an
// ordinary commit of the latest version.
func checkAsCommit(k kind, s *shard, req *TxnCommitRequest) error {
	err := k.checkCommit(s, &CommitRequest{
		Member: req.Member, Generation: req.Generation, Version: math.MaxInt16, Partitions: req.Partitions,
	})
	if errors.Is(err, consumer.ErrStaleMemberEpoch) && req.Version < txnCommitErrors {
		return fmt.Errorf("%w: %v", ErrIllegalGeneration, err)
	}
	return err
}

func (k consumerKind) checkFetch(req *FetchRequest) error {
	return k.g.consumer.state.CheckFetch(req.Member, req.Epoch)
}

func (k consumerKind) retention(s *shard) unusedSinceFunc {
	c := k.g.consumer
	if c.writing {
		return nil
	}

	emptySince, known := c.state.EmptySince()
	if !known && len(k.g.offsets) > 0 { // Computing a new target makes the retention time count from now.
		nothing := func(*consumer.Change) error { return nil }
		k.g.consumer.enqueue(operation{run: nothing, assigned: nothing, done: func(error) {}})
		return nil
	}

	var topics []string
	for _, tp := range sortedPartitions(k.g.offsets) {
		topics = append(topics, tp.Topic)
	}
	needed := c.state.Needed(slices.Compact(topics))
	return func(topic string, o *offset) (int64, bool) {
		return max(o.committed, emptySince), !needed[topic]
	}
}
