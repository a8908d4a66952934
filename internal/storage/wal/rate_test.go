package wal

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Forty groups write with a 64th of the default thresholds.
func TestLargePiecesGetExtentsHoweverSlowTheNodeIs(t *testing.T) {
	type phase struct {
		commits, piece int
		pause          time.Duration
	}
	heavy := phase{30, 1100, 200 * time.Millisecond}
	for name, c := range map[string]struct {
		phases []phase
		want   bool
	}{
		"large pieces":                   {[]phase{heavy}, true},
		"the same rate in small pieces":  {[]phase{{150, 200, 40 * time.Millisecond}}, false},
		"large pieces without load":      {[]phase{{30, 1100, time.Second}}, false},
		"fast groups with small pieces":  {[]phase{{200, 500, 5 * time.Millisecond}}, false},
		"rare bursts":                    {[]phase{{10, 5000, 2 * idleAfter}, {1, 5000, 0}}, false},
		"the node becomes slower":        {[]phase{heavy, {10, 1000, 3 * time.Second}}, true},
		"the groups go on with a little": {[]phase{heavy, {10, 100, time.Second}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			opt := simOptions(vfs.NewMem(1))
			opt.ExtentBytes, opt.FileBytes, opt.MaxBytes = 64<<10, 1<<20, 16<<20
			l := mustOpen(t, opt)
			defer l.Close()
			for id := uint64(1); id <= 40; id++ {
				g, err := l.Create(id, firstState(), nil)
				if err != nil {
					t.Fatal(err)
				}
				g.SetPlacer(allKept(1 << 20))
			}
			index := uint64(1)
			for _, p := range c.phases {
				for range p.commits {
					index++
					for _, id := range l.Groups() {
						l.Append(Write{Group: id, Entries: entries(index, index, 1, p.piece), Sync: true})
					}
					drain(l)
					opt.Clock.(*clock.Sim).Advance(p.pause)
				}
			}
			for _, id := range l.Groups() {
				if g := l.Group(id); placing(g) != c.want || len(g.extents) > 1 {
					t.Fatalf("group %d has had %d extents, and writes to one: %v", id, len(g.extents), placing(g))
				}
			}
		})
	}
}

// With a 64th of the default thresholds: a steady 1.2 MB/s in pieces of 12 KiB, and a burst of
// 16 MiB every three seconds. Each extent becomes a segment, and so does each gap between two.
func TestBurstsOverASteadyStreamStayInOneExtent(t *testing.T) {
	opt := simOptions(vfs.NewMem(1))
	opt.ExtentBytes, opt.FileBytes, opt.MaxBytes = 64<<10, 1<<20, 64<<20
	l := mustOpen(t, opt)
	defer l.Close()
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(16 << 20))
	for i := range uint64(3000) {
		piece := 192
		if i%300 < 16 {
			piece = 16 << 10
		}
		l.Append(Write{Group: 1, Entries: entries(i+2, i+2, 1, piece), Sync: true})
		drain(l)
		opt.Clock.(*clock.Sim).Advance(10 * time.Millisecond)
	}
	if n := len(g.extents); n > 1 {
		t.Errorf("30 seconds made %d extents, the last of %d bytes", n, g.extents[n-1].Size())
	}
}
