package multiraft

import (
	"cmp"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// A replica whose Raft group has permanently lost its majority can continue alone. It is given a
// synthetic append from a fictitious leader, which commits the whole log and a membership change
// that removes all other members. So raft stores and applies these entries like any others.

// takeOverContext marks that change. It is valid for any configuration, a joint one too.
const takeOverContext = "take over"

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
	r := s.Replica
	r.shard.post(event{r: r, kind: evFunc, refuse: func(err error) { done(Position{}, err) }, fn: func() { done(s.position(), nil) }})
}

func (s Survivor) position() Position {
	r := s.Replica
	r.process() // gives the log the entries that raft has accepted
	p := Position{Term: r.rn.BasicStatus().Term, LastIndex: r.log.LastIndex(), Copying: r.staging != nil || r.installing}
	p.LastTerm, _ = r.log.Term(p.LastIndex)
	return p
}

// FirstUncommitted returns the index of the first entry that matches and is not known to be
// committed, math.MaxUint64 if there is none. It may read the disk.
func (s Survivor) FirstUncommitted(match func(raftpb.Entry) bool) (uint64, error) {
	r := s.Replica
	for next, end := r.commit.Load()+1, r.log.LastIndex()+1; next < end; {
		entries, err := r.log.Entries(next, end, uint64(r.svc.cfg.PrefetchBytes))
		if err != nil {
			return 0, err
		}
		if i := slices.IndexFunc(entries, match); i >= 0 {
			return entries[i].Index, nil
		}
		next += uint64(len(entries))
	}
	return math.MaxUint64, nil
}

// LastUnapplied returns the last entry that matches, or the zero entry if that is applied or there
// is none. It may read the disk.
func (s Survivor) LastUnapplied(match func(raftpb.Entry) bool) (raftpb.Entry, error) {
	r := s.Replica
	for i := r.log.LastIndex(); i > r.AppliedIndex(); i-- {
		entries, err := r.log.Entries(i, i+1, math.MaxUint64)
		if err == nil && match(entries[0]) {
			return entries[0], nil
		}
		if err != nil && i > r.AppliedIndex() {
			return raftpb.Entry{}, err
		}
	}
	return raftpb.Entry{}, nil
}

// TakeOver commits the entries below an index, and drops the others. It then appends two entries of term: an entry with
// data, and the change that makes this replica the only member. term must be above all earlier terms. The caller
// repeats the call until the replica leads in a later term.
func (s Survivor) TakeOver(term, below uint64, data []byte) {
	r := s.Replica
	r.shard.post(event{r: r, kind: evFunc, fn: func() {
		r.wake()
		at := s.position()
		_, applied := r.settled()
		switch {
		case at.Copying, at.LastTerm > term:
			return
		case at.LastTerm == term && r.commit.Load() == at.LastIndex && !applied:
			return
		case at.LastTerm == term && applied && slices.Equal(r.MemberIDs(), []uint64{r.id}):
			if r.rn.BasicStatus().RaftState == raft.StateFollower {
				_ = r.rn.Campaign() // it would campaign after an election timeout in any case
			}
			return
		}
		last := min(at.LastIndex, below-1)
		lastTerm, _ := r.log.Term(last)
		alone := raftpb.ConfChangeV2{Context: []byte(takeOverContext), Changes: []raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode, NodeID: r.id}}}
		change, _ := alone.Marshal() // it can't fail
		r.step(raftpb.Message{
			Type: raftpb.MsgApp, From: nobody, To: r.id, Term: max(term, at.Term), Index: last, LogTerm: lastTerm, Commit: last + 2,
			Entries: []raftpb.Entry{
				{Term: term, Index: last + 1, Data: data},
				{Term: term, Index: last + 2, Type: raftpb.EntryConfChangeV2, Data: change},
			},
		})
		_ = r.rn.ForgetLeader() // a follower never refuses that
	}})
}

// discardMembers carries out the membership change of TakeOver, which raft needs as several steps. It applies all steps
// except the last, and returns the last step for the caller to apply.
func (r *Replica) discardMembers(add raftpb.ConfChangeSingle) raftpb.ConfChangeV2 {
	cs := r.confs.last()
	if len(cs.Voters) == 0 { // a new replica, which has not got its first snapshot
		return raftpb.ConfChangeV2{Changes: []raftpb.ConfChangeSingle{add}}
	}
	if len(cs.VotersOutgoing) > 0 {
		cs = *r.rn.ApplyConfChange(raftpb.ConfChangeV2{})
	}
	joint := raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit, Changes: []raftpb.ConfChangeSingle{add}}
	for _, id := range slices.Concat(cs.Voters, cs.Learners) {
		if id != add.NodeID {
			joint.Changes = append(joint.Changes, raftpb.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: id})
		}
	}
	r.rn.ApplyConfChange(joint)
	return raftpb.ConfChangeV2{}
}
