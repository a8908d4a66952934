package multiraft

import (
	"cmp"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
)

// A replica whose Raft group has permanently lost its majority can continue alone. It is given a
// synthetic append from a fictitious leader, which commits the whole log and a membership change
// that removes all other members. So raft stores and applies these entries like any others.

// nobody is the replica id of the leader that does not exist.
const nobody = math.MaxInt64

// Survivor is a replica that may continue its Raft group alone. Its member list names no other replica, so it receives
// no messages.
type Survivor struct{ Replica *Replica }

// Position describes the end of a replica's log.
type Position struct {
	Term                uint64 // the highest that the replica has seen
	LastTerm, LastIndex uint64 // of its last entry
	// Copying says that a snapshot is being fetched or installed, which may still change the log.
	Copying bool
}

// Compare orders logs as an election does: by their last term, and then by their length.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.LastTerm, o.LastTerm), cmp.Compare(p.LastIndex, o.LastIndex))
}

// Position passes the end of the replica's log to done, which is called once, on the shard. If the replica is
// fenced or stopped, done gets ErrFenced or ErrStopped.
func (s Survivor) Position(done func(Position, error)) {
	refuse := func(err error) { done(Position{}, err) }
	s.Replica.request(refuse, func(d *driver) { done(d.position(), nil) })
}

func (d *driver) position() Position {
	d.process() // gives the log the entries that raft has accepted

	p := Position{
		Term:      d.rn.BasicStatus().GetTerm(),
		LastIndex: d.log.LastIndex(),
		Copying:   d.catchUp.Copying(),
	}
	p.LastTerm, _ = d.log.Term(p.LastIndex) // the log always knows the term of its last index
	return p
}

// FirstUncommitted returns the index of the first entry that matches and is not known to be
// committed, math.MaxUint64 if there is none. It may read the disk.
func (s Survivor) FirstUncommitted(match func(*raftpb.Entry) bool) (uint64, error) {
	r := s.Replica
	next := r.journal.Commit() + 1
	end := r.log.LastIndex() + 1

	for next < end {
		entries, err := r.log.Entries(next, end, uint64(r.svc.cfg.PrefetchBytes))
		if err != nil {
			return 0, err
		}
		if i := slices.IndexFunc(entries, match); i >= 0 {
			return entries[i].GetIndex(), nil
		}
		next += uint64(len(entries))
	}
	return math.MaxUint64, nil
}

// LastUnapplied returns the last entry that matches, or nil if that is applied or there
// is none. It may read the disk.
func (s Survivor) LastUnapplied(match func(*raftpb.Entry) bool) (*raftpb.Entry, error) {
	r := s.Replica
	for index := r.log.LastIndex(); index > r.AppliedIndex(); index-- {
		entries, err := r.log.Entries(index, index+1, math.MaxUint64)
		if err == nil && match(entries[0]) {
			return entries[0], nil
		}

		// An entry that was applied meanwhile may have left the log, which is no error.
		if err != nil && index > r.AppliedIndex() {
			return nil, err
		}
	}
	return nil, nil
}

// TakeOver commits the entries below an index, and drops the others. It then appends two entries of term: an entry with
// data, and the change that makes this replica the only member. term must be above all earlier terms. The caller
// repeats the call until the replica leads in a later term.
func (s Survivor) TakeOver(term, below uint64, data []byte) {
	s.Replica.post(takeover{term: term, below: below, data: data}.advance)
}

// takeover has the arguments of a call of TakeOver.
type takeover struct {
	term, below uint64
	data        []byte
}

// advance takes the next step of TakeOver, on the shard. The call is repeated, also after a restart, so the log is the
// only record of how far the takeover has come. Nothing but the takeover writes entries of term.
func (t takeover) advance(d *driver) {
	d.wake()
	at := d.position()

	superseded := at.LastTerm > t.term
	appended := at.LastTerm == t.term
	allCommitted := d.journal.Commit() == at.LastIndex
	_, allApplied := d.settled()
	alone := slices.Equal(d.replica.MemberIDs(), []uint64{d.id})

	switch {
	case at.Copying || superseded:
	// 1. It is too early or too late to append. A snapshot may still replace the log, and a later call will see
	// the result. Or the log has an entry of a later term, usually this replica's own no-op as the new leader.
	// No entry of term may follow that.

	case appended && allCommitted && !allApplied:
	// 2. An earlier call has appended, and the applier is still at work. The configuration shows only afterwards
	// whether the membership change is in the log. Without this wait every call would append two more entries.

	case appended && allApplied && alone:
		// 3. The membership change is in force, and only the election is missing. The replica wins it with its own
		// vote. A candidate is left alone, because a new campaign would discard the vote that it is writing.
		if d.rn.BasicStatus().RaftState == raft.StateFollower {
			_ = d.rn.Campaign() // it would campaign after an election timeout in any case
		}

	default:
		// This is the first call, or a crash has left only a part of an earlier call's write: the log ends in term,
		// but lacks the membership change or its commit index. Then both entries are appended again, so the state
		// machine may get data more than once.
		t.appendEntries(d, at)
	}
}

// appendEntries gives raft the fictitious leader's append, with the two entries of TakeOver.
func (t takeover) appendEntries(d *driver, at Position) {
	// Entries above the commit index are kept too, because the lost majority may have acknowledged them to clients.
	last := min(at.LastIndex, t.below-1)
	lastTerm, _ := d.log.Term(last)

	change, _ := membership.Encode(membership.TakeOver(d.id)) // it can't fail
	entries := []*raftpb.Entry{
		{Term: new(t.term), Index: new(last + 1), Data: t.data},
		{Term: new(t.term), Index: new(last + 2), Type: raftpb.EntryConfChangeV2.Enum(), Data: change},
	}

	d.step(&raftpb.Message{
		Type:    raftpb.MsgApp.Enum(),
		From:    new(uint64(nobody)),
		To:      new(d.id),
		Term:    new(max(t.term, at.Term)), // raft ignores an append from a term below its own
		Index:   new(last),
		LogTerm: new(lastTerm),
		Entries: entries,
		Commit:  new(last + uint64(len(entries))),
	})

	// Raft now takes the sender for its leader, which must not be published.
	_ = d.rn.ForgetLeader() // a follower never refuses that
}
