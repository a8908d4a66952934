package wal

import (
	"fmt"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A start can't tell that an unreadable block had only old records: it refuses the log, or takes
// the block's groups out. So the running log must get rid of the block, also without more writes.
func TestAStartSurvivesAnUnneededBlockThatTheScrubberHasFound(t *testing.T) {
	for _, c := range []struct{ before, after int }{{0, 0}, {2, 0}, {0, 1}, {2, 2}} {
		t.Run(fmt.Sprintf("%d files before, %d after", c.before, c.after), func(t *testing.T) {
			disk := vfs.NewMem(1)
			o, _ := memOptions(disk)
			l := mustOpen(t, o)
			defer func() { l.Close() }()
			groups := uint64(0)
			addGroup := func() { // it stays idle, and needs the file in which it was written
				groups++
				if _, err := l.Create(groups, firstState(), nil); err != nil {
					t.Fatal(err)
				}
				l.Append(Write{Group: groups, Entries: entries(2, 4, 1, 100), Sync: true})
				drain(l)
			}
			restarts := func(n int) {
				for range n {
					if err := l.Close(); err != nil {
						t.Fatal(err)
					}
					l = mustOpen(t, o)
					addGroup()
				}
			}
			addGroup()
			restarts(c.before)
			block := l.wr.end
			l.Append(Write{Group: 1, Entries: entries(5, 5, 1, 100), Sync: true})
			drain(l)
			l.Append(Write{Group: 1, Entries: entries(6, 7, 1, 100), HardState: newHardState(2, 3, 6), Sync: true})
			l.Checkpoint(1, Checkpoint{Index: 5, Term: 1, ConfState: firstState().ConfState, State: []byte("state")}, nil)
			drain(l)
			addGroup()
			restarts(c.after)
			want, err := Verify(disk, o.Dir)
			if err != nil {
				t.Fatal(err)
			}

			if err := disk.FlipBit(fileName(o.Dir, block.seq()), block.off(), 1); err != nil {
				t.Fatal(err)
			}
			if hits, _ := scrubAll(t, l); len(hits) != 1 || hits[0].Group != 0 {
				t.Fatalf("the scrubber finds %+v", hits)
			}
			if !l.Ready() {
				t.Error("the writer has nothing to do")
			}
			drain(l)

			got, err := Verify(disk.CrashClone(1), o.Dir)
			if err != nil || got.Corrupt != nil {
				t.Fatalf("a start fails: %v, %v", err, got.Corrupt)
			}
			for i := range min(len(got.Groups), len(want.Groups)) {
				got.Groups[i].First = want.Groups[i].First // entries below the checkpoint may be gone
			}
			if !reflect.DeepEqual(got.Groups, want.Groups) {
				t.Errorf("a start finds\n%+v, want\n%+v", got.Groups, want.Groups)
			}
			if hits, _ := scrubAll(t, l); len(hits) > 0 {
				t.Errorf("the next pass finds %+v", hits)
			}
		})
	}
}

// Freeing a file for its invalid block may meet a corrupt live entry. The group has applied it, so
// a checkpoint makes it unneeded. The group must not be marked as corrupt for good before it could
// give one, and the scrubber must still report the entry.
func TestFreeingAnInvalidBlockLetsACheckpointCoverADamagedEntry(t *testing.T) {
	disk := vfs.NewMem(1)
	o, _ := memOptions(disk)
	o.CacheBytes = 1
	var asked []uint64
	o.OnPinned = func(group, _ uint64) { asked = append(asked, group) }
	l := mustOpen(t, o)
	defer l.Close()
	for id := uint64(1); id <= 2; id++ {
		if _, err := l.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	drain(l)
	block := l.wr.end
	l.Append(Write{Group: 1, Entries: entries(2, 2, 1, 100), Sync: true})
	drain(l)
	l.Checkpoint(1, Checkpoint{Index: 2, Term: 1, ConfState: firstState().ConfState}, nil)
	l.Append(Write{Group: 2, Entries: entries(2, 3, 1, 100), Sync: true})
	drain(l)
	g := l.Group(2)
	g.SetApplied(3)
	for _, at := range []pos{block, g.locs[0].position()} {
		if err := disk.FlipBit(fileName(o.Dir, at.seq()), at.off(), 1); err != nil {
			t.Fatal(err)
		}
	}

	var hits []Hit
	for s, done := l.Scrub(), false; !done; drain(l) { // the writer is faster than the scrubber
		out, err := s.Step(1)
		if err != nil {
			t.Fatal(err)
		}
		hits, done = append(hits, out.Hits...), out.Done
	}
	if !slices.ContainsFunc(hits, func(h Hit) bool { return h.Group == 2 }) {
		t.Errorf("the damaged entry is not reported: %+v", hits)
	}
	if !slices.Equal(asked, []uint64{2}) {
		t.Errorf("the groups %v are asked for a checkpoint, want 2", asked)
	}
	l.Checkpoint(2, Checkpoint{Index: 3, Term: 1, ConfState: firstState().ConfState}, nil)
	drain(l)
	wantHealthyStart(t, disk, o.Dir, 2)
}

// A write without space stops the log. The copies may not fit on the disk, or bring the log near
// its size, where it copies regardless of space. So the freeing waits until there is ample space.
func TestFreeingAnInvalidBlockDoesNotFillTheDisk(t *testing.T) {
	for _, c := range []struct{ groups, entries uint64 }{{1, 14}, {2, 12}, {16, 1}, {19, 1}} {
		for files := range int64(20) {
			t.Run(fmt.Sprintf("%d groups, space for %d files", c.groups, files), func(t *testing.T) {
				l, disk := logWithInvalidBlock(t, c.groups, c.entries)
				l.opt.Limits.CarryBytes = l.opt.FileBytes / 4
				for _, free := range []int64{files*l.opt.FileBytes + 4096, 1 << 30} {
					disk.SetCapacity(disk.Used() + free)
					scrubAll(t, l)
					drain(l)
					if err := l.Stats().Err; err != nil {
						t.Fatal(err)
					}
				}
				wantHealthyStart(t, disk, l.opt.Dir, int(c.groups))
			})
		}
	}
}

// Topics or other programs may take the space while the freeing is under way.
func TestFreeingAnInvalidBlockPausesWhenTheSpaceIsGone(t *testing.T) {
	l, disk := logWithInvalidBlock(t, 16, 1)
	scrubAll(t, l)
	l.opt.Limits.CarryCount = 1
	l.Step()
	disk.SetCapacity(disk.Used() + l.opt.FileBytes)
	drain(l)
	if err := l.Stats().Err; err != nil {
		t.Fatal(err)
	}
}

// The space may go at any moment, also while a Step plans its copies. A group that is too large
// for them must not be copied then.
func TestFreeingAnInvalidBlockCopiesNoHugeGroupWhenTheSpaceGoes(t *testing.T) {
	for calls := range 4 {
		l, disk := logWithInvalidBlock(t, 1, 20)
		scrubAll(t, l)
		left := calls
		disk.SetHook(func(vfs.Op, string, time.Duration) {
			if left--; left == -1 {
				disk.SetCapacity(disk.Used() + l.opt.FileBytes)
			}
		})
		drain(l)
		if s := l.Stats(); s.Err != nil || s.Carried > 0 {
			t.Errorf("the space goes after %d calls: %d bytes are copied: %v", calls, s.CarriedBytes, s.Err)
		}
	}
}

// quotaFS makes no new files, although it has free space.
type quotaFS struct{ vfs.FS }

func (quotaFS) Create(string) (vfs.File, error) { return nil, syscall.EDQUOT }

// A quota, or a lack of inodes, does not show in the free space. A log that stopped for want of a
// next file would not start again, because its last file has the invalid block.
func TestFreeingAnInvalidBlockWaitsUntilTheNextFileCanBeMade(t *testing.T) {
	disk, o, l := threeGroups(t)
	block := l.wr.end
	l.Append(Write{Group: 1, Entries: entries(2, 2, 1, 100), Sync: true})
	l.Step()
	if err := disk.FlipBit(fileName(o.Dir, block.seq()), block.off(), 1); err != nil {
		t.Fatal(err)
	}
	scrubWithAndWithoutQuota(t, l, disk)
	wantHealthyStart(t, disk, o.Dir, 3)
}

// A node whose log can't prepare a file refuses producers, so that it keeps running. The copies
// must not use up the rest of the active file then.
func TestFreeingAnInvalidBlockCopiesNothingWithoutANextFile(t *testing.T) {
	l, disk := logWithInvalidBlock(t, 16, 1)
	l.files.fs = quotaFS{disk}
	for i := uint64(4); l.Stats().SpaceErr == nil; i++ {
		l.Append(Write{Group: 16, Entries: entries(i, i, 1, 60<<10), Sync: true})
		drain(l)
	}
	scrubWithAndWithoutQuota(t, l, disk)
	wantHealthyStart(t, disk, l.opt.Dir, 16)
}

// scrubWithAndWithoutQuota makes one pass while the log can make no file, and one when it can.
func scrubWithAndWithoutQuota(t *testing.T, l *Log, disk *vfs.Mem) {
	t.Helper()
	for _, l.files.fs = range []vfs.FS{quotaFS{disk}, disk} {
		l.StepBackground()
		scrubAll(t, l)
		drain(l)
		if err := l.Stats().Err; err != nil {
			t.Fatal(err)
		}
	}
}

// A log that has no space to free an invalid block still reuses its files near its size.
func TestAnInvalidBlockDoesNotHoldUpTheReuseOfFiles(t *testing.T) {
	const groups = 16
	l, disk := logWithInvalidBlock(t, groups, 1)
	scrubAll(t, l)
	disk.SetCapacity(l.opt.MaxBytes + 2*l.opt.FileBytes)
	for id := uint64(2); id <= groups; id++ { // group 1 stays idle, and needs the file
		l.Checkpoint(id, Checkpoint{Index: 3, Term: 1}, nil)
	}
	for i := uint64(4); i < 100; i++ {
		l.Append(Write{Group: 2, Entries: entries(i, i, 1, 60<<10), Sync: true})
		l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
		drain(l)
	}
	if err := l.Stats().Err; err != nil {
		t.Fatal(err)
	}
	wantHealthyStart(t, disk, l.opt.Dir, groups)
}

// logWithInvalidBlock returns a log with room for eight files, whose groups each have so many live
// entries of 60 KiB. Its first block, which no group needs, is invalid.
func logWithInvalidBlock(t *testing.T, groups, live uint64) (*Log, *vfs.Mem) {
	t.Helper()
	disk := vfs.NewMem(1)
	o, _ := memOptions(disk)
	o.MaxBytes = 8 * o.FileBytes
	l := mustOpen(t, o)
	t.Cleanup(func() { l.Close() })
	block := l.wr.end
	for id := uint64(1); id <= groups; id++ {
		if _, err := l.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	drain(l)
	for id := uint64(1); id <= groups; id++ {
		l.Append(Write{Group: id, Entries: entries(2, 2, 1, 100), Sync: true})
		l.Checkpoint(id, Checkpoint{Index: 2, Term: 1, ConfState: firstState().ConfState}, nil)
	}
	for id := uint64(1); id <= groups; id++ {
		for i := range live {
			l.Append(Write{Group: id, Entries: entries(3+i, 3+i, 1, 60<<10), Sync: true})
			drain(l)
		}
	}
	if err := disk.FlipBit(fileName(o.Dir, block.seq()), block.off(), 1); err != nil {
		t.Fatal(err)
	}
	return l, disk
}

// wantHealthyStart checks that a start after a power cut finds so many groups, and no damage.
func wantHealthyStart(t *testing.T, disk *vfs.Mem, dir string, groups int) {
	t.Helper()
	got, err := Verify(disk.CrashClone(1), dir)
	if err != nil || got.Corrupt != nil || len(got.Groups) != groups {
		t.Fatalf("a start finds %d groups: %v, %v", len(got.Groups), err, got.Corrupt)
	}
	for _, g := range got.Groups {
		if g.Damage != nil {
			t.Errorf("a start takes group %d out: %+v", g.Group, *g.Damage)
		}
	}
}
