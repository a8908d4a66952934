package partition

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/appender"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// errRecovering refuses records while the recovery of a partition is pending.
var errRecovering = fmt.Errorf("%w: the partition is being recovered", multiraft.ErrNotLeader)

func (m *Manager) recovering(p *Partition) bool {
	return m.cfg.Recovering != nil && m.cfg.Recovering(p.topic, p.index)
}

// choosing reports whether a recovery may still discard the replica. A sole voter elects itself
// meanwhile, but must not serve: consumer groups would find no committed offsets in an empty
// replica, and an object list that it saved would hide the newest one. If it is chosen, TakeOver
// begins another term.
func (m *Manager) choosing(p *Partition) bool {
	return m.cfg.Choosing != nil && m.cfg.Choosing(p.raftGroup)
}

// MembersFor returns the replica self, and the replicas with which it may exchange messages.
func MembersFor(part *metadata.Partition, self uint64) []multiraft.Member {
	return slices.DeleteFunc(Members(part), func(m multiraft.Member) bool {
		return part.Recovery.Stage == metadata.Choosing && m.Replica != self
	})
}

// Reach describes the end of a replica's records, including the records that an unfinished catch-up has fetched.
// Replicas without such a catch-up have the same order by Reach as by multiraft.Position.
type Reach struct {
	Term uint64 // of the last entry or fetched batch
	End  int64  // the offset after the last record
}

// Compare orders replicas so that the highest has all committed records of the others.
func (r Reach) Compare(o Reach) int {
	return cmp.Or(cmp.Compare(r.Term, o.Term), cmp.Compare(r.End, o.End))
}

// ReachOf returns the Reach of a replica whose log is at a position.
func (p *Partition) ReachOf(s multiraft.Survivor, at multiraft.Position) (Reach, error) {
	last, err := s.LastUnapplied(func(e *raftpb.Entry) bool { return len(Batches(e)) > 0 })
	if err != nil {
		return Reach{}, err
	}
	applied := p.offsets.HighWatermark()
	reach := Reach{at.LastTerm, applied}
	logged := record.Each(Batches(last), func(h record.Header, _ []byte) error {
		reach.End = h.LastOffset() + 1
		return nil
	})
	err = p.store.With(func(l *segment.Log) error {
		st := l.State()
		fetched := Reach{uint64(max(l.EpochAt(st.End-1), 0)), st.End}
		if st.End > max(applied, st.Start) && fetched.Compare(reach) > 0 {
			reach = fetched
		}
		return nil
	})
	return reach, cmp.Or(logged, err)
}

// Tail describes the records of a replica that are not known to be committed.
type Tail struct {
	Start  int64           // the replica's records below this offset are committed
	Epochs manifest.Epochs // of the batches in its unapplied entries
}

// TailOf returns the Tail of a replica.
func (p *Partition) TailOf(s multiraft.Survivor) (Tail, error) {
	var tail Tail
	_, err := s.LastUnapplied(func(e *raftpb.Entry) bool {
		if h, err := record.ParseHeader(Batches(e)); err == nil { // The batches of an entry have one epoch.
			tail.Epochs = tail.Epochs.With(manifest.Epochs{{Epoch: h.LeaderEpoch, Start: h.BaseOffset}})
		}
		return false
	})
	if err != nil {
		return Tail{}, err
	}
	// The start is read last, so that it covers the entries that were applied meanwhile.
	tail.Start = p.offsets.HighWatermark()
	err = p.store.With(func(l *segment.Log) error {
		if st := l.State(); st.End > st.Start {
			tail.Start = max(tail.Start, st.End)
		}
		return nil
	})
	return tail, err
}

// TakeOver makes a replica the only member of its Raft group, and keeps all of its records (multiraft.Survivor). The
// caller repeats the call until the replica leads in a term above term.
//
// A catch-up that has not ended leaves records in the segments that no entry has. They are
// committed. So they become a part of the state, and entries that contradict them are dropped.
func (p *Partition) TakeOver(s multiraft.Survivor, term uint64) error {
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil {
		return multiraft.ErrStopped
	}
	end, below := g.State().End, uint64(math.MaxUint64)
	if end > p.offsets.HighWatermark() {
		cp, _, err := p.manager.cfg.Host.Checkpoint(p.logID)
		if err != nil {
			return err
		}
		if m, err := manifest.Decode(cp.Local); err != nil || m.End() < end {
			p.upkeep.saveDurably() // a restart must find the records to which the command refers
			return nil
		}
		if below, err = s.FirstUncommitted(func(e *raftpb.Entry) bool { return contradicts(g, e, end) }); err != nil {
			return err
		}
	}
	s.TakeOver(term, below, state.Command{Kind: state.CommandAdopt, Arg: end}.Encode(int32(term)))
	return nil
}

// contradicts reports whether a batch of the entry e differs from the batch that the segments hold at the same offset.
// The segments end at the offset end.
func contradicts(g *store.Generation, e *raftpb.Entry, end int64) bool {
	return nil != record.Each(Batches(e), func(h record.Header, _ []byte) error {
		if h.BaseOffset >= end {
			return nil
		}
		return appender.Compare(g, &h, end)
	})
}

// Batches returns the record batches of an entry, nil if it is nil or of another kind.
func Batches(e *raftpb.Entry) []byte { return state.BatchData(e) }

// Bounds returns the first offset of a replica that is not open, and the offset after its last record. It treats all
// entries after the checkpoint as committed.
func Bounds(cp wal.Checkpoint, entries []*raftpb.Entry) (start, end int64, err error) {
	s, err := state.Decode(cp.State)
	if err != nil {
		return 0, 0, err
	}
	if m, err := manifest.Decode(cp.Local); err == nil { // earlier releases have written none
		s.End = max(s.End, m.End())
	}
	for _, e := range entries {
		if c, err := state.DecodeCommand(e.Data); err == nil && c.Kind == state.CommandLogStart {
			s.Start = max(s.Start, c.Arg)
		}
		err = cmp.Or(err, record.Each(Batches(e), func(h record.Header, _ []byte) error {
			s.End = max(s.End, h.LastOffset()+1)
			return nil
		}))
	}
	return s.Start, s.End, err
}

// LastEnded returns the number of a producer's last transaction that has ended in a partition, 0 if
// there is none.
func (p *Partition) LastEnded(producer int64) int64 {
	_, ended := p.machine.TransactionOf(producer, 0)
	return ended
}
