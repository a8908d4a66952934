package group

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/group/consumer"
)

// consumerGroup is the state of a group under the consumer protocol (KIP-848): its state machine,
// the operations that wait to change it, and the sessions of its members.
//
// The group is changed in these steps:
//
//  1. The operations of clients wait in the queue while an earlier change is being written.
//  2. runQueue runs many of them as one change, and changes the group in memory at once. So a few
//     writes and computed assignments are enough when thousands of members join at the same time.
//  3. writeChange writes the change. If that fails, the change is undone.
//  4. The clients are answered.
type consumerGroup struct {
	state    *consumer.Group
	sessions map[string]*session
	queue    []consumerOp
	writing  bool
	// replacesClassic: the group is still a classic group, possibly with members. The first change
	// that is written makes it a consumer group.
	replacesClassic bool
	downgradeTried  int32 // the group's epoch at the last attempt to become a classic group
	// downgrading: the change that makes the group a classic group is being written.
	downgrading bool
}

// consumerOp is an operation on a consumer group.
type consumerOp struct {
	// member is the id of the member that the operation is about, empty if it is about the group. A
	// change has at most one operation per member: the next operation must see the result of this
	// one's assigned function.
	member string
	// run reads or changes the group. An error is the client's answer. It does not undo run's
	// additions to the change: either run has undone them itself (Change.Try), or they are to be
	// written in any case, like a new epoch.
	run func(ch *consumer.Change) error
	// assigned is called after run, if run succeeded, and after the run functions of all other
	// operations of the change. By then the group has an epoch and a target that include all these
	// operations. It may be nil.
	assigned func(ch *consumer.Change) error
	// then is called once the changes of run are committed, if run succeeded. It may be nil.
	then func()
	// done gets the outcome. It is called without the lock.
	done func(error)
}

func newConsumerGroup(id string) *consumerGroup {
	return &consumerGroup{state: consumer.New(id), sessions: map[string]*session{}}
}

// inUse reports whether the group has members, or operations that are not finished.
func (c *consumerGroup) inUse() bool { return c.state.Size() > 0 || c.writing || len(c.queue) > 0 }

// env returns the inputs of a consumer group's decisions.
func (c *Coordinator) env() *consumer.Env {
	set := &c.cfg.Settings
	return &consumer.Env{Topics: c.topics(), Now: c.WallTime(), MaxSize: set.ConsumerMaxSize, MaxBytes: c.cfg.Limits.GroupBytes,
		FreeBytes: c.freeMemory(), ReserveBytes: c.reserveMemory(),
		Assignors: set.ConsumerAssignors, NewID: c.cfg.NewID, NoNewTopics: c.cfg.HidesTopics != nil && c.cfg.HidesTopics()}
}

// enqueue adds an operation to a consumer group's queue. It runs at once if no change is being
// written.
func (s *shard) enqueue(g *group, op consumerOp) {
	g.consumer.queue = append(g.consumer.queue, op)
	s.runQueue(g)
}

// maxOps is the maximum number of operations in one change. Other groups wait while a change is
// computed.
const maxOps = 500

// runQueue runs the operations that wait, as one change, and writes that.
func (s *shard) runQueue(g *group) {
	for c := g.consumer; c != nil && !c.writing && len(c.queue) > 0; c = g.consumer {
		w := &changeWrite{change: &consumer.Change{}, before: consumer.UsageOf(c.state)}
		s.runOps(g, w, c.queue[:min(len(c.queue), maxOps)])
		c.queue = coord.Trim(slices.Delete(c.queue, 0, len(w.ops)))
		if len(w.change.Records) == 0 {
			s.answerOps(w, nil)
			continue
		}
		s.writeChange(g, w)
	}
	switch c := g.consumer; {
	case c != nil && !c.inUse() && !c.state.Written():
		g.consumer = nil // All that wanted to join were refused.
	case c != nil && s.mayDowngrade(g):
		s.downgrade(g)
	}
	s.discardUnused(g)
}

// runOps runs operations, as long as their change is not too large.
func (s *shard) runOps(g *group, w *changeWrite, ops []consumerOp) {
	state, assigns, size, counted := g.consumer.state, false, 0, 0
	members := make(map[string]bool, len(ops))
	for _, op := range ops {
		if members[op.member] {
			break
		}
		members[op.member] = op.member != ""
		err := ErrNotAvailable
		if !g.deleting {
			err = op.run(w.change)
		}
		assigns = assigns || err == nil && op.assigned != nil
		w.ops, w.errs = append(w.ops, op), append(w.errs, err)
		for counted = min(counted, len(w.change.Records)); counted < len(w.change.Records); counted++ {
			size += w.change.Records[counted].Size()
		}
		if size >= coord.BatchBytes {
			break
		}
	}
	if g.deleting {
		return
	}
	state.Settle(w.change, s.coordinator.env(), assigns)
	for i, op := range w.ops {
		if w.errs[i] == nil && op.assigned != nil {
			w.errs[i] = op.assigned(w.change)
		}
	}
}

// changeWrite is a change of a consumer group that is being written, with the operations that made
// it.
type changeWrite struct {
	change *consumer.Change
	before consumer.Usage
	ops    []consumerOp
	errs   []error // by operation: the result of its run
}

var errNoMemory = fmt.Errorf("%w: no memory for the group's growth", ErrNotAvailable)

// writeChange writes a change of a consumer group, which is already made in memory. There are three
// outcomes:
//
//   - It is committed (changeCommitted).
//   - It is not in the log, or the node has no memory for it. Then it is undone (changeRefused).
//   - The shard's state is dropped meanwhile. Then there is nothing to undo, and the operations are
//     only answered (changeDropped).
//
// No other change of the group is made until the outcome is known.
func (s *shard) writeChange(g *group, w *changeWrite) {
	c := g.consumer
	if w.change.Size() > coord.BatchBytes {
		w.change.EpochFirst()
	}
	c.writing = true
	under := g.beginWrite(nil)
	ended := func(partly bool, err error) {
		if partly {
			// The log has a group that a coordinator can load (Change.EpochFirst). It is not the
			// group in memory, neither with the change nor without it.
			s.log.Warn("loading groups again: a consumer group's change was not written as a whole", "group", g.id, "error", err)
			s.Reload()
			s.changeDropped(w, ErrNotCoordinator)
			return
		}
		c.writing, c.downgrading = false, false
		g.endWrite(under)
		if err != nil {
			s.changeRefused(g, c, w, err)
		} else {
			s.changeCommitted(g, c, w)
		}
	}
	// A group can't work without assignments. So a small group is never refused.
	if w.before.Exceeded(c.state, s.coordinator.reserveMemory()) && c.state.Bytes() > memberBytes*c.state.Size() {
		ended(false, errNoMemory)
		return
	}
	s.endClassicWaits(g)
	s.AppendInOrder(changeRecords(g, w.change), ended, func(err error) { s.changeDropped(w, err) })
}

// changeRecords returns the records to write for a change. The first change of a group that was a
// classic one also removes the classic group's record. If that has members, the tombstone comes
// last and completes the upgrade (dropConsumerGroup). In a downgrade of several batches the classic
// group's record comes first, and only tombstones follow. So the log has all members at any time.
func changeRecords(g *group, ch *consumer.Change) []coord.Record {
	records := make([]coord.Record, 0, len(ch.Records)+1)
	for _, r := range ch.Records {
		records = append(records, coord.Record(r))
	}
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
	at := 0 // The change may have a new record of an empty classic group.
	if len(g.classic.members) > 0 {
		at = len(records)
	}
	return slices.Insert(records, at, coord.Record{Key: groupKey(g.id)})
}

// changeCommitted answers the operations of a change that is in the log, and runs those that have
// arrived meanwhile.
func (s *shard) changeCommitted(g *group, c *consumerGroup, w *changeWrite) {
	if c.replacesClassic {
		c.replacesClassic = false
		g.classic = s.newClassicGroup(g, s.coordinator.WallTime())
	}
	s.answerOps(w, nil)
	c.endSessions(s, g)
	s.runQueue(g)
	s.writeEnded(g)
}

// changeRefused undoes a change that could not be written, and runs the operations that have
// arrived meanwhile.
func (s *shard) changeRefused(g *group, c *consumerGroup, w *changeWrite, err error) {
	s.log.Warn("a consumer group's change could not be written", "group", g.id, "error", err)
	w.change.Undo()
	// The classic group still has members if the change should have made it a consumer group
	// (upgrade). It stays a classic group then, and the requests in the queue are handled again
	// from the beginning (errNowClassic).
	staysClassic := len(g.classic.members) > 0
	var waiting []consumerOp
	if staysClassic {
		waiting = c.queue
		c.queue = nil
	}
	s.answerOps(w, coord.ClientError(err, ErrGroupTooLarge))
	c.endSessions(s, g)
	s.runQueue(g)
	s.writeEnded(g)
	if staysClassic && !errors.Is(err, errNoMemory) { // That is known before endClassicWaits.
		s.revertToClassic(g)
	}
	s.beginAnew(waiting)
}

// changeDropped answers the operations of a change whose shard has dropped its state. err is nil if
// the change is committed nevertheless.
func (s *shard) changeDropped(w *changeWrite, err error) {
	for i, op := range w.ops {
		s.Reply(func() { op.done(cmp.Or(w.errs[i], err)) })
	}
}

// answerOps answers the operations of a change. err says why the change is not in the log, nil if
// it is.
func (s *shard) answerOps(w *changeWrite, err error) {
	for i, op := range w.ops {
		e := cmp.Or(w.errs[i], err)
		if e == nil && op.then != nil {
			op.then()
		}
		s.Reply(func() { op.done(e) })
	}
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
		if errors.Is(err, ErrNotAvailable) || err == nil && g.consumer == nil {
			err = ErrGroupNotFound
		}
		if err == nil && len(g.consumer.queue) >= c.cfg.Limits.MemberIDs {
			err = ErrNotAvailable
		}
		if err != nil {
			s.Reply(func() { done(consumer.Description{}, err) })
			return
		}
		var d consumer.Description
		state := g.consumer.state
		s.enqueue(g, consumerOp{run: func(*consumer.Change) error {
			d = state.Describe(s.coordinator.cfg.Settings.ConsumerAssignors)
			return nil
		}, done: func(err error) {
			if errors.Is(err, errNowClassic) {
				c.DescribeConsumer(id, done)
				return
			}
			done(d, err)
		}})
	})
}

// checkConsumerCommit returns nil if the sender of a commit may commit offsets of a consumer group.
func (s *shard) checkConsumerCommit(g *group, req *CommitRequest) error {
	topics := s.coordinator.topics()
	at := make([]consumer.Partition, 0, len(req.Partitions))
	for _, p := range req.Partitions {
		if t := topics.Named(p.Topic); t != nil {
			at = append(at, consumer.Partition{Topic: t.ID, Index: p.Partition})
		}
	}
	return g.consumer.state.CheckCommit(req.Member, req.Generation, req.Version, at)
}
