package segment

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The last file, or its end, is lost with the first batches of leader epochs. The log is opened and
// scrubbed without them, and then the operator restores the file. All its batches must be sound.
func TestARestoredLastFileIsSound(t *testing.T) {
	const batches = 6
	// kept is how many batches the file keeps. -1: it is missing.
	for _, x := range []struct{ kept, holes int64 }{{-1, 0}, {0, 0}, {2, 0}, {-1, batches}, {0, batches}, {2, batches}} {
		t.Run(fmt.Sprint(x), func(t *testing.T) {
			mem := vfs.NewMem(1)
			o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
			l := o.open()
			if err := l.AllowHoles(x.holes, 0); err != nil {
				t.Fatal(err)
			}
			sizes := []int{0}
			for at := range int64(batches) {
				b := batchAt(t, at, int32(at)+1, 1, 80, record.None)
				if err := l.Append(b); err != nil {
					t.Fatal(err)
				}
				if at == 1 {
					sealActive(t, l)
				} else if at > 1 {
					sizes = append(sizes, sizes[len(sizes)-1]+len(b))
				}
			}
			flush(t, l)
			closeLog(t, l)
			name := l.file(fileName(2, logExt))
			backup, err := vfs.ReadFile(mem, name, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			if x.kept < 0 {
				err = mem.Remove(name)
			} else {
				err = vfs.WriteFileAtomic(mem, name, backup[:sizes[x.kept]])
			}
			if err != nil {
				t.Fatal(err)
			}
			l = o.reopen(mem, batches)
			if err := l.Append(batchAt(t, batches, batches+1, 1, 80, record.None)); err != nil {
				t.Fatal(err)
			}
			flush(t, l)
			scrub(t, l)
			flush(t, l)
			closeLog(t, l)
			if x.kept >= 0 && len(o.lost()) == 0 { // the partition's mark remembers a missing file
				t.Error("the next start finds no damage")
			}

			if err := vfs.WriteFileAtomic(mem, name, backup); err != nil {
				t.Fatal(err)
			}
			if lost := o.lost(); len(lost) > 0 {
				t.Errorf("after the restore: %+v", lost)
			}
		})
	}
}

// The same if the power fails at any step of the first start without the batches, or of the flush
// that adds the next leader epoch.
func TestARestoredLastFileIsSoundAfterAPowerCut(t *testing.T) {
	long.OneThread(t)
	const batches = 6
	size := len(batchAt(t, 2, 3, 1, 80, record.None))
	for _, kept := range []int{-1, 0, size, size + 70} { // bytes. -1: the file is missing
		for _, holes := range []int64{0, batches} {
			t.Run(fmt.Sprint(kept, holes), func(t *testing.T) {
				mem := vfs.NewMem(1)
				o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				l := o.open()
				must(l.AllowHoles(holes, 0))
				for at := range int64(batches) {
					must(l.Append(batchAt(t, at, int32(at)+1, 1, 80, record.None)))
					if at == 1 {
						sealActive(t, l)
					}
				}
				flush(t, l)
				closeLog(t, l)
				name := l.file(fileName(2, logExt))
				backup, err := vfs.ReadFile(mem, name, 1<<20)
				must(err)
				if kept < 0 {
					must(mem.Remove(name))
				} else {
					must(vfs.WriteFileAtomic(mem, name, backup[:kept]))
				}
				must(mem.SyncDir(o.dir))
				mem.SetHook(func(op vfs.Op, file string, _ time.Duration) {
					for seed := uint64(0); seed < 4 && !t.Failed(); seed++ {
						after, disk := o, mem.CrashClone(seed)
						after.fs = disk
						l := o.reopen(disk, batches)
						must(l.CutTail(batches))
						flush(t, l)
						scrub(t, l)
						closeLog(t, l)
						must(vfs.WriteFileAtomic(disk, name, backup))
						if lost := after.lost(); len(lost) > 0 || t.Failed() {
							t.Errorf("cut before %v %s, after the restore: %+v", op, file, lost)
						}
					}
				})
				l = o.reopen(mem, batches)
				flush(t, l)
				must(l.Append(batchAt(t, batches, batches+1, 1, 80, record.None)))
				flush(t, l)
				closeLog(t, l)
			})
		}
	}
}

// The epochs of a lost file are forgotten if they have to be read from the batches. The manual's
// remedy is to have them read again after the restore.
func TestForgottenEpochsAreReadFromARestoredFile(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0"}
	l := o.open()
	for at := range int64(3) {
		if err := l.Append(batchAt(t, at, int32(at)+1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
		sealActive(t, l)
	}
	closeLog(t, l)
	name, epochs := l.file(fileName(1, logExt)), l.file(epochFile)
	if err := errors.Join(mem.Rename(name, "/data/backup"), mem.Remove(epochs)); err != nil {
		t.Fatal(err)
	}
	closeLog(t, o.reopen(mem, 3))
	if err := errors.Join(mem.Rename("/data/backup", name), mem.Remove(epochs)); err != nil {
		t.Fatal(err)
	}
	if lost := o.lost(); len(lost) > 0 {
		t.Errorf("after the restore: %+v", lost)
	}
}

// A power cut leaves a recovery point that is older than the last leader epoch, and the epoch of an
// earlier batch changes on the disk. If that epoch were believed, it would refute all later ones.
func TestAChangedEpochIsNotBelievedAfterAPowerCut(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0"}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l := o.open()
	for at := range int64(3) {
		must(l.Append(batchAt(t, at, int32(at)+1, 1, 80, record.None)))
		sealActive(t, l)
	}
	point, err := vfs.ReadFile(mem, l.file(pointFile), pointBytes)
	must(err)
	must(l.Append(batchAt(t, 3, 4, 1, 80, record.None)))
	flush(t, l)
	closeLog(t, l)
	must(vfs.WriteFileAtomic(mem, l.file(pointFile), point))
	must(vfs.WriteFileAtomic(mem, l.file(fileName(0, logExt)), batchAt(t, 0, 1|64, 1, 80, record.None)))

	l = o.reopen(mem, 4)
	must(l.Append(batchAt(t, 4, 5, 1, 80, record.None)))
	flush(t, l)
	if lost := append(l.Lost(), scrub(t, l).Lost...); len(lost) > 0 {
		t.Errorf("lost %+v, with the epochs %v", lost, l.epochs)
	}
	closeLog(t, l)
	if lost := o.lost(); len(lost) > 0 {
		t.Errorf("at the next start: %+v", lost)
	}
}

// A power cut leaves a recovery point that is older than the checkpoint, and the epoch of a batch
// between the two changes on the disk. Only that batch is damaged.
func TestAChangedEpochBehindAnOlderPointIsNotBelieved(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0"}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l := o.open()
	must(l.Append(batchAt(t, 0, 1, 1, 80, record.None)))
	flush(t, l)
	point, err := vfs.ReadFile(mem, l.file(pointFile), pointBytes)
	must(err)
	for at := int64(1); at < 4; at++ {
		must(l.Append(batchAt(t, at, 1, 1, 80, record.None)))
	}
	flush(t, l)
	closeLog(t, l)
	must(vfs.WriteFileAtomic(mem, l.file(pointFile), point))
	must(mem.FlipBit(l.file(fileName(0, logExt)), int64(len(batchAt(t, 0, 1, 1, 80, record.None)))+14, 4))

	l = o.reopen(mem, 4)
	must(l.Append(batchAt(t, 4, 2, 1, 80, record.None)))
	flush(t, l)
	if lost := append(l.Lost(), scrub(t, l).Lost...); len(lost) != 1 || lost[0].From != 1 || lost[0].To != 2 {
		t.Errorf("lost %+v, with the epochs %v; want offset 1 only", lost, l.epochs)
	}
	closeLog(t, l)
}

// An epoch changes between an old recovery point and the checkpoint. Only that batch may be
// lost, whether or not an epoch has begun since the point.
func TestAChangedEpochBehindAnOldRecoveryPointIsNotBelieved(t *testing.T) {
	for _, epochs := range [][]int32{{1, 1, 1, 1}, {1, 2, 2, 3}, {1, 1, 2, 2}} {
		for changed := int64(1); changed < 4; changed++ {
			mem := vfs.NewMem(1)
			o := opener{t: t, fs: mem, dir: "/data/t-0"}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			l := o.open()
			var point, file []byte
			for i, epoch := range epochs {
				must(l.Append(batchAt(t, int64(i), epoch, 1, 80, record.None)))
				flush(t, l)
				if int64(i) == changed {
					epoch |= 64
				}
				if file = append(file, batchAt(t, int64(i), epoch, 1, 80, record.None)...); i == 0 {
					point = slices.Clone(l.pointData)
				}
			}
			closeLog(t, l)
			must(vfs.WriteFileAtomic(mem, l.file(pointFile), point))
			must(vfs.WriteFileAtomic(mem, l.file(fileName(0, logExt)), file))

			l = o.reopen(mem, 4)
			must(l.Append(batchAt(t, 4, 5, 1, 80, record.None)))
			flush(t, l)
			for _, x := range append(l.Lost(), scrub(t, l).Lost...) {
				if x.From != changed || x.To != changed+1 {
					t.Errorf("epochs %v, changed at %d: lost %+v", epochs, changed, x)
				}
			}
			closeLog(t, l)
		}
	}
}
