package journal

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// newWriter returns the Writer of a replica that has voted for 2 in term 5, committed index 40, and applied index 30.
func newWriter(nodeBacklog *atomic.Int64) *Writer {
	j := &Writer{}
	j.Init(7, "topic", 30, nodeBacklog)
	j.Open(&raftpb.HardState{Term: new(uint64(5)), Vote: new(uint64(2)), Commit: new(uint64(40))})
	return j
}

func hardState(term, vote, commit uint64) *raftpb.Message {
	return &raftpb.Message{Term: &term, Vote: &vote, Commit: &commit}
}

func entryAt(index uint64) *raftpb.Message {
	return &raftpb.Message{Entries: []*raftpb.Entry{{Index: &index}}}
}

func TestWritesThatBreakRaftsRulesAreNamed(t *testing.T) {
	for write, want := range map[*raftpb.Message]string{
		entryAt(39):         "", // committed entries may be written late
		hardState(5, 2, 41): "",
		hardState(6, 3, 40): "",
		hardState(4, 2, 40): "the term goes back",
		hardState(5, 3, 40): "a second vote in one term",
		hardState(5, 2, 39): "the commit index goes back",
		entryAt(38):         "an applied entry is replaced",
	} {
		if got := newWriter(nil).BrokenRule(write, 38); got != want {
			t.Errorf("%v: got %q, want %q", write, got, want)
		}
	}
}

func TestWhatIsWrittenAndSynced(t *testing.T) {
	type result struct{ sync, hardState, catchUp bool }
	synced := result{sync: true, hardState: true}

	for name, c := range map[string]struct {
		m          *raftpb.Message
		syncWithin time.Duration
		leads      bool
		want       result
	}{
		"a commit index":     {m: hardState(5, 2, 41)},
		"a term":             {m: hardState(6, 2, 40), want: synced},
		"a vote":             {m: hardState(5, 3, 40), want: synced},
		"a snapshot":         {m: &raftpb.Message{Snapshot: &raftpb.Snapshot{}}, want: synced},
		"an entry":           {m: entryAt(41), want: synced},
		"a cached entry":     {m: entryAt(41), syncWithin: time.Second, want: result{hardState: true}},
		"a committed entry":  {m: entryAt(40), want: result{sync: true, hardState: true, catchUp: true}},
		"that of its leader": {m: entryAt(40), leads: true, want: synced},
	} {
		j := newWriter(nil)
		mustSync := j.Adopt(c.m)
		w := j.Write(c.m.Entries, mustSync, c.syncWithin, c.leads)

		if got := (result{w.Sync, w.HardState != nil, w.CatchUp}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWhenACommitIndexMustBeSaved(t *testing.T) {
	for name, c := range map[string]struct {
		index uint64
		then  func(*Writer)
		want  bool
	}{
		"it was on disk":       {40, func(*Writer) {}, false},
		"it is new":            {45, func(*Writer) {}, true},
		"it is not committed":  {46, func(*Writer) {}, false},
		"after Save":           {45, func(j *Writer) { j.Save() }, false},
		"after a synced entry": {45, func(j *Writer) { j.Write(entryAt(46).Entries, false, 0, true) }, false},
		"after a cached entry": {45, func(j *Writer) { j.Write(entryAt(46).Entries, false, time.Second, true) }, true},
	} {
		j := newWriter(nil)
		j.Adopt(hardState(5, 2, 45))
		c.then(j)

		if got := j.MustSave(c.index); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestCheckpointsWaitUntilRaftKnowsTheirIndexToBeApplied(t *testing.T) {
	for applied, want := range map[uint64][]uint64{10: {30}, 31: {30, 31}, 40: {30, 31, 35}} {
		j := newWriter(nil)
		var written []uint64
		failed := 0
		for _, index := range []uint64{30, 31, 35} {
			deferred := j.Defer(Checkpoint{Index: index, Done: func(error) { failed++ }})
			if !deferred {
				written = append(written, index)
			}
		}

		j.SetApplied(applied)
		for j.CheckpointDue() {
			written = append(written, j.TakeCheckpoint().Index)
		}
		j.FailCheckpoints(errors.New("stopped"))

		if !slices.Equal(written, want) || failed != 3-len(want) || j.Applied() != max(applied, 30) {
			t.Errorf("applied %d: wrote %v, and %d failed", applied, written, failed)
		}
	}
}

func TestBacklogIsEitherTakenOrReleased(t *testing.T) {
	var node atomic.Int64
	node.Store(100)
	j := newWriter(&node)

	j.Received(10)
	taken := j.TakeBacklog()
	j.Received(20)
	j.ReleaseBacklog()
	j.ReleaseBacklog()

	if taken != 10 || node.Load() != 80 {
		t.Errorf("took %d bytes, and the node has %d", taken, node.Load())
	}
}

func TestPartsOfAWriteCommitOnlyTheirOwnEntries(t *testing.T) {
	w := wal.Write{HardState: &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(4))}, Done: func(error) {}}
	for i, size := range []int{20, 5, 5, 5, 1} {
		w.Entries = append(w.Entries, &raftpb.Entry{Index: new(uint64(i + 1)), Data: make([]byte, size)})
	}

	var got string
	Split(w, 10, func(part wal.Write) {
		got += fmt.Sprintf("[%d+%d commit %d %v]",
			part.Entries[0].GetIndex(), len(part.Entries), part.HardState.GetCommit(), part.Done != nil)
	})

	if want := "[1+1 commit 1 false][2+2 commit 3 false][4+2 commit 4 true]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
