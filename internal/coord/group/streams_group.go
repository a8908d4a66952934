package group

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
)

// streamsGroup is the state of a streams group (KIP-1071). It implements protocol and kind.
type streamsGroup struct {
	membership
	state *streams.Group
	env   *streams.Env // the inputs of the change that is being made
}

func newStreamsGroup(s *shard, g *group) *streamsGroup {
	sg := &streamsGroup{state: streams.New(g.id)}
	sg.membership = newMembership(s, g, sg)
	return sg
}

// findStreamsGroup returns a streams group whose queue has room for another request. If joins is set, it converts a new
// or empty classic group into a streams group.
func (s *shard) findStreamsGroup(id string, joins bool) (*streamsGroup, error) {
	find := s.find
	if joins {
		find = s.findOrCreate
	}
	g, err := find(id)
	if err != nil {
		return nil, err
	}

	if g.streams != nil {
		if g.streams.queueFull() {
			return nil, ErrNotAvailable
		}
		return g.streams, nil
	}

	if !joins || !g.isClassic() || len(g.classic.members) > 0 {
		return nil, wrongType(id, TypeStreams)
	}
	if !g.classic.deletable() || !g.deleteLeftovers(s) {
		return nil, ErrNotAvailable
	}
	g.streams = newStreamsGroup(s, g)
	return g.streams, nil
}

// replayStreams replays a record of a streams group.
func (s *shard) replayStreams(key, value []byte) error {
	id, k, err := streams.ParseKey(key)
	if err != nil {
		return err
	}

	g := s.groups[id]
	if g == nil {
		g = s.create(id) // Loaded discards it if it has only tombstones.
	}
	if g.streams == nil {
		g.streams = newStreamsGroup(s, g)
	}

	err = g.streams.state.Replay(k, value)
	if !g.streams.state.Written() {
		g.streams = nil
	}
	return err
}

// StreamsHeartbeat handles the heartbeat of a streams group's member, with which it also joins and
// leaves. The caller must handle streams.ErrUnconfirmed.
func (c *Coordinator) StreamsHeartbeat(hb streams.Heartbeat, done func(streams.Answer, error)) {
	var answer streams.Answer
	if err := hb.Check(); err != nil {
		done(answer, err)
		return
	}

	askRecent(c, hb.Group, c.heartbeatAge(), done, func(s *shard, done func(streams.Answer, error)) {
		sg, err := s.findStreamsGroup(hb.Group, hb.MemberEpoch == 0)
		if err != nil {
			s.Reply(func() { done(answer, err) })
			return
		}

		op := operation{
			member: hb.MemberID,
			run:    func(ch *consumer.Change) error { return sg.state.Begin(ch, sg.env, &hb) },
			done:   func(err error) { done(answer, err) },
		}
		if hb.MemberEpoch < 0 { // The member leaves, and gets no assignment.
			answer.Default()
			answer.MemberID = hb.MemberID
			answer.MemberEpoch = hb.MemberEpoch
			answer.Status = []streams.Status{}
		} else {
			op.assigned = func(ch *consumer.Change) (err error) {
				answer, err = sg.state.Answer(ch, sg.env, &hb)
				if err == nil {
					sg.renewSession(hb.MemberID, sg.env.SessionTimeout, answer.Stepped)
				}
				return err
			}
		}
		sg.enqueue(op)
	})
}

// StreamsMeasured passes end offsets to streams.Group.Measured, if this node still has the group.
func (c *Coordinator) StreamsMeasured(id, member string, ends []kmsg.TaskOffset) {
	askError(c, id, c.heartbeatAge(), func(error) {}, func(s *shard, done func(error)) {
		sg, err := s.findStreamsGroup(id, false)
		if err == nil {
			sg.state.Measured(member, ends)
		}
		s.Reply(func() { done(err) })
	})
}

// renewSession renews a member's session, and starts or stops the timer within which the member must revoke tasks. If
// restart is set, a timer that is already running begins again.
func (sg *streamsGroup) renewSession(id string, sessionTimeout time.Duration, restart bool) {
	sess := sg.renew(id, sessionTimeout)

	timeout, mustRevoke := sg.state.Revoking(id)
	if !mustRevoke {
		sg.shard.StopTimer(&sess.rebalance)
		return
	}
	if restart || !sess.rebalance.IsSet() {
		sess.stepDeadline = sg.shard.coordinator.Now() + timeout
		sg.shard.SetTimer(&sess.rebalance, sess.stepDeadline)
	}
}

// DescribeStreams describes a streams group. If there is none with this id, done gets
// ErrGroupNotFound.
func (c *Coordinator) DescribeStreams(id string, done func(streams.Description, error)) {
	var d streams.Description
	if id == "" {
		done(d, ErrInvalidGroupID)
		return
	}

	ask(c, id, done, func(s *shard, done func(streams.Description, error)) {
		sg, err := s.findStreamsGroup(id, false)
		if err != nil {
			s.Reply(func() { done(d, err) })
			return
		}

		sg.enqueue(operation{
			run: func(*consumer.Change) error {
				d = sg.state.Describe(sg.env)
				if !sg.state.Written() {
					return NotFound(id)
				}
				return nil
			},
			done: func(err error) { done(d, err) },
		})
	})
}

// joinClassic makes an empty streams group a classic one with the same offsets, and then handles
// the join again. It returns an error, or answers with done.
func (sg *streamsGroup) joinClassic(req *JoinRequest, done func(JoinResult, error)) error {
	if sg.queueFull() {
		return ErrNotAvailable
	}

	s := sg.shard
	g := sg.group
	var classic *classicGroup
	sg.enqueue(operation{
		alone: true,
		run: func(ch *consumer.Change) error {
			switch {
			case sg.size() > 0:
				return ErrInconsistentProtocol
			case req.Member != "":
				return ErrUnknownMember
			}

			sg.settle(ch, false)
			emptySince := sg.state.EmptySince()
			sg.state.Clear(ch)

			// As in makeEmptyClassic, offset retention counts from when the last member left.
			if emptySince > 0 && g.hasOffsets() {
				classic = s.newClassicGroup(g, emptySince)
				classic.consumersLeft = emptySince
				ch.Records = append(ch.Records, consumer.Record(classic.record(g.id)))
			}
			return nil
		},
		then: func() { g.classic = cmp.Or(classic, g.classic) },
		done: func(err error) {
			if err != nil {
				done(JoinResult{Member: req.Member}, err)
				return
			}
			s.coordinator.Join(*req, done)
		},
	})
	return nil
}

// The methods of protocol.

func (sg *streamsGroup) active() bool          { return sg.group.streams == sg }
func (sg *streamsGroup) size() int             { return sg.state.Size() }
func (sg *streamsGroup) has(id string) bool    { return sg.state.Has(id) }
func (sg *streamsGroup) epoch(id string) int32 { return sg.state.Epoch(id) }

func (sg *streamsGroup) remove(ch *consumer.Change, id string) { sg.state.Remove(ch, id) }
func (sg *streamsGroup) settle(ch *consumer.Change, assigns bool) {
	sg.state.Settle(ch, sg.env, assigns)
}

func (sg *streamsGroup) missedStep(sess *session) bool {
	_, mustRevoke := sg.state.Revoking(sess.id)
	if mustRevoke {
		sg.shard.log.Info("a member did not revoke its tasks within the rebalance timeout",
			"group", sg.group.id, "member", sess.id, "epoch", sg.epoch(sess.id))
	}
	return mustRevoke
}

func (sg *streamsGroup) begin() func(*consumer.Change) ([]coord.Record, error) {
	c := sg.shard.coordinator
	before := sg.state.Bytes()
	planned := sg.state.Planned()
	sg.env = &streams.Env{
		Settings:     c.cfg.Streams(sg.group.id),
		Topics:       c.topics(),
		Now:          c.Now(),
		WallTime:     c.WallTime(),
		MaxDescribed: c.cfg.Limits.GroupBytes,
		MaxBytes:     before + min(c.headroom().forMembers(sg.group), math.MaxInt-before),
	}

	return func(ch *consumer.Change) (records []coord.Record, err error) {
		// A change may use the reserve, unless it more than doubles the number of tasks in the target.
		budget := c.headroom().reserve()
		if sg.state.Planned() > 2*planned {
			budget = c.headroom().free()
			if len(sg.group.offsets) > 0 || sg.group.returned { // The reserve is for applications that have run before.
				budget = c.headroom().forMembers(sg.group)
			}
		}
		if sg.state.Bytes()-before > budget {
			return nil, errNoMemory
		}

		// Once the streams group is in the log, it replaces the record of the classic group that it was before.
		if sg.state.Written() {
			records = classicKind{sg.group}.tombstones()
		}
		return append(records, logRecords(ch.Records)...), nil
	}
}

func (sg *streamsGroup) ended(err error, proceed func()) {
	if err == nil && sg.state.Written() && sg.group.classic.hasRecord() {
		sg.group.classic = sg.shard.newClassicGroup(sg.group, sg.shard.coordinator.WallTime())
	}
	if errors.Is(err, errNoMemory) {
		sg.state.Shrink()
	}
	proceed()
}

func (sg *streamsGroup) idle() {
	sg.env = nil // It would keep old topics in memory.
	if !sg.inUse() && !sg.state.Written() {
		sg.group.streams = nil
	}
}

// The methods of kind.

func (sg *streamsGroup) listed() Listed {
	return Listed{sg.group.id, TypeStreams, sg.state.State(sg.shard.coordinator.topics()), TypeStreams}
}

func (sg *streamsGroup) hasOnlyOffsets() bool             { return false }
func (sg *streamsGroup) deletable() bool                  { return !sg.inUse() }
func (sg *streamsGroup) tombstones() []coord.Record       { return logRecords(sg.state.Tombstones()) }
func (sg *streamsGroup) memory() int                      { return sg.state.Bytes() + memberBytes*sg.size() }
func (sg *streamsGroup) unloaded(*shard)                  { sg.failQueue() }
func (sg *streamsGroup) changing() bool                   { return false }
func (sg *streamsGroup) checkDeleteOffsets() error        { return nil }
func (sg *streamsGroup) subscriptions() func(string) bool { return sg.state.Reads }

func (sg *streamsGroup) loaded(s *shard) {
	timeout := s.coordinator.cfg.Streams(sg.group.id).SessionTimeout
	for _, id := range sg.state.Members() {
		sg.renewSession(id, timeout, true)
	}
}

// resume runs Settle on an empty group, because the log may lack the end of the group's last change, which has the time
// for EmptySince.
func (sg *streamsGroup) resume(*shard) {
	if sg.size() == 0 {
		sg.enqueue(operation{run: func(*consumer.Change) error { return nil }, done: func(error) {}})
	}
}

func (sg *streamsGroup) checkCommit(_ *shard, req *CommitRequest) error {
	switch {
	case req.Generation < 0 && sg.size() == 0:
		return nil // The sender is an administrator.
	case !sg.has(req.Member):
		return ErrUnknownMember
	case req.Version < commitWithEpochsVersion:
		return consumer.ErrUnsupportedVersion
	}

	for _, p := range req.Partitions {
		if err := sg.state.CheckCommit(req.Member, req.Generation, p.Topic, p.Partition); err != nil {
			return err
		}
	}
	return nil
}

func (sg *streamsGroup) checkTransactional(s *shard, req *TxnCommitRequest) error {
	return checkAsCommit(sg, s, req)
}

func (sg *streamsGroup) checkFetch(req *FetchRequest) error {
	switch {
	case req.Member == nil && req.Epoch < 0:
		return nil // The sender does not claim to be a member.
	case req.Member == nil || !sg.has(*req.Member):
		return ErrUnknownMember
	case req.Epoch != sg.epoch(*req.Member):
		return consumer.ErrStaleMemberEpoch
	}
	return nil
}

func (sg *streamsGroup) retention(*shard) unusedSinceFunc {
	if sg.writing {
		return nil
	}
	return func(topic string, o *offset) (int64, bool) {
		return max(o.committed, sg.state.EmptySince()), !sg.state.Reads(topic)
	}
}
