package group

// group is a group of either type, with its offsets.
type group struct {
	id string
	// classic is the state of a classic group. A group that has only offsets is a classic group.
	classic *classicGroup
	// consumer is the state of a consumer group, nil for a classic group. While it is set, classic has no members, except while a
	// classic group is being changed into a consumer group (migrate.go).
	consumer *consumerGroup
	offsets  map[topicPartition]*offset
	pending  pendingOffsets
	// offsetBytes is about how much memory offsets takes. countedBytes is the group's part of Coordinator.usedBytes. See memory.
	offsetBytes, countedBytes int

	writes    []*write // on their way into the log, in the order in which they began
	onWritten []func() // functions given to afterWrites that writeEnded must call
	// deleting: the group's tombstones are being written. Nothing may be added to the group.
	deleting bool
}

// Types of groups.
const (
	TypeClassic  = "classic"
	TypeConsumer = "consumer"
)

// hasOnlyOffsets reports whether nothing but offsets, if any, is known of the group.
func (g *group) hasOnlyOffsets() bool { return g.consumer == nil && g.classic.hasOnlyOffsets() }

// hasOffsets reports whether the group has offsets, or may get some at the end of a transaction.
func (g *group) hasOffsets() bool { return len(g.offsets) > 0 || g.pending.count > 0 }

// deletable reports whether the group has no members, and none is joining.
func (g *group) deletable() bool {
	if g.consumer != nil {
		return !g.consumer.inUse()
	}
	return g.classic.deletable()
}

// listed returns the group's entry for List.
func (g *group) listed() Listed {
	if g.consumer != nil {
		return Listed{g.id, consumerProtocol, g.consumer.state.State(), TypeConsumer}
	}
	return Listed{g.id, g.classic.protocolType, g.classic.state.String(), TypeClassic}
}

// checkCommit returns nil if the sender of a commit may commit offsets of the group. It renews the session of a classic member.
func (s *shard) checkCommit(g *group, req *CommitRequest) error {
	if g.consumer == nil {
		return s.checkClassicCommit(g, req)
	}
	return s.checkConsumerCommit(g, req)
}

// checkDeleteOffsets returns an error if no offsets of the group can be deleted, of whatever topic.
func (g *group) checkDeleteOffsets() error {
	if g.consumer != nil {
		return nil
	}
	return g.classic.checkDeleteOffsets()
}

// subscribes reports whether a member subscribes to the topic, or may do so.
func (g *group) subscribes(topic string) bool {
	if g.consumer != nil {
		return g.consumer.state.Subscribes(topic)
	}
	return g.classic.subscribes(topic)
}

// unusedSince returns a function that is called for each offset of the group. The function returns since when no member has needed
// the offset, in ms since 1970. ok is false while a member needs it.
func (g *group) unusedSince() func(topic string, o *offset) (since int64, ok bool) {
	if g.consumer == nil {
		return g.classic.unusedSince
	}
	subscribed, emptySince := g.consumer.state.Subscribed(), g.consumer.state.EmptySince()
	return func(topic string, o *offset) (int64, bool) {
		return max(o.committed, emptySince), !subscribed[topic]
	}
}
