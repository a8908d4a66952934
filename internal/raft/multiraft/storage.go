package multiraft

import (
	"cmp"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/journal"
	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// storage is the raft.Storage of a replica, backed by its log. Only the replica's shard uses it.
//
// Entries that raft does not know to be applied are read at once. They are in memory, except after
// a restart. Older entries, which a lagging follower needs, may be only on disk. The shard must not
// wait for the disk, and a snapshot should be sent only if the log no longer has the entries (rule
// 10). So they are read as follows:
//
//  1. Entries starts a prefetch, and answers ErrCompacted.
//  2. Raft asks for a snapshot instead. Snapshot answers that none is available at the moment.
//  3. When the prefetch is done, raft is made to send to the follower again (driver.resumeAfter).
type storage struct {
	storageEnv

	missed   bool            // the last call of Entries has to wait for a prefetch or a send queue
	wanted   []uint64        // the indexes to prefetch from, in turn; the first prefetch is under way
	uncached []*raftpb.Entry // prefetched.uncached, while offer runs
}

// storageEnv is what a storage needs of its replica. The storage only reads the parts.
type storageEnv struct {
	log           *wal.Group
	journal       *journal.Writer
	confs         *membership.History
	followers     *followers.Tracker
	sm            StateMachine
	logger        *slog.Logger
	prefetchBytes uint64

	observe     func() *followers.Observation
	noteCatchUp func(node int32, bytes int64) // counts entries that raft has read for a follower on node
	// loaded is called off the shard when a prefetch ends. It must have the shard call loadNext.
	loaded func(prefetched)
}

// prefetched is the result of a prefetch.
type prefetched struct {
	lo       uint64          // the index at which it began
	uncached []*raftpb.Entry // the entries from lo on, if the log's cache has no space for them
}

// InitialState implements raft.Storage. The checkpoint is committed, even if the stored commit index is lower.
func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs := s.log.HardState()
	cp := s.log.Checkpoint()
	hs.Commit = new(max(hs.GetCommit(), cp.Index))
	return hs, confOf(cp), nil
}

// confOf returns the configuration of a checkpoint. Raft takes no nil for one without members.
func confOf(cp wal.Checkpoint) *raftpb.ConfState { return cmp.Or(cp.ConfState, &raftpb.ConfState{}) }

// Entries implements raft.Storage. If it sets missed, ErrCompacted means only that raft must ask again later.
func (s *storage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	s.missed = false
	if lo < s.log.FirstIndex() {
		return nil, raft.ErrCompacted
	}
	if lo > s.journal.Applied() {
		return s.read(lo, hi, maxSize)
	}

	nodes, congested := s.followers.CatchUpTargets(s.observe(), lo)
	if congested {
		s.missed = true
		return nil, raft.ErrCompacted
	}

	ents, err := s.read(lo, hi, maxSize)
	for _, node := range nodes {
		s.noteCatchUp(node, entryBytes(ents))
	}
	return ents, err
}

// read is Entries for a range that the log still has.
func (s *storage) read(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if ents := s.fromUncached(lo, hi, maxSize); ents != nil {
		return ents, nil
	}
	if s.needsPrefetch(lo) {
		s.prefetch(lo)
		s.missed = true
		return nil, raft.ErrCompacted
	}

	ents, err := s.log.Entries(lo, hi, maxSize)
	if err != nil || len(ents) == 0 {
		return ents, err
	}

	// Read ahead. Otherwise a follower far behind would get the entries of only one prefetch for each heartbeat.
	// There is no read-ahead while a prefetch runs, because throttled followers could evict each other's entries
	// and have them read again without end.
	next := ents[len(ents)-1].GetIndex() + 1
	prefetching := len(s.wanted) > 0
	if !prefetching && s.needsPrefetch(next) {
		s.prefetch(next)
	}
	return ents, nil
}

// needsPrefetch says whether an entry is only on disk, and raft can do without it for now.
func (s *storage) needsPrefetch(index uint64) bool {
	return index <= s.journal.Applied() && !s.log.Cached(index)
}

// fromUncached returns entries of [lo, hi) from uncached, at most maxSize bytes but at least one
// entry. It returns nil if lo is not there.
func (s *storage) fromUncached(lo, hi, maxSize uint64) []*raftpb.Entry {
	if len(s.uncached) == 0 {
		return nil
	}
	first := s.uncached[0].GetIndex()
	last := s.uncached[len(s.uncached)-1].GetIndex()
	if lo < first || lo > last {
		return nil
	}

	ents := s.uncached[lo-first:]
	count := 0
	var size uint64
	for count < len(ents) && ents[count].GetIndex() < hi {
		size += uint64(proto.Size(ents[count]))
		if size > maxSize && count > 0 {
			break
		}
		count++
	}
	return slices.Clone(ents[:count])
}

// prefetch queues a background read of the entries from lo on. The reads run in the order of their requests. So a
// follower that makes no progress, such as a throttled learner, can't keep the others waiting.
func (s *storage) prefetch(lo uint64) {
	if slices.Contains(s.wanted, lo) {
		return
	}

	prefetching := len(s.wanted) > 0
	s.wanted = append(s.wanted, lo)
	if !prefetching {
		s.load(lo)
	}
}

// load starts the prefetch from lo, which is the first index in wanted.
func (s *storage) load(lo uint64) {
	last := s.journal.Applied() // applied entries are never replaced by others

	s.log.Prefetch(s.prefetchClass(), lo, s.prefetchBytes, func() {
		var uncached []*raftpb.Entry
		if !s.log.Cached(lo) {
			// The cache is full of unapplied entries, which can't leave it. Perhaps they can't be
			// committed before this follower has caught up. So the entries that it needs are read
			// once more, still off the shard, and kept outside of the cache.
			uncached, _ = s.log.Entries(lo, last+1, s.prefetchBytes)
		}

		s.loaded(prefetched{lo: lo, uncached: uncached})
	})
}

// loadNext removes the finished prefetch from wanted, and starts the next one.
func (s *storage) loadNext() {
	s.wanted = slices.Delete(s.wanted, 0, 1)
	if len(s.wanted) > 0 {
		s.load(s.wanted[0])
	}
}

// prefetchClass gives a prefetch a commit's priority if the voters that keep up are no majority.
func (s *storage) prefetchClass() iosched.Class {
	voters := len(s.confs.Current().GetVoters())
	keepingUp := voters - s.followers.LaggingVoters()
	if keepingUp <= voters/2 {
		return iosched.Commit
	}
	return iosched.CatchUp
}

// arrived says whether a prefetch has brought its first entry into memory.
func (s *storage) arrived(p prefetched) bool { return len(p.uncached) > 0 || s.log.Cached(p.lo) }

// offer lets raft read the entries of a prefetch while send runs, even if the log's cache has no space for them.
func (s *storage) offer(p prefetched, send func()) {
	s.uncached = p.uncached
	send()
	s.uncached = nil
}

// Term reports index 0 as compacted if the log has entries, so that an empty replica always gets a snapshot. Only a
// Survivor's log may begin at index 1, and its state does not follow from the entries alone.
func (s *storage) Term(i uint64) (uint64, error) {
	if i == 0 && s.log.LastIndex() > 0 {
		return 0, raft.ErrCompacted
	}
	return s.log.Term(i)
}

func (s *storage) LastIndex() (uint64, error) { return s.log.LastIndex(), nil }

func (s *storage) FirstIndex() (uint64, error) { return s.log.FirstIndex(), nil }

// Snapshot implements raft.Storage. Its only error makes raft ask again later; any other would make raft panic.
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	if s.missed {
		s.missed = false
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}

	index, term, data, err := s.sm.Snapshot()
	if err != nil {
		s.logger.Warn("no snapshot for a lagging follower", "error", err)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}

	// The applier may have applied a configuration change that the shard has not handled yet. Then
	// the configuration at index is unknown here.
	conf, inHistory := s.confs.At(index)
	confKnown := inHistory && s.confs.Complete()
	stateIsEmpty := index == 0
	if stateIsEmpty || !confKnown {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}

	metadata := &raftpb.SnapshotMetadata{ConfState: conf, Index: new(index), Term: new(term)}
	return &raftpb.Snapshot{Data: data, Metadata: metadata}, nil
}
