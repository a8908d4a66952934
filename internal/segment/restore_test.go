package segment

import (
	"fmt"
	"math"
	"testing"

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
					seal(t, l)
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
