package partition

import (
	"math/rand/v2"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// crowdOut lets the other group fill the log, until the replica's group has been carried forward
// and the file in which it began is free.
func (s *solo) crowdOut() {
	write := func(size int) {
		cp := wal.Checkpoint{Index: s.log.Group(otherLog).LastIndex() + 1, Term: 1, State: make([]byte, size)}
		s.log.Append(wal.Write{Group: otherLog, Install: &cp, Sync: true})
		s.work()
	}
	for n, before := 0, s.log.Stats().Carried; s.log.Stats().Carried == before; n++ {
		if n == 100 {
			s.t.Fatal("no group is carried forward")
		}
		write(48 << 10)
	}
	write(0)
}

// soloLeader keeps the last request of a replica that catches up.
type soloLeader struct{ asked []byte }

func (l *soloLeader) Send(_ int32, env transport.Envelope) { l.asked = env.Body }

// install has the replica fetch and install the snapshot of a new leader, whose log has these
// entries of batches after the committed ones. With whole, that log begins behind the replica's
// end, so that the replica needs a full copy in place of a delta.
func (s *solo) install(rng *rand.Rand, whole bool, data ...[]byte) {
	s.t.Helper()
	old := s.now()
	next := logged{term: old.term + 1, vote: (old.term + 1) % 3, entries: slices.Clone(old.entries[:s.committed-1])}
	st := state.Empty()
	st.Replica, st.Term, st.Start, st.End = s.self+1, next.term, s.p.LogStart(), next.end(s.committed)
	for i, d := range data {
		st.End = setOffsets(d, st.End, int32(next.term))
		next.entries = append(next.entries, &raftpb.Entry{Index: new(uint64(len(next.entries)) + 2), Term: new(next.term), Data: d})
		if whole && (i == 0 || rng.IntN(3) == 0) {
			st.Start = st.End
		}
	}
	st.Index, st.Origin = uint64(len(next.entries))+1, st.End
	snap := &raftpb.Snapshot{Data: st.Encode(), Metadata: &raftpb.SnapshotMetadata{Index: new(st.Index), Term: new(st.Term)}}
	start := st.Start
	s.stage(snap, func(r catchup.Request) catchup.Chunk {
		if rng.IntN(8) == 0 { // the leader deletes records meanwhile
			start = max(start, next.end(s.committed+rng.Uint64N(st.Index-s.committed+1)))
		}
		return next.chunk(r, start)
	})

	s.states = append(s.states, logged{term: next.term, vote: next.vote, entries: old.entries}, next)
	at := len(s.states) - 1
	s.log.Append(wal.Write{
		Group: soloLog, HardState: &raftpb.HardState{Term: new(next.term), Vote: new(next.vote), Commit: new(st.Index)}, Sync: true,
		Install: &wal.Checkpoint{Index: st.Index, Term: st.Term, State: snap.Data, Local: s.p.LocalFor(st.Index)},
		Done: func(err error) {
			if err == nil {
				s.acked = at
			}
		},
	})
	s.work()
	if s.acked != at {
		s.t.Fatal("the log has not taken the snapshot")
	}
	if err := s.p.Install(snap); err != nil {
		s.t.Fatal(err)
	}
	s.applied, s.committed = st.Index, st.Index
	s.group().SetApplied(st.Index)
}

// stage answers the replica's requests until the records of the snapshot are durable.
func (s *solo) stage(snap *raftpb.Snapshot, answer func(catchup.Request) catchup.Chunk) {
	s.t.Helper()
	var leader soloLeader
	var failed error
	peer, ended := multiraft.NewPeer(1, testGroup, s.self, s.self+1, &leader), false
	s.p.Stage(snap, peer, func(err error) { ended, failed = true, err })
	for s.work(); !ended; s.work() {
		r, err := catchup.DecodeRequest(leader.asked)
		if leader.asked = nil; err != nil {
			s.t.Fatalf("the catch-up asks for nothing: %v", err)
		}
		c := answer(r)
		s.p.Receive(transport.Envelope{Kind: transport.KindDeltaChunk, Body: c.Encode()}, peer)
	}
	if failed != nil {
		s.t.Fatal(failed)
	}
}

// chunk answers a request with one batch, as a leader does whose log begins at start.
func (l logged) chunk(r catchup.Request, start int64) catchup.Chunk {
	c := catchup.Chunk{Status: catchup.BelowStart, Last: true, Session: r.Session, From: r.From, Start: start}
	if r.From < start {
		return c
	}
	for rest := l.records(r.From, uint64(len(l.entries))+1); c.End <= r.From; {
		h, _ := record.ParseHeader(rest)
		c.Status, c.Batches, c.End, rest = catchup.OK, rest[:h.Size()], h.LastOffset()+1, rest[h.Size():]
	}
	return c
}
