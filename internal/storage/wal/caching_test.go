package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

const within = 100 * time.Millisecond

// cachedLog is a log in memory with group 7, which has led term 2 with entry 2.
type cachedLog struct {
	*Log
	t     *testing.T
	fs    *vfs.Mem
	clock *clock.Sim
}

func newCachedLog(t *testing.T) *cachedLog {
	c := &cachedLog{t: t, fs: vfs.NewMem(1), clock: clock.NewSim(time.Unix(1_700_000_000, 0))}
	c.Log = mustOpen(t, Options{FS: c.fs, Dir: "/log", Clock: c.clock, FileBytes: 256 << 10})
	if _, err := c.Create(7, firstState(), nil); err != nil {
		t.Fatal(err)
	}
	c.write(2, 0)
	return c
}

// write adds one entry, and waits until that is done. within 0 asks for a sync. The entry has many
// sectors, because a single one may reach the disk without a sync.
func (c *cachedLog) write(term uint64, within time.Duration) {
	c.t.Helper()
	g, done := c.Group(7), 0
	hs := g.HardState()
	hs.Term = new(max(hs.GetTerm(), term))
	c.Append(Write{Group: 7, HardState: hs, Entries: entries(g.LastIndex()+1, g.LastIndex()+1, term, 12<<10),
		Sync: within == 0, SyncWithin: within, Done: ok(c.t, &done)})
	if c.Step(); done != 1 {
		c.t.Fatal("the write is not done")
	}
}

func (c *cachedLog) pass(d time.Duration) {
	for end := c.clock.Now().Add(d); c.clock.Now().Before(end); drain(c.Log) {
		c.clock.Advance(within)
	}
}

func (c *cachedLog) cutPower() {
	c.fs.CrashWith(vfs.LoseUnsynced())
	c.Log = mustOpen(c.t, c.opt)
}

func (c *cachedLog) restart() {
	if err := c.Close(); err != nil {
		c.t.Fatal(err)
	}
	c.cutPower()
}

func TestAGroupKnowsWhenItMayHaveForgotten(t *testing.T) {
	for _, test := range []struct {
		name               string
		then               func(c *cachedLog) // after the cached entries 3 and 4
		last, forgot, term uint64
	}{
		{"power cut", func(c *cachedLog) {}, 3, 2, 3},
		{"synced in time", func(c *cachedLog) { c.pass(within) }, 4, 2, 3},
		{"pause", func(c *cachedLog) { c.pass(2*markFor + 2*flushOverdue) }, 4, 0, 2},
		{"synced write", func(c *cachedLog) { c.write(2, 0) }, 5, 0, 2},
		{"clean stop", (*cachedLog).restart, 4, 0, 2},
		{"checkpoint", func(c *cachedLog) {
			c.Checkpoint(7, Checkpoint{Index: 4, Term: 2}, func(error) {})
			c.Step()
			c.write(2, within)
		}, 4, 2, 3},
		{"writes go on for long", func(c *cachedLog) {
			for range 5 {
				c.pass(markFor - time.Second)
				c.write(2, within)
			}
		}, 8, 2, 3},
		{"the background does not sync", func(c *cachedLog) {
			c.clock.Advance(within + flushOverdue + 1)
			c.write(2, within)
		}, 5, 2, 3},
		{"a clean stop and a pause do not bring entries back", func(c *cachedLog) {
			c.cutPower()
			c.pass(3 * markFor)
			c.restart()
		}, 3, 2, 3},
		{"nor does an entry of the old term, which is synced", func(c *cachedLog) {
			c.cutPower()
			c.write(2, within)
		}, 4, 2, 3},
		{"an entry of a later term does", func(c *cachedLog) {
			c.cutPower()
			c.write(4, 0)
		}, 4, 0, 4},
		{"cached again", func(c *cachedLog) {
			c.cutPower()
			c.write(4, 0)
			c.write(4, within)
			c.write(4, within)
		}, 5, 4, 5},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCachedLog(t)
			c.write(2, within)
			syncs := c.fs.Stats().Syncs
			if c.write(2, within); c.fs.Stats().Syncs != syncs {
				t.Error("the second cached write waits for a sync")
			}
			test.then(c)
			c.cutPower()
			defer c.Close()
			g := c.Group(7)
			if last, forgot, term := g.LastIndex(), g.Forgot(), g.HardState().GetTerm(); last != test.last || forgot != test.forgot || term != test.term {
				t.Errorf("last index %d, forgot %d, term %d; want %d, %d, %d", last, forgot, term, test.last, test.forgot, test.term)
			}
		})
	}
}

// Cached writes go on while the background syncs, and do not count as durable by that sync. A
// synced write shares its fate: a second sync could succeed although data is lost.
func TestWritesDuringTheBackgroundsSync(t *testing.T) {
	for _, fails := range []bool{false, true} {
		c := newCachedLog(t)
		c.write(2, within)
		c.write(2, within)
		before := c.wr.end
		c.clock.Advance(within)
		if fails {
			c.fs.Inject(vfs.Fault{Ops: vfs.OpSync, Count: 1})
		}
		synced, stepped := make(chan error, 1), make(chan bool, 1)
		c.fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op != vfs.OpSync {
				return
			}
			c.fs.SetHook(nil)
			if c.write(2, within); fails {
				written := c.Stats().Commits
				c.Append(Write{Group: 7, Entries: entries(6, 6, 2, 100), Sync: true, Done: func(err error) { synced <- err }})
				go func() { stepped <- c.Step() }()
				for c.Stats().Commits == written {
					runtime.Gosched()
				}
			}
		})
		if c.StepBackground(); fails {
			if err := <-synced; !errors.Is(err, syscall.EIO) {
				t.Errorf("a write during the failed sync ends with %v", err)
			}
			<-stepped
			continue
		}
		if c.wr.durable != before {
			t.Errorf("durable up to %v, but the sync began at %v", c.wr.durable, before)
		}
		syncs := c.fs.Stats().Syncs
		if c.pass(within); c.wr.durable <= before || c.fs.Stats().Syncs == syncs {
			t.Error("the write during the sync was not synced later")
		}
	}
}

// The sync of the old file does not cover the write that begins the next one.
func TestACachedWriteThatBeginsAFileIsSyncedInTime(t *testing.T) {
	c := newCachedLog(t)
	defer c.Close()
	for c.Stats().Switches == 0 {
		c.write(2, within)
	}
	end := c.wr.end
	if c.pass(within); c.wr.durable < end {
		t.Errorf("durable up to %v, written up to %v", c.wr.durable, end)
	}
}

type placeAll struct{}

func (placeAll) Times([]byte) extent.Times { return extent.Times{} }

func (placeAll) Place(_ []byte, _ extent.Times, size int64) Placement {
	if size > 20<<10 {
		return AnotherFile
	}
	return ThisFile
}

// The power fails before each operation of the file system, in a random life of two groups with
// extents, checkpoints and files that are freed. No group is corrupt then. Each has all entries
// that were done, or knows that it may have forgotten them, and is past their term.
func TestNoCachedWriteIsForgottenSilently(t *testing.T) {
	lost := 0
	for seed := range uint64(long.Or(2, 40)) {
		r, fs := rand.New(rand.NewPCG(seed, 1)), vfs.NewMem(seed)
		o := Options{FS: fs, Dir: "/log", Clock: clock.NewSim(time.Unix(1_700_000_000, 0)), FileBytes: 64 << 10, MaxBytes: 256 << 10,
			ExtentBytes: 1, Limits: Limits{BlockBytes: 1 + r.Int64N(8<<10), DirBytes: 1 + r.IntN(400)}}
		l := mustOpen(t, o)
		type state struct{ last, term, synced uint64 }
		done := map[uint64]state{}
		for id := range uint64(2) {
			g, err := l.Create(id, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if id == 0 {
				g.SetPlacer(placeAll{})
			}
		}
		drain(l)
		cuts := uint64(0)
		check := func() {
			cuts++
			after := o
			after.FS, after.Clock = fs.CrashClone(seed<<32+cuts), clock.NewSim(o.Clock.Now())
			l := mustOpen(t, after)
			defer l.Close()
			for id, want := range done {
				g := l.Group(id)
				at := fmt.Sprintf("seed %d, cut %d, group %d", seed, cuts, id)
				switch {
				case g.Damage() != nil || g.LastIndex() < want.synced:
					t.Fatalf("%s: last index %d, synced %d, damage %v", at, g.LastIndex(), want.synced, g.Damage())
				case g.LastIndex() >= want.last:
				case g.Forgot() < want.term || g.HardState().GetTerm() <= want.term:
					t.Fatalf("%s: last index %d of %d, forgot %d, term %d of %d", at, g.LastIndex(), want.last, g.Forgot(), g.HardState().GetTerm(), want.term)
				default:
					lost++
				}
			}
		}
		fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op&vfs.OpChanges != 0 {
				check()
			}
		})
		for range 60 {
			id := r.Uint64N(2)
			g := l.Group(id)
			hs, last := g.HardState(), g.LastIndex()
			switch p := r.IntN(20); {
			case p < 13:
				w := Write{Group: id, Sync: p < 2, SyncWithin: within}
				if p == 0 {
					hs.Term = new(hs.GetTerm() + 1)
				}
				w.HardState, w.Entries = hs, entries(last+1, last+1+r.Uint64N(2), hs.GetTerm(), 16+r.IntN(5000))
				w.Done = func(error) {
					s := state{w.Entries[len(w.Entries)-1].GetIndex(), hs.GetTerm(), done[id].synced}
					if w.Sync {
						s.synced = s.last
					}
					done[id] = s
				}
				l.Append(w)
			case p < 15:
				if s := done[id]; s.last > 0 {
					l.Checkpoint(id, Checkpoint{Index: s.last, Term: s.term, ConfState: &raftpb.ConfState{Voters: []uint64{1}}}, nil)
				}
			case p < 17:
				o.Clock.(*clock.Sim).Advance([]time.Duration{within, within, markFor}[r.IntN(3)])
			default:
				l.StepBackground()
			}
			if r.IntN(3) > 0 {
				l.Step()
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if lost == 0 {
		t.Error("no cut has taken an entry that was done")
	}
}
