package wal

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A sync fails, and the process stops (fault 8). The next process reads blocks from the page cache
// that the disk does not have. What it acknowledges must survive a power cut, although it depends
// on those blocks.
func TestRestartAfterAFailedSyncDoesNotTrustThePageCache(t *testing.T) {
	lost := 0
	for seed := range uint64(40) {
		mem := vfs.NewMem(seed)
		o := Options{FS: mem, Dir: "/w", Clock: clock.NewSim(time.Unix(1e9, 0)), FileBytes: 64 << 10, MaxBytes: 256 << 10}
		l := mustOpen(t, o)
		if _, err := l.Create(7, firstState(), nil); err != nil {
			t.Fatal(err)
		}
		last := uint64(1)
		write := func(n uint64, done func(error)) {
			l.Append(Write{Group: 7, Entries: entries(last+1, last+n, 1, 2000), Sync: true, Done: done})
			last += n
		}
		acked := 0
		for range seed % 30 {
			write(2, ok(t, &acked))
			drain(l)
		}
		durable := last
		fault := mem.Inject(vfs.Fault{Ops: vfs.OpSync, Count: -1})
		write(3, func(err error) {
			if err == nil {
				t.Error("acknowledged though the sync failed")
			}
		})
		l.Step()
		fault.Remove()
		mem.Kill()

		l = mustOpen(t, o)
		found := l.Group(7).LastIndex()
		if found < durable {
			t.Fatalf("seed %d: entries up to %d, %d were durable", seed, found, durable)
		}
		if found > durable {
			lost++
		}
		last = found
		write(1, ok(t, &acked)) // depends on all blocks that were found
		l.Step()
		mem.Crash(seed)
		l = mustOpen(t, o)
		g := l.Group(7)
		if g == nil || g.Damage() != nil || g.LastIndex() != last {
			t.Fatalf("seed %d: after a power cut entries up to %d of %d, damage %v", seed, g.LastIndex(), last, g.Damage())
		}
		checkEntries(t, g, entries(2, last, 1, 2000))
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if lost == 0 {
		t.Fatal("no run read what its failed sync had not written")
	}
}

// The pages that a failed sync has lost count as clean, so the kernel may drop them at any moment
// of the next start. The write was not acknowledged: it may be gone, but it is no damage.
func TestAStartMayLoseThePagesOfAFailedSync(t *testing.T) {
	for _, c := range []struct {
		file string
		most allKept // 0: no extents
	}{{"*.wal", 0}, {"*.wal", 100_000}, {"*.lane", 100_000}} {
		for before, dropped := 0, true; dropped; before++ {
			disk := vfs.NewMem(uint64(before)) // the seed decides which sectors the sync loses
			l, _ := busyLog(t, disk, c.most)
			l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
			drain(l)
			fault := disk.Inject(vfs.Fault{Ops: vfs.OpSync, Match: c.file})
			l.Append(Write{Group: 1, Entries: entries(6, 9, 1, 1000), Sync: true})
			if l.Step(); fault.Fired() == 0 {
				t.Fatalf("no sync of %s has failed", c.file)
			}
			disk.Kill()

			ops := 0
			dropped = false
			disk.SetHook(func(vfs.Op, string, time.Duration) {
				if ops++; ops == before+1 {
					disk.DropCaches()
					dropped = true
				}
			})
			for start := range 2 {
				l, err := Open(simOptions(disk))
				if disk.SetHook(nil); err != nil {
					t.Fatalf("%v, dropped after %d operations, start %d: %v", c, before, start, err)
				}
				g := l.Group(1)
				if g.Damage() != nil || g.LastIndex() < 5 {
					t.Fatalf("%v, dropped after %d operations, start %d: last entry %d, damage %+v", c, before, start, g.LastIndex(), g.Damage())
				}
				checkEntries(t, g, entries(2, g.LastIndex(), 1, 1000))
				disk.CrashWith(vfs.LoseUnsynced())
			}
		}
	}
}
