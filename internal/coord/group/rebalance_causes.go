package group

import (
	"cmp"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/rebalances"
)

// Rebalances returns the history of the rebalances that this node has coordinated.
func (c *Coordinator) Rebalances() *rebalances.History { return c.rebalances }

func (s *shard) recordRebalance(g *group, e rebalances.Event) {
	e.Time = time.UnixMilli(s.coordinator.WallTime()).UTC()
	e.Emptied = g.memberCount() == 0
	s.coordinator.rebalances.Add(g.id, e, s.coordinator.Now())
}

// causedBy returns the cause of a rebalance for which a classic member is responsible.
func causedBy(m *member, reason adminapi.RebalanceReason, detail string) rebalances.Event {
	return rebalances.Event{
		Rebalance: adminapi.Rebalance{Reason: reason, Member: m.id, Client: m.clientID, Host: m.clientHost, Detail: detail},
		Joined:    m.joined,
	}
}

// forced returns the cause of a rebalance for which no member is responsible.
func forced(detail string) rebalances.Event {
	return rebalances.Event{Rebalance: adminapi.Rebalance{Reason: adminapi.CoordinatorForced, Detail: detail}}
}

// recordClassic records a cause before the classic group reacts to it. During a rebalance all members join, so only
// departures are recorded then.
func (s *shard) recordClassic(g *group, e rebalances.Event) {
	e.Epoch = g.classic.generation + 1
	e.Ongoing = g.classic.state == PreparingRebalance
	if !e.Ongoing || e.Reason.Departure() {
		s.recordRebalance(g, e)
	}
}

// runObserved runs an operation, and records in w.cause what the operation has done to its member. One change may have
// many causes. The first departure is reported if there is one, and otherwise the first join.
func (m *membership) runObserved(w *changeWrite, op operation) error {
	cause := op.cause
	cause.Member = cmp.Or(cause.Member, op.member)

	before := m.protocol.identity(cause.Member)
	err := op.run(w.change)
	after := m.protocol.identity(cause.Member)
	if err != nil || before == after || w.cause.Reason.Departure() {
		return err
	}

	var absent consumer.Identity
	switch {
	case after == absent:
		cause.Reason = cmp.Or(cause.Reason, adminapi.MemberLeft)
	case w.cause.Reason == adminapi.MemberJoined: // An earlier operation's join stays the cause.
		return nil
	case before == absent:
		cause.Reason = adminapi.MemberJoined
	default:
		cause.Reason = adminapi.MemberRejoined
	}

	known := cmp.Or(after, before)
	cause.Client = known.ClientID
	cause.Host = known.ClientHost
	w.cause = rebalances.Event{Rebalance: cause}
	if sess := m.sessions[cause.Member]; sess != nil {
		w.cause.Joined = sess.began
	}
	return nil
}

// recordChange records a committed change, if it has begun a new epoch that concerns any member.
func (m *membership) recordChange(w *changeWrite) {
	e := w.cause
	e.Epoch = m.protocol.groupEpoch()
	concernsMembers := e.Reason != "" || m.protocol.size() > 0
	if e.Epoch > w.epochBefore && concernsMembers {
		e.Reason = cmp.Or(e.Reason, adminapi.MetadataChanged)
		m.shard.recordRebalance(m.group, e)
	}
}

func (c *consumerGroup) groupEpoch() int32 { return c.state.Epoch() }
func (sg *shareGroup) groupEpoch() int32   { return sg.state.GroupEpoch() }
func (sg *streamsGroup) groupEpoch() int32 { return sg.state.GroupEpoch() }

func (c *consumerGroup) identity(id string) consumer.Identity { return c.state.Identity(id) }
func (sg *shareGroup) identity(id string) consumer.Identity   { return sg.state.Identity(id) }
func (sg *streamsGroup) identity(id string) consumer.Identity { return sg.state.Identity(id) }
