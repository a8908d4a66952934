package segment

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// killAfter calls do, and kills the process when it has changed the disk ops times. It returns
// false if do has returned before that.
func killAfter(disk *vfs.Mem, ops int, do func()) (dead bool) {
	type killed struct{}
	disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op&vfs.OpChanges == 0 {
			return
		}
		if ops--; ops < 0 { // deferred calls of the killed process change nothing either
			dead = true
			panic(killed{})
		}
	})
	defer func() {
		disk.SetHook(nil)
		disk.Kill()
		if r := recover(); r != nil && r != (killed{}) {
			panic(r)
		}
	}()
	do()
	return false
}

// reopen opens the log of o on a disk, for a checkpoint that ends at durable.
func (o opener) reopen(disk *vfs.Mem, durable int64) *Log {
	o.t.Helper()
	l, err := Open(NewFiles(disk, 64), clock.System{}, o.dir, o.cfg, 0, durable, quiet)
	if err != nil {
		o.t.Fatal(err)
	}
	return l
}

// A process is killed while it replaces segments. The next process completes the replacement, and
// the power fails meanwhile. The log must hold the old batches or the new ones.
func TestThePowerMayFailWhileAKilledReplacementIsCompleted(t *testing.T) {
	old := []int64{0, 10, 11, 12, 13, 14, 15, 40, 41, 42, 100}
	repair := func(to ...int64) func(*testing.T, *vfs.Mem) (opener, *Log, func()) {
		return func(t *testing.T, disk *vfs.Mem) (opener, *Log, func()) {
			o, l := compactedRebuild(t, disk, old...)
			return o, l, func() {
				if err := rebuildWith(t, l, batchesAt(t, to...)...); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	for name, begin := range map[string]func(*testing.T, *vfs.Mem) (opener, *Log, func()){
		"a repair with one file":      repair(0, 41, 100),
		"a repair with several files": repair(append([]int64{0, 1, 2}, old[1:]...)...),
		"a compaction": func(t *testing.T, disk *vfs.Mem) (opener, *Log, func()) {
			o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: Config{SegmentBytes: 300}}
			l, m := compacted(t, o, "a", "b", "b", "b", "c")
			return o, l, func() { clean(t, l, m.options(time.UnixMilli(t0), compact.NewOffsetMap(1<<10))) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, l, replace := begin(t, vfs.NewMem(1))
			before, end := offsetsOf(t, l), l.EndOffset()
			replace()
			after := offsetsOf(t, l)
			closeLog(t, l)
			for ops, dead := 0, true; dead; ops++ {
				disk := vfs.NewMem(1)
				_, _, replace := begin(t, disk)
				dead = killAfter(disk, ops, replace)
				disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
					if op != vfs.OpSyncDir {
						return
					}
					for i := range min(disk.Undecided(), 63) { // all changes survive except one
						l := o.reopen(disk.CrashCloneWith(vfs.Choose(^(uint64(1) << i))), end)
						if lost := l.Lost(); len(lost) > 0 {
							t.Fatalf("killed after %d operations, change %d is lost: %+v", ops, i, lost)
						}
						if got := offsetsOf(t, l); !slices.Equal(got, before) && !slices.Equal(got, after) {
							t.Fatalf("killed after %d operations, change %d is lost: batches at %v", ops, i, got)
						}
						l.Discard()
					}
				})
				o.reopen(disk, end).Discard()
			}
		})
	}
}

// A follower has fetched and flushed batches of a compacted log, and restarts before it installs
// them. The process that cuts them off is killed, and the next one cuts again. Then the follower
// gets the entries, which compaction has not touched. After a power cut the recovery point must not
// be the one that describes the fetched batches.
func TestACutThatWasKilledLeavesNoOldRecoveryPoint(t *testing.T) {
	interruptCut(t, func(disk *vfs.Mem, ops int, start func() error) bool {
		return killAfter(disk, ops, func() {
			if err := start(); err != nil {
				t.Fatal(err)
			}
		})
	})
}

// The same if an operation fails. After a failed sync the next process reads the new recovery
// point, and a sync alone does not write it.
func TestACutThatHasFailedLeavesNoOldRecoveryPoint(t *testing.T) {
	interruptCut(t, func(disk *vfs.Mem, ops int, start func() error) bool {
		fault := disk.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: ops})
		defer fault.Remove()
		_ = start() // it may fail
		disk.Kill()
		return fault.Fired() > 0
	})
}

// interruptCut has interrupt end the first start after more and more operations, until it returns
// false.
func interruptCut(t *testing.T, interrupt func(disk *vfs.Mem, ops int, start func() error) bool) {
	all := []int64{0, 1, 2, 3, 4}
	for ops, dead := 0, true; dead; ops++ {
		disk := vfs.NewMem(1)
		o, l := compactedRebuild(t, disk, 0)
		err := errors.Join(l.AllowHoles(100, 0), l.AppendDoubtful(batchesAt(t, 100)[0]))
		flush(t, l)
		if err = errors.Join(err, l.point.Sync()); err != nil { // the kernel does so after a while
			t.Fatal(err)
		}
		disk.Kill()
		start := func() (err error) {
			if l, err = Open(NewFiles(disk, 64), clock.System{}, o.dir, o.cfg, 0, 1, quiet); err != nil {
				return err
			}
			return l.CutTail(1)
		}
		dead = interrupt(disk, ops, start)
		if err := start(); err != nil {
			t.Fatal(err)
		}
		for _, b := range batchesAt(t, all[1:]...) {
			if err := l.Append(b); err != nil {
				t.Fatal(err)
			}
		}
		end := flush(t, l)
		disk.CrashWith(vfs.LoseUnsynced())
		l = o.reopen(disk, end)
		if err := l.CutTail(end); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(offsetsOf(t, l), l.Lost()); got != fmt.Sprint(all, []Lost{}) {
			t.Fatalf("interrupted after %d operations: batches and lost ranges are %s, want %v", ops, got, all)
		}
		closeLog(t, l)
	}
}

// The sync of the recovery point fails before a compaction, and the next process compacts. After a
// power cut the recovery point must not name a byte of the file that was replaced.
func TestACompactionAfterAFailedSyncLeavesNoOldRecoveryPoint(t *testing.T) {
	t.Run("the page stays in the cache", func(t *testing.T) { compactAfterFailedSync(t, func(*vfs.Mem) {}) })
	t.Run("the kernel drops the page", func(t *testing.T) { compactAfterFailedSync(t, (*vfs.Mem).DropCaches) })
}

func compactAfterFailedSync(t *testing.T, afterStart func(*vfs.Mem)) {
	disk := vfs.NewMem(1)
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20}}
	l, m := compacted(t, o, "a", "b", "b", "b", "c")
	end := flush(t, l)
	old := recoveryPoint{pos: l.segs[0].size, offset: end, since: -1, epochSum: -1, abortsFrom: -1, tally: untallied}
	current, err := readFile(disk, l.file(pointFile), pointBytes)
	err = errors.Join(err, l.point.Write(false, old.encode(), 0), l.point.Sync(), l.point.Write(false, current, 0))
	if err != nil {
		t.Fatal(err)
	}
	l.pointSynced = -1 // the disk has the old point
	disk.Inject(vfs.Fault{Ops: vfs.OpSync, Match: pointFile})
	if l.syncPointBeyond(end) == nil {
		t.Fatal("the sync did not fail")
	}
	disk.Kill()
	l = o.reopen(disk, end)
	afterStart(disk)
	clean(t, l, m.options(time.UnixMilli(t0), compact.NewOffsetMap(1<<10)))
	want := offsetsOf(t, l)
	disk.CrashWith(vfs.LoseUnsynced())
	l = o.reopen(disk, end)
	defer closeLog(t, l)
	if got := offsetsOf(t, l); !slices.Equal(got, want) || l.Damage() != nil {
		t.Fatalf("batches at %v, want %v; damage: %v", got, want, l.Damage())
	}
}
