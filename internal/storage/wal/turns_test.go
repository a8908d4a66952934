package wal

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// saturated is a log whose commits take 4,000 bytes, and which records the order in which writes end.
type saturated struct {
	*Log
	t     *testing.T
	order []string
}

func newSaturated(t *testing.T) *saturated {
	o := simOptions(vfs.NewMem(1))
	o.Limits.CommitBytes = 4000
	s := &saturated{Log: mustOpen(t, o), t: t}
	t.Cleanup(func() { s.Close() })

	for id := uint64(1); id <= 5; id++ {
		if _, err := s.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	drain(s.Log)
	return s
}

func (s *saturated) done(id uint64, what any) func(error) {
	return func(err error) {
		if err != nil {
			s.t.Error(err)
		}
		s.order = append(s.order, fmt.Sprint(id, ":", what))
	}
}

// write appends an entry to each of the groups. The topic "old" stands for a catch-up.
func (s *saturated) write(topic string, bytes int, ids ...uint64) {
	for _, id := range ids {
		index := s.Group(id).LastIndex() + 1
		s.Append(Write{
			Group: id, Topic: topic, CatchUp: topic == "old", Sync: true, Done: s.done(id, index),
			Entries: []*raftpb.Entry{{Index: new(index), Term: new(uint64(1)), Data: make([]byte, bytes)}},
		})
	}
}

func (s *saturated) step() {
	s.Step()
	s.order = append(s.order, "|")
}

func TestGroupsTakeTurnsOnASaturatedDisk(t *testing.T) {
	for _, c := range []struct {
		name string
		play func(*saturated)
		want string
	}{
		{"a small write passes, and a group's writes merge", func(s *saturated) {
			s.write("bulk", 2000, 1, 2, 1, 2)
			s.write("quiet", 10, 5)
		}, "1:2 1:3 5:2 | 2:2 2:3 |"},
		{"it has a commit of its own after a slow one", func(s *saturated) {
			s.write("bulk", 4000, 1, 2)
			s.write("quiet", 10, 5)
			s.wr.pace.slow = true
		}, "5:2 | 1:2 | 2:2 |"},
		{"another topic does not wait for a whole round", func(s *saturated) {
			s.write("bulk", 4000, 1, 2, 3)
			s.write("quiet", 10, 5)
			s.step()
			s.write("other", 4000, 4)
		}, "1:2 5:2 | 4:2 | 2:2 | 3:2 |"},
		{"a bulk load alone has larger commits", func(s *saturated) {
			s.write("bulk", 4000, 1, 2, 3, 4, 5)
		}, "1:2 2:2 3:2 4:2 | 5:2 |"},
		{"a checkpoint stays behind its entries", func(s *saturated) {
			s.write("old", 4000, 1, 2)
			s.Checkpoint(2, Checkpoint{Index: 2, Term: 1}, s.done(2, "checkpoint"))
		}, "1:2 | 2:2 | 2:checkpoint |"},
		{"a vote takes its group to the front", func(s *saturated) {
			s.write("old", 4000, 1, 2, 3)
			s.Append(Write{Group: 3, HardState: newHardState(9, 0, 1), Sync: true, Done: s.done(3, "vote")})
		}, "1:2 3:2 3:vote | 2:2 |"},
	} {
		s := newSaturated(t)
		c.play(s)
		for s.Ready() {
			s.step()
		}

		if got := strings.Join(s.order, " "); got != c.want {
			t.Errorf("%s: the commits are %q, want %q", c.name, got, c.want)
		}
	}
}

func TestABacklogIsNoStall(t *testing.T) {
	const waited = 400 * time.Millisecond
	for topic, want := range map[string]time.Duration{"bulk": waited, "old": 0} {
		s := newSaturated(t)
		s.write(topic, 20_000, 1, 2, 3)
		s.opt.Clock.(*clock.Sim).Advance(waited)
		s.Step()

		backlog, saturated := s.Backlog()
		if backlog != want || !saturated || s.Stalled() != 0 {
			t.Errorf("%s: backlog %v, saturated %v, stalled %v; want a backlog of %v", topic, backlog, saturated, s.Stalled(), want)
		}
		if busy, _ := s.CatchingUp(); busy != (topic == "old") {
			t.Errorf("%s: catching up: %v", topic, busy)
		}
	}
}

func TestCommittedEntriesCountAsCatchUp(t *testing.T) {
	s := newSaturated(t)
	s.opt.IO = &iosched.Scheduler{}
	s.write("old", 50_000, 1)
	s.Step()

	if got := s.opt.IO.Stats(); got[iosched.CatchUp].Bytes < 50_000 || got[iosched.Commit].Bytes > 10_000 {
		t.Errorf("the classes have %+v", got)
	}
}

func TestNextBudget(t *testing.T) {
	const target, mib = 30 * time.Millisecond, 1 << 20
	for _, c := range []struct {
		name  string
		bytes int64
		took  time.Duration
		want  int64
	}{
		{"on target", 4 * mib, target, 4 * mib},
		{"too slow", 4 * mib, 2 * target, 3 * mib},
		{"fast", 4 * mib, target / 2, 6 * mib},
		{"quick, and not full", mib, target / 2, 4 * mib},
		{"slow, but small", 1000, time.Second, 4 * mib},
	} {
		if got := nextBudget(4*mib, c.bytes, c.took, target); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestSyncLatencyIgnoresOutliersAndFollowsTheDisk(t *testing.T) {
	var s syncLatency
	for i, c := range []struct{ sample, want time.Duration }{{1, 0}, {1, 0}, {1, 1}, {90, 1}, {50, 1}, {60, 50}, {2, 2}} {
		s.add(c.sample, true)
		if got := time.Duration(s.least.Load()); got != c.want {
			t.Errorf("sample %d: %v, want %v", i, got, c.want)
		}
	}
}
