package group

import (
	"cmp"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/rebalances"
)

// membership runs a group whose assignments the coordinator computes. It has the operations that wait to change the
// group, and the sessions of its members (sessions.go). What differs between the types of groups is behind the
// interface protocol.
//
// The group is changed in these steps:
//
//  1. The operations of clients wait in the queue while an earlier change is being written.
//  2. runQueue runs many of them as one change, and changes the group in memory at once. So a few
//     writes and computed assignments are enough when thousands of members join at the same time.
//  3. write writes the change. If that fails, the change is undone.
//  4. The clients are answered.
type membership struct {
	shard    *shard
	group    *group
	protocol protocol

	sessions map[string]*session // by member id
	queue    []operation
	writing  bool // a change is being written
}

// protocol is a type of group, as membership sees it. The shard's lock is held.
type protocol interface {
	// active reports whether the group still is of this type, with this state.
	active() bool
	// size returns the number of members.
	size() int
	// has reports whether a member exists.
	has(member string) bool
	// remove removes a member that has timed out.
	remove(ch *consumer.Change, member string)
	// epoch returns the epoch of a member.
	epoch(member string) int32
	// groupEpoch and identity let runObserved find the cause of a rebalance.
	groupEpoch() int32
	identity(member string) consumer.Identity
	// missedStep reports whether a member whose rebalance timer was due must be removed.
	missedStep(sess *session) bool

	// begin is called before the operations of a change run. The function that it returns is called if the change has
	// records. That function returns the records to write, or an error that rejects the change.
	begin() func(ch *consumer.Change) ([]coord.Record, error)
	// settle gives the group an epoch that includes the change. If assigns is set, it also computes the target
	// assignment.
	settle(ch *consumer.Change, assigns bool)
	// ended is called when a change is committed, or with an error when it is undone. It must call
	// proceed, which answers the operations and runs the next ones.
	ended(err error, proceed func())
	// idle is called when no operation can run.
	idle()
}

// operation is a request that reads or changes a group.
type operation struct {
	// member is the id of the member that the operation is about, empty if it is about the group. A
	// change has at most one operation per member: the next operation must see the result of this
	// one's assigned function.
	member string
	// cause has what is known beforehand about a rebalance that the operation may begin. runObserved adds the rest.
	cause adminapi.Rebalance
	// alone keeps later operations out of the change, so that the callback then sees the group as run
	// left it.
	alone bool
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

func newMembership(s *shard, g *group, p protocol) membership {
	return membership{shard: s, group: g, protocol: p, sessions: map[string]*session{}}
}

// inUse reports whether the group has members, or operations that are not finished.
func (m *membership) inUse() bool { return m.protocol.size() > 0 || m.writing || len(m.queue) > 0 }

// queueFull reports whether new client requests must be rejected because too many are queued.
func (m *membership) queueFull() bool {
	return len(m.queue) >= m.shard.coordinator.cfg.Limits.MemberIDs
}

// enqueue adds an operation to the queue. It runs at once if no change is being written.
func (m *membership) enqueue(op operation) {
	m.queue = append(m.queue, op)
	m.runQueue()
}

// failQueue answers the queued operations, because the partition is being unloaded.
func (m *membership) failQueue() {
	for _, op := range m.queue {
		m.shard.Reply(func() { op.done(ErrNotCoordinator) })
	}
	m.queue = nil
}

// maxOps is the maximum number of operations in one change. Other groups wait while a change is
// computed.
const maxOps = 500

// runQueue runs the queued operations and writes their change. It continues until a write is in flight or the queue is
// empty.
func (m *membership) runQueue() {
	for m.protocol.active() && !m.writing && len(m.queue) > 0 {
		w := &changeWrite{
			change:      &consumer.Change{},
			records:     m.protocol.begin(),
			epochBefore: m.protocol.groupEpoch(),
		}
		m.runOps(w, m.queue[:min(len(m.queue), maxOps)])
		m.queue = coord.Trim(slices.Delete(m.queue, 0, len(w.ops)))

		if len(w.change.Records) == 0 {
			w.answer(m.shard, nil)
			continue
		}
		m.write(w)
	}

	if m.protocol.active() {
		m.protocol.idle()
	}
	m.shard.discardUnused(m.group)
}

// runOps runs the first of ops as one change, and adds them to w. It stops before a second operation of the same
// member, after an operation that must be alone, or when the change fills a batch.
func (m *membership) runOps(w *changeWrite, ops []operation) {
	g := m.group
	members := make(map[string]bool, len(ops))
	assigns := false // an operation needs the target assignment
	size := 0        // of the records that have been counted, in bytes
	counted := 0

	for _, op := range ops {
		if members[op.member] {
			break
		}
		members[op.member] = op.member != "" // Any number of operations may be about the whole group.

		err := ErrNotAvailable
		if !g.deleting {
			err = m.runObserved(w, op)
		}
		if errors.Is(err, errNoMemory) {
			err = m.shard.noMemory(g.id, "no memory for a group's member")
		}
		if err == nil && op.assigned != nil {
			assigns = true
		}
		w.ops = append(w.ops, op)
		w.errs = append(w.errs, err)

		counted = min(counted, len(w.change.Records))
		for ; counted < len(w.change.Records); counted++ {
			size += w.change.Records[counted].Size()
		}
		if op.alone || size >= coord.BatchBytes {
			break
		}
	}
	if g.deleting {
		return
	}

	m.protocol.settle(w.change, assigns)
	for i, op := range w.ops {
		if w.errs[i] == nil && op.assigned != nil {
			w.errs[i] = op.assigned(w.change)
		}
	}
}

// changeWrite is a change that is being written, with the operations that made it.
type changeWrite struct {
	change  *consumer.Change
	records func(*consumer.Change) ([]coord.Record, error) // see protocol.begin
	ops     []operation
	errs    []error // by operation: the result of its run

	epochBefore int32            // the group epoch before the change
	cause       rebalances.Event // of the next epoch, if the change begins one
}

// write writes a change, which is already made in memory. There are three outcomes:
//
//   - It is committed.
//   - It is not in the log, or the protocol rejects it. Then it is undone.
//   - The shard's state is dropped meanwhile. Then the operations are only answered.
//
// No other change of the group is made until the outcome is known.
func (m *membership) write(w *changeWrite) {
	m.writing = true
	inFlight := m.group.beginWrite(nil)

	records, err := w.records(w.change)
	if err != nil {
		m.changeEnded(w, inFlight, err)
		return
	}

	s := m.shard
	s.AppendInOrder(records, func(partly bool, err error) {
		if partly {
			// The log has only part of the change. A coordinator can load that state, but it does not match the group
			// in memory, either with or without the change.
			s.log.Warn("loading groups again: a consumer group's change was not written as a whole",
				"group", m.group.id, "error", err)
			s.Reload()
			w.dropped(s, ErrNotCoordinator)
			return
		}
		m.changeEnded(w, inFlight, err)
	}, func(err error) { w.dropped(s, err) })
}

// changeEnded is called when a change is committed, or with an error when none of it is in the log. It answers the
// change's operations, and runs the next ones.
func (m *membership) changeEnded(w *changeWrite, inFlight *write, err error) {
	s := m.shard
	g := m.group

	m.writing = false
	g.endWrite(inFlight)
	if err != nil {
		w.change.Undo()
	}

	var clientErr error
	switch {
	case err == nil:
		m.recordChange(w)
	case errors.Is(err, errNoMemory):
		clientErr = s.noMemory(g.id, "no memory for a group's assignments")
	default:
		s.log.Warn("a consumer group's change could not be written", "group", g.id, "error", err)
		clientErr = coord.ClientError(err, ErrGroupTooLarge)
	}

	m.protocol.ended(err, func() {
		w.answer(s, clientErr)
		m.endSessions()
		m.runQueue()
		s.writeEnded(g)
	})
}

// logRecords converts the records of a change.
func logRecords(changed []consumer.Record) []coord.Record {
	records := make([]coord.Record, len(changed))
	for i, r := range changed {
		records[i] = coord.Record(r)
	}
	return records
}

// dropped answers the operations of a change whose shard has dropped its state. err is nil if
// the change is committed nevertheless.
func (w *changeWrite) dropped(s *shard, err error) {
	for i, op := range w.ops {
		s.Reply(func() { op.done(cmp.Or(w.errs[i], err)) })
	}
}

// answer answers the operations of a change. err says why the change is not in the log, nil if
// it is.
func (w *changeWrite) answer(s *shard, err error) {
	for i, op := range w.ops {
		outcome := cmp.Or(w.errs[i], err)
		if outcome == nil && op.then != nil {
			op.then()
		}
		s.Reply(func() { op.done(outcome) })
	}
}
