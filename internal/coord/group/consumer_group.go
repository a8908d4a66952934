package group

import (
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// consumerGroup is the state of a group under the consumer protocol (KIP-848). It implements
// protocol.
type consumerGroup struct {
	membership
	state *consumer.Group
	// replacesClassic says that the group is still a classic group, possibly with members. The first change
	// that is written makes it a consumer group.
	replacesClassic bool
	downgradeTried  int32 // the group's epoch at the last attempt to become a classic group
	// downgrading says that the change that makes the group a classic group is being written.
	downgrading bool
}

// env returns the inputs of a consumer group's decisions.
func (c *Coordinator) env() *consumer.Env {
	settings := &c.cfg.Settings
	return &consumer.Env{
		Topics:       c.topics(),
		Now:          c.WallTime(),
		MaxSize:      settings.ConsumerMaxSize,
		MaxBytes:     c.cfg.Limits.GroupBytes,
		FreeBytes:    c.headroom().free(),
		ReserveBytes: c.headroom().reserve(),
		RegexRefresh: settings.ConsumerRegexRefresh,
		Assignors:    settings.ConsumerAssignors,
		NewID:        c.cfg.NewID,
		NoNewTopics:  c.cfg.HidesTopics != nil && c.cfg.HidesTopics(),
	}
}

// joinEnv is env for a request that may add a member to a group.
func (s *shard) joinEnv(g *group) *consumer.Env {
	env := s.coordinator.env()
	env.FreeBytes = s.coordinator.headroom().forMembers(g)
	return env
}

// errNoMemory rejects a request that would exceed Limits.Bytes.
var errNoMemory = consumer.ErrNoMemory

func newConsumerGroup(s *shard, g *group) *consumerGroup {
	c := &consumerGroup{state: consumer.New(g.id)}
	c.membership = newMembership(s, g, c)
	return c
}

// The methods of protocol.

func (c *consumerGroup) active() bool          { return c.group.consumer == c }
func (c *consumerGroup) size() int             { return c.state.Size() }
func (c *consumerGroup) has(id string) bool    { return c.state.Member(id) != nil }
func (c *consumerGroup) epoch(id string) int32 { return c.state.Current(id).Epoch }

func (c *consumerGroup) remove(ch *consumer.Change, id string) { c.state.Remove(ch, id) }

func (c *consumerGroup) settle(ch *consumer.Change, assigns bool) {
	c.state.Settle(ch, c.shard.coordinator.env(), assigns)
}

func (c *consumerGroup) begin() func(*consumer.Change) ([]coord.Record, error) {
	s := c.shard
	g := c.group
	before := consumer.UsageOf(c.state)

	return func(ch *consumer.Change) ([]coord.Record, error) {
		if ch.Size() > coord.BatchBytes {
			ch.EpochFirst()
		}

		// A group can't work without assignments. So a small group's change is never rejected for lack of memory.
		if before.Exceeded(c.state, s.coordinator.headroom().reserve()) && c.state.Bytes() > memberBytes*c.state.Size() {
			return nil, errNoMemory
		}

		s.endClassicWaits(g)
		return changeRecords(g, ch), nil
	}
}

func (c *consumerGroup) ended(err error, proceed func()) {
	s := c.shard
	g := c.group
	c.downgrading = false
	if err == nil && c.replacesClassic {
		c.replacesClassic = false
		g.classic = s.newClassicGroup(g, s.coordinator.WallTime())
	}

	// The classic group still has members if the change should have made it a consumer group
	// (upgrade). It stays a classic group then, and the requests in the queue are handled again
	// from the beginning (errNowClassic).
	staysClassic := err != nil && len(g.classic.members) > 0
	var waiting []operation
	if staysClassic {
		waiting = c.queue
		c.queue = nil
	}

	proceed()
	if staysClassic && !errors.Is(err, errNoMemory) { // errNoMemory occurs before endClassicWaits has run.
		s.revertToClassic(g)
	}
	s.restartOps(waiting)
}

func (c *consumerGroup) idle() {
	switch {
	case !c.inUse() && !c.state.Written():
		c.group.consumer = nil // Every attempt to join was rejected.
	case c.shard.mayDowngrade(c.group):
		c.shard.downgrade(c.group)
	}
}

// changeRecords returns the records to write for a change. It orders them so that the log has all members at any time,
// even if only the first batches of the change are written:
//
//   - In a downgrade of several batches, the classic group's record comes first, and only tombstones follow.
//   - The first change of a group that was a classic group also deletes the classic group's record. If the classic
//     group has members, that tombstone comes last and completes the upgrade (see dropConsumerGroup).
func changeRecords(g *group, ch *consumer.Change) []coord.Record {
	records := logRecords(ch.Records)
	if g.consumer.downgrading {
		if ch.Size() <= coord.BatchBytes {
			return records
		}
		classic := records[len(records)-1]
		tombstones := slices.DeleteFunc(records, func(r coord.Record) bool { return r.Value != nil })
		return slices.Insert(tombstones, 0, classic)
	}

	if !g.consumer.replacesClassic || !g.classic.hasRecord() {
		return records
	}

	// Without members the tombstone comes first, because the change may have a new record of an empty classic group.
	at := 0
	if len(g.classic.members) > 0 {
		at = len(records)
	}
	return slices.Insert(records, at, coord.Record{Key: groupKey(g.id)})
}

// DescribeConsumer describes a consumer group. If there is none with this id, done gets
// ErrGroupNotFound.
func (c *Coordinator) DescribeConsumer(id string, done func(consumer.Description, error)) {
	if id == "" {
		done(consumer.Description{}, ErrInvalidGroupID)
		return
	}

	ask(c, id, done, func(s *shard, done func(consumer.Description, error)) {
		g, err := s.find(id)
		switch {
		case err != nil: // A group that is being deleted is reported as missing too.
			err = NotFound(id)
		case g.consumer == nil:
			err = wrongType(id, TypeConsumer)
		case g.consumer.queueFull():
			err = ErrNotAvailable
		}
		if err != nil {
			s.Reply(func() { done(consumer.Description{}, err) })
			return
		}

		var d consumer.Description
		state := g.consumer.state
		g.consumer.enqueue(operation{
			run: func(*consumer.Change) error {
				d = state.Describe(s.coordinator.cfg.Settings.ConsumerAssignors)
				return nil
			},
			done: func(err error) {
				if errors.Is(err, errNowClassic) {
					c.DescribeConsumer(id, done)
					return
				}
				done(d, err)
			},
		})
	})
}

// checkConsumerCommit returns nil if the sender of a commit may commit offsets of a consumer group.
func (s *shard) checkConsumerCommit(g *group, req *CommitRequest) error {
	topics := s.coordinator.topics()
	partitions := make([]consumer.Partition, 0, len(req.Partitions))
	for _, p := range req.Partitions {
		if t := topics.Named(p.Topic); t != nil {
			partitions = append(partitions, consumer.Partition{Topic: t.ID, Index: p.Partition})
		}
	}
	return g.consumer.state.CheckCommit(req.Member, req.Generation, req.Version, partitions)
}
