package segment

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The length of batch 3 grows by two batches, and a start cuts the file. The headers then lead past
// the sound batches 4 and 5, which must not pass for a gap.
func TestARebuildSkipsNoBatchThatAChangedLengthHides(t *testing.T) {
	for _, holes := range []string{"before", "later"} {
		for _, second := range []string{"none", "magic", "length"} {
			for _, cut := range []int64{10, 50, 120} {
				for _, point := range []bool{true, false} {
					t.Run(fmt.Sprint(holes, "/", second, "/cut", cut, "/point=", point), func(t *testing.T) {
						must := func(err error) {
							t.Helper()
							if err != nil {
								t.Fatal(err)
							}
						}
						disk := vfs.NewMem(1)
						open := func(durable int64) *Log {
							l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", Config{SegmentBytes: 1 << 20}, 0, durable, quiet)
							must(err)
							must(l.CutTail(durable))
							return l
						}
						l := open(0)
						if holes == "before" {
							must(l.AllowHoles(200, 0))
						}
						for i := range int64(120) {
							must(l.Append(batchOf128(t, i)))
						}
						flush(t, l)
						closeLog(t, l)
						name := "/log/" + fileName(0, logExt)
						must(disk.FlipBit(name, 3*128+10, 0))
						switch at := min(cut+5, 119) * 128; second {
						case "magic":
							must(disk.FlipBit(name, at+16, 3))
						case "length":
							must(disk.FlipBit(name, at+9, 3))
						}
						if !point {
							must(disk.Remove("/log/" + pointFile))
						}
						l = open(cut)
						for i := cut; i < 130; i++ {
							must(l.Append(batchOf128(t, i)))
						}
						flush(t, l)
						must(l.AllowHoles(200, 0))
						closeLog(t, l)
						l = open(130)
						defer closeLog(t, l)
						r, err := l.Rebuild(3, 4)
						must(err)
						defer r.Abort()
						for i := range int64(4) {
							must(r.Append(batchOf128(t, i)))
						}
						if r.SkipOldGap() {
							t.Errorf("skipped from 4 to %d, although the file has batches 4 and 5", r.Next())
						}
					})
				}
			}
		}
	}
}

// No known path counts a tally after a length has changed, so the test plants one.
func TestARebuildSkipsNoBatchThatItsTallyLeavesOut(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk := vfs.NewMem(1)
	l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", Config{SegmentBytes: 1 << 20}, 0, 0, quiet)
	must(err)
	defer closeLog(t, l)
	must(l.AllowHoles(20, 0))
	for i := range int64(20) {
		must(l.Append(batchOf128(t, i)))
	}
	flush(t, l)
	s := l.segs[0]
	must(disk.FlipBit(s.log.Path(), 3*128+10, 0)) // the length grows by two batches
	s.indexer.tally, err = countHeaders(s, s.size)
	must(err)
	r, err := l.Rebuild(3, 4)
	must(err)
	defer r.Abort()
	for i := range int64(4) {
		must(r.Append(batchOf128(t, i)))
	}
	if r.SkipOldGap() {
		t.Errorf("skipped from 4 to %d, although the file has batches 4 and 5", r.Next())
	}
}

// batchOf128 returns a batch of 128 bytes with one record at an offset.
func batchOf128(t *testing.T, at int64) []byte {
	t.Helper()
	b, err := record.NewBuilder().Add(1_700_000_000_000+at, []byte("key"), make([]byte, 56)).Build()
	if err != nil || len(b) != 128 {
		t.Fatal(len(b), err)
	}
	h, _ := record.ParseHeader(b)
	h.BaseOffset, h.LeaderEpoch = at, 1
	record.SetHeader(b, h)
	return b
}
