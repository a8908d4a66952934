package segment

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Reads look ahead, and must not fail because bytes behind their batch are missing. Otherwise two
// replicas with damage at different offsets wait for each other.
func TestBatchesBeforeTheCutOfAnOpenFileStayReadable(t *testing.T) {
	for _, rest := range []int64{0, 30, 100} { // bytes of batch 4
		for _, kind := range []string{"plain", "compacted", "damaged"} {
			t.Run(fmt.Sprint(kind, rest), func(t *testing.T) {
				o, mem, pos := plainFiles(t)
				g := &gapped{t: t, disk: mem, Log: o.open()}
				defer closeLog(t, g.Log)
				g.must(g.segs[0].log.Truncate(pos[4] + rest))
				switch kind {
				case "compacted":
					g.cleaned.Holes = g.segs[0].end
				case "damaged":
					g.must(mem.FlipBit(g.segs[0].log.Path(), magicAt, 2))
				}
				for at := int64(3); at > 0; at-- {
					b, next, err := g.ReadNext(at, 20, 1<<20, false, nil)
					if err != nil || next != 4 || int64(len(b)) != pos[4]-pos[at] {
						t.Errorf("offset %d: %d bytes up to offset %d, %v", at, len(b), next, err)
					}
				}
				for at := int64(4); at < g.segs[0].end; at++ {
					if _, _, err := g.ReadNext(at, 20, 1<<20, false, nil); damageOf(err) == nil {
						t.Errorf("offset %d: %v, want damage", at, err)
					}
				}
				for _, x := range scrub(t, g.Log).Lost {
					if x.From < 4 && x.To > 1 {
						t.Errorf("the scrubber finds %+v", x)
					}
				}
			})
		}
	}
}

// A cut becomes damage in the copy. The log does not fail, and a removed file is saved.
func TestACutFileIsCopied(t *testing.T) {
	for _, removed := range []bool{false, true} {
		t.Run(fmt.Sprint(removed), func(t *testing.T) {
			d := newFilled(t, 0, 4)
			g := &gapped{t: t, disk: d.disk, Log: d.l}
			defer g.Discard()
			d.commit(2)
			end, s := flush(t, g.Log), g.segs[0]
			first, next, err := g.ReadNext(0, end, 1, false, nil)
			g.must(err)
			g.must(s.log.Truncate(s.size - 10))
			if removed {
				g.must(d.disk.Remove(s.log.Path()))
				_, err := saveUnlinked(g.Log, s)
				g.must(err)
			}
			if err := g.Append(batchAt(t, end, 9, 1, 80, record.None)); err != nil {
				t.Fatalf("append: %v; failure of the log: %v", err, Failure(g.Log))
			}
			flush(t, g.Log)
			if lost := scrub(t, g.Log).Lost; len(lost) != 1 || lost[0].From != next || lost[0].To != end {
				t.Errorf("the scrubber finds %+v, want [%d, %d)", lost, next, end)
			}
			if !bytes.Equal(readAll(t, g.Log, 0, next, 1<<20), first) {
				t.Error("the sound batch differs")
			}
		})
	}
}

// An append behind a cut leaves zeros in its place. A marker's header that ends in zeros is valid,
// and has no sign of a marker.
func TestACutMarkerIsNotOverlooked(t *testing.T) {
	for rest := range int64(record.BatchOverhead) {
		o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small}
		l := &txnLog{Log: o.open(), t: t}
		first := l.records(1, "aborted")
		pos := l.Size()
		l.end(1, first, false)
		if err := l.segs[0].log.Truncate(pos + rest); err != nil {
			t.Fatal(err)
		}
		l.end(1, l.records(1, "committed"), true)
		flush(t, l.Log)
		closeLog(t, l.Log)
		again, err := Open(NewFiles(o.fs, 64), clock.System{}, o.dir, o.cfg, 0, l.EndOffset(), quiet)
		if err != nil {
			t.Fatal(err)
		}
		if list, err := again.Aborted(first, first+1); damageOf(err) == nil {
			t.Errorf("%d bytes of the marker: %v, %v, want damage", rest, list, err)
		}
		closeLog(t, again)
	}
}
