package segment

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A replica applies entries, flushes and saves checkpoints, begins to catch up from a compacted
// log, and stops at any moment, with or without a power cut. The disk becomes full now and then.
// Each start cuts off what lies behind the checkpoint, and applies the entries again. The live
// batches, which compaction has not removed, must be there.
func TestInterruptedCatchUpsLoseNothing(t *testing.T) {
	long.OneThread(t)
	for seed := range long.Or[uint64](60, 300) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { interruptedCatchUps(t, seed, false) }) {
			return
		}
	}
}

// The same with small limits, and with starts that a kill or a power cut interrupts.
func TestInterruptedStartsLoseNothing(t *testing.T) {
	long.OneThread(t)
	seeds := []uint64{176, 658} // these need the syncs before recovery cuts the log
	for seed := range long.Or[uint64](50, 3000) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { interruptedCatchUps(t, seed, true) }) {
			return
		}
	}
}

func interruptedCatchUps(t *testing.T, seed uint64, startsToo bool) {
	const batches = 120
	rng := rand.New(rand.NewPCG(seed, 1))
	disk := vfs.NewMem(seed)
	cfg := Config{SegmentBytes: 1000 + rng.Int64N(20_000), IndexIntervalBytes: 300}
	batch := func(i int64) []byte { return batchAt(t, 2*i, 1, 2, 200, record.None) }
	live := make([]bool, batches) // what compaction leaves on the other replica
	for i := range live {
		live[i] = rng.IntN(3) == 0
	}
	start, saved := int64(0), int64(0)
	// do runs f. The disk may become full meanwhile. Then f runs again once there is space.
	do := func(f func() error) {
		t.Helper()
		disk.SetCapacity(disk.Used() + rng.Int64N(6)<<12)
		names := disk.Inject(vfs.Fault{Ops: vfs.OpCreate | vfs.OpRename, Skip: rng.IntN(12), Count: -1, Err: syscall.ENOSPC})
		err := f()
		names.Remove()
		if disk.SetCapacity(0); DiskFull(err) {
			err = f()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var l *Log
	add := func(i int64, to func(*Log, []byte) error) {
		t.Helper()
		do(func() error {
			if l.EndOffset() > 2*i { // only what follows the batch had no space
				return nil
			}
			return to(l, batch(i))
		})
	}
	var limits Limits
	if startsToo {
		limits = Limits{SpillEntries: 1 + rng.IntN(4), IndexSyncBytes: 1 + rng.Int64N(5000), ScanChunk: record.BatchOverhead + rng.Int64N(2000)}
	}
	tryOpen := func() (err error) {
		files := NewFiles(disk, 64)
		files.SetLimits(limits)
		if l, err = Open(files, clock.System{}, "/log", cfg, start, saved, quiet); err != nil || l.EndOffset() <= saved {
			return err
		}
		if l.StartOffset() > saved { // like a partition (cutTail)
			return l.Reset(saved)
		}
		return l.CutTail(saved)
	}
	open := func() {
		t.Helper()
		for startsToo && rng.IntN(4) > 0 {
			killAfter(disk, rng.IntN(30), func() {
				if err := tryOpen(); err != nil {
					t.Fatal(err)
				}
			})
			if rng.IntN(3) == 0 {
				disk.Crash(rng.Uint64())
			}
		}
		do(tryOpen)
	}
	open()
	applied := saved
	check := func(what string) {
		t.Helper()
		if d := l.Damage(); d != nil {
			t.Fatalf("%s: %v", what, d)
		}
		for i := start / 2; i < applied/2; i++ {
			if !live[i] {
				continue
			}
			b, err := l.ReadChecked(2*i, 2*i+2, 1<<20, nil)
			if err != nil || !bytes.Equal(b, batch(i)) {
				t.Fatalf("%s: the batch at %d, applied up to %d, saved %d: %d bytes, %v", what, 2*i, applied, saved, len(b), err)
			}
		}
	}
	for range 40 {
		what := ""
		switch rng.IntN(7) {
		case 0, 1:
			what = "apply"
			for range 1 + rng.IntN(10) {
				if applied/2 == batches {
					break
				}
				if applied >= l.EndOffset() {
					add(applied/2, (*Log).Append)
				}
				applied += 2
			}
		case 2:
			what = "save"
			do(func() error { _, err := l.Flush(); return err })
			saved = applied
		case 3:
			what = "catch up"
			at := l.EndOffset() / 2
			to := min(at+1+rng.Int64N(20), batches)
			if at >= to {
				break
			}
			do(func() error { return l.AllowHoles(2*to, 0) })
			for at < to {
				end := min(at+1+rng.Int64N(8), to)
				for ; at < end; at++ {
					if live[at] {
						add(at, (*Log).AppendDoubtful)
					}
				}
				do(func() error { return l.Advance(2 * end) })
			}
			if rng.IntN(2) == 0 {
				flush(t, l)
			}
		case 4:
			what = "stop"
			if rng.IntN(2) == 0 {
				closeLog(t, l)
			}
			disk.Kill()
			open()
			applied = saved
		case 5:
			what = "power cut"
			disk.Crash(rng.Uint64())
			open()
			applied = saved
		case 6:
			what = "delete"
			if rng.IntN(3) == 0 && saved > start {
				start += 2 * rng.Int64N((saved-start)/2+1)
				l.SetStartOffset(start)
				do(l.RemoveOld)
			}
		}
		if startsToo && l.pointExists && rng.IntN(4) == 0 {
			if err := l.point.Sync(); err != nil { // the kernel does so after a while
				t.Fatal(err)
			}
		}
		check(what)
	}
}
