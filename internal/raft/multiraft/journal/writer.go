// Package journal decides what a replica writes to the node's write-ahead log, and what needs a sync. It does no I/O:
// raft's requests go in, and writes come out. The rules' numbers are those of docs/internals/raft.md.
package journal

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Writer has what one replica has given the log, and what it still owes it. Only the replica's shard uses it, except
// for Commit. Init must be the first call.
type Writer struct {
	logID uint64
	topic string

	// hard is the last hard state that raft has asked to write. A new term or vote goes to the log at once, with a
	// sync. A new commit index waits for the next write.
	//
	// Invariant: Term and Commit never decrease, and a vote does not change within its term (BrokenRule).
	hard *raftpb.HardState

	// Invariant: commit equals hard.Commit.
	commit atomic.Uint64

	// savedCommit is the commit index that was last given to the log with a sync, or that Open found there. The sync
	// may still be under way.
	//
	// Invariant: savedCommit <= commit.
	savedCommit uint64

	// Invariant: applied never decreases. See Applied.
	applied uint64

	// checkpoints wait, in the order of their requests, until applied has reached their index.
	checkpoints []Checkpoint

	// backlog is the size of the entries that were received and not given to the log yet.
	//
	// Invariant: nodeBacklog includes it.
	backlog     int64
	nodeBacklog *atomic.Int64
}

// Init names the replica's log, whose checkpoint is at the index applied. nodeBacklog counts the bytes that all
// replicas of the node have received, and that are not durable yet.
func (j *Writer) Init(logID uint64, topic string, applied uint64, nodeBacklog *atomic.Int64) {
	j.logID = logID
	j.topic = topic
	j.applied = applied
	j.nodeBacklog = nodeBacklog
}

// Open takes the hard state that the log has.
func (j *Writer) Open(hard *raftpb.HardState) {
	j.hard = hard
	j.commit.Store(hard.GetCommit())
	j.savedCommit = hard.GetCommit()
}

// Term returns the term of raft's last write.
func (j *Writer) Term() uint64 { return j.hard.GetTerm() }

// Commit returns the highest index that this replica knows to be committed. The entries up to it need not be on this
// node's disk yet, and it may be lower after a restart. Any goroutine may call it.
func (j *Writer) Commit() uint64 { return j.commit.Load() }

// BrokenRule names the rule of the Raft paper (figures 2 and 3) that a write would break, or
// returns "". applied is the state machine's last applied index.
func (j *Writer) BrokenRule(m *raftpb.Message, applied uint64) string {
	hard := j.hard
	changes := m.GetTerm() != 0 // a write that leaves the hard state as it is has no term
	votesAnew := hard.GetVote() != raft.None && m.GetVote() != hard.GetVote()

	switch {
	case changes && m.GetTerm() < hard.GetTerm():
		return "the term goes back"
	case changes && m.GetTerm() == hard.GetTerm() && votesAnew:
		return "a second vote in one term"
	case changes && m.GetCommit() < hard.GetCommit():
		return "the commit index goes back"
	case len(m.Entries) > 0 && m.Entries[0].GetIndex() <= applied:
		return "an applied entry is replaced"
	}
	return ""
}

// Adopt takes the hard state of a MsgStorageAppend, if it has one. mustSync says that it has a new term, a new vote or
// a snapshot.
func (j *Writer) Adopt(m *raftpb.Message) (mustSync bool) {
	hs := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	if raft.IsEmptyHardState(hs) {
		return m.Snapshot != nil
	}

	newTermOrVote := hs.GetTerm() != j.hard.GetTerm() || hs.GetVote() != j.hard.GetVote()
	j.hard = hs
	j.commit.Store(hs.GetCommit())
	return newTermOrVote || m.Snapshot != nil
}

// Write returns the write for the entries of the adopted message, of which there may be none. Entries are synced unless
// syncWithin lets them be cached. It must be 0 with mustSync.
func (j *Writer) Write(entries []*raftpb.Entry, mustSync bool, syncWithin time.Duration, leads bool) wal.Write {
	hasEntries := len(entries) > 0
	w := wal.Write{Group: j.logID, Topic: j.topic, Entries: entries, SyncWithin: syncWithin}
	w.Sync = mustSync || hasEntries && syncWithin == 0
	if w.Sync {
		j.savedCommit = j.hard.GetCommit()
	}

	// A commit index is written only along with something else. After a restart the replica starts with the last one
	// written, or with its checkpoint if that is later, and learns the current one from the leader. The exception is a
	// membership change (MustSave).
	if w.Sync || hasEntries {
		w.HardState = j.hard
	}

	alreadyCommitted := hasEntries && entries[len(entries)-1].GetIndex() <= j.hard.GetCommit()
	w.CatchUp = alreadyCommitted && !leads
	return w
}

// MustSave says whether the membership change at index is committed, and the disk does not have that yet.
//
// After a restart a replica elects by the configuration that follows from the entries which it
// knows to be committed. Suppose that all replicas know the end of a joint configuration to be
// committed, and lose that knowledge in a power cut. Then they need votes of the replicas that have
// left, whose copies have been deleted. Other entries do not need this: the next leader finds out
// that they are committed, provided that one can be elected.
func (j *Writer) MustSave(index uint64) bool {
	return j.savedCommit < index && index <= j.hard.GetCommit()
}

// Save returns the write that syncs term, vote and commit index.
func (j *Writer) Save() wal.Write {
	j.savedCommit = j.hard.GetCommit()
	return wal.Write{Group: j.logID, HardState: j.hard, Sync: true}
}

// Received says that the replica has got entries of so many bytes, which the node's backlog counts already.
func (j *Writer) Received(bytes int64) { j.backlog += bytes }

// TakeBacklog returns the bytes of the received entries, which a write is about to store. The caller subtracts them
// from the node's backlog once it is done.
func (j *Writer) TakeBacklog() (bytes int64) {
	bytes = j.backlog
	j.backlog = 0
	return bytes
}

// ReleaseBacklog subtracts the received entries from the node's backlog, because the log won't get them.
func (j *Writer) ReleaseBacklog() {
	if j.backlog > 0 {
		j.nodeBacklog.Add(-j.TakeBacklog())
	}
}

// Split passes w to write in parts of at most limit bytes, or of one entry, because the log puts each write into
// a single group commit. Only the last part has w.Done. If the log refuses a part, it refuses the later ones too.
func Split(w wal.Write, limit int, write func(wal.Write)) {
	first := 0
	size := 0
	for i, e := range w.Entries {
		size += len(e.Data)
		if i == first || size <= limit {
			continue
		}

		part := w
		part.Entries = w.Entries[first:i:i]
		if hs := w.HardState; hs.GetCommit() >= e.GetIndex() {
			part.HardState = &raftpb.HardState{Term: hs.Term, Vote: hs.Vote, Commit: new(e.GetIndex() - 1)}
		}
		part.Done = nil
		write(part)

		first = i
		size = len(e.Data)
	}

	last := w
	last.Entries = w.Entries[first:]
	write(last)
}
