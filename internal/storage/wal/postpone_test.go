package wal

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

func TestASmallWriteOvertakesOtherGroupsExtents(t *testing.T) {
	for waited, want := range map[time.Duration]string{
		0:                   "1:6 2:6 4:2 1:7 | 3:6 3:checkpoint |",
		longestPostponement: "1:6 2:6 3:6 3:checkpoint 4:2 1:7 | |",
	} {
		o := simOptions(vfs.NewMem(1))
		o.Limits.CommitExtents = 2
		l := mustOpen(t, o)
		defer l.Close()
		for id := uint64(1); id <= 4; id++ {
			g, err := l.Create(id, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if id < 4 {
				g.SetPlacer(allKept(1 << 20))
				l.Append(Write{Group: id, Entries: entries(2, 5, 1, 1000), Sync: true})
			}
		}
		drain(l)
		var order []string
		done := func(id uint64, what any) func(error) {
			return func(err error) {
				if err != nil {
					t.Error(err)
				}
				order = append(order, fmt.Sprint(id, ":", what))
			}
		}
		write := func(id, index uint64) {
			l.Append(Write{Group: id, Entries: entries(index, index, 1, 1000), Sync: true, Done: done(id, index)})
		}
		write(1, 6)
		write(2, 6)
		write(3, 6)
		l.Checkpoint(3, Checkpoint{Index: 6, Term: 1}, done(3, "checkpoint"))
		write(4, 2)
		write(1, 7)
		l.opt.Clock.(*clock.Sim).Advance(waited)
		for range 2 {
			l.Step()
			order = append(order, "|")
		}
		if got := strings.Join(order, " "); got != want {
			t.Errorf("after %v the commits are %q, want %q", waited, got, want)
		}
	}
}

func TestSyncLatencyIgnoresOutliersAndFollowsTheDisk(t *testing.T) {
	var s syncLatency
	for i, c := range []struct{ sample, want time.Duration }{{1, 0}, {1, 0}, {1, 1}, {90, 1}, {50, 1}, {60, 50}, {2, 2}} {
		s.add(c.sample)
		if got := time.Duration(s.least.Load()); got != c.want {
			t.Errorf("sample %d: %v, want %v", i, got, c.want)
		}
	}
}
