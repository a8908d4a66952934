package segment

import (
	"bytes"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Files are removed while the log has them open. The scrubber saves their batches, and later
// appends do not go to a file without a name.
func TestTheScrubberSavesRemovedFilesThatAreOpen(t *testing.T) {
	o, mem, _ := plainFiles(t)
	l := o.open()
	scrub(t, l) // opens the files
	for _, s := range l.segs {
		if err := mem.Remove(s.log.Path()); err != nil {
			t.Fatal(err)
		}
	}
	if lost := scrub(t, l).Lost; len(lost) > 0 {
		t.Errorf("the scrubber finds %+v", lost)
	}
	if err := l.Append(batchesAt(t, l.EndOffset())[0]); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
	end := l.EndOffset()
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if lost := scrub(t, l).Lost; l.StartOffset() != 0 || l.EndOffset() != end || len(lost) > 0 {
		t.Errorf("after a restart the log has [%d, %d) without %+v, want [0, %d)", l.StartOffset(), l.EndOffset(), lost, end)
	}
}

// removedOpen returns a flushed log and its batches. It has a sealed segment, and an active one in
// an extent with two more batches. The file of segment i is open, and durably removed.
func removedOpen(t *testing.T, i int) (*filled, *gapped, []byte) {
	d := newFilled(t, 2, 4)
	g := &gapped{t: t, disk: d.disk, Log: d.l}
	g.files.SetLimits(Limits{ScanChunk: 512})
	g.must(g.Append(batchAt(t, 0, 1, 2, 900, record.None)))
	d.commit(2)
	all := readAll(t, d.l, 0, flush(t, d.l), 1<<20)
	g.must(d.disk.Remove(g.segs[i].log.Path()))
	g.must(d.disk.SyncDir(g.dir))
	return d, g, all
}

// evictAll closes the files that the use of many others would close.
func evictAll(f *Files) {
	for range 80 { // a quarter more than may be open
		s := f.Slot(new("/"), -1, "other")
		if _, err := s.Acquire(true); err != nil {
			panic(err)
		}
		defer s.Forget()
		defer s.Release()
	}
}

// Each step of saving a file meets a power cut, an I/O error and a full disk. After the cut the
// file is whole, or reported as lost. After an error it stays readable, and the next pass saves it.
func TestSavingARemovedFileIsStoppedAtEveryStep(t *testing.T) {
	for i := range 2 {
		for _, errno := range []error{syscall.EIO, syscall.ENOSPC} {
			for step, more := 0, true; more; step++ {
				more = false
				t.Run(fmt.Sprint(i, errno, step), func(t *testing.T) {
					d, g, all := removedOpen(t, i)
					defer g.Discard()
					end, name, last := g.EndOffset(), g.segs[i].log.Path(), vfs.Op(0)
					cut := func(saved bool) {
						for seed := range uint64(4) {
							disk := d.disk.CrashClone(seed)
							_, missing := disk.Stat(name)
							l := opener{t: t, dir: g.dir}.reopen(disk, end)
							if missing == nil || saved {
								if l.Damage() != nil || !bytes.Equal(readAll(t, l, 0, end, 1<<20), all) {
									t.Errorf("cut at %v: the batches differ, or %v", last, l.Damage())
								}
							} else if l.Damage() == nil && !l.FrontLost() {
								t.Errorf("cut at %v: the loss is not reported", last)
							}
							g.must(same(content(t, disk, g.dir, tmpExt), nil))
							l.Discard()
						}
					}
					g.segs[i].index.CloseIdle()
					fault := d.disk.Inject(vfs.Fault{Skip: step, Err: errno})
					d.disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) { last = op; cut(false) })
					saved, err := saveUnlinked(d.l, g.segs[i])
					d.disk.SetHook(nil)
					more = fault.Fired() > 0
					fault.Remove()
					cut(saved)
					g.must(same(content(t, d.disk, g.dir, tmpExt), nil))
					if err != nil {
						evictAll(g.files)
					}
					if !bytes.Equal(readAll(t, d.l, 0, end, 1<<20), all) {
						t.Fatal("the batches differ")
					}
					if Failure(d.l) != nil {
						_, err := d.disk.Stat(name) // the node stops, so the file needs its name
						g.must(err)
						return
					}
					all = append(all, bytes.Join(d.batches, nil)...)
					d.commit(1)
					scrub(t, d.l)
					d.commit(1)
					end = flush(t, d.l)
					cut(true)
					if evictAll(g.files); g.files.Open() != 0 {
						t.Errorf("%d files stay open", g.files.Open())
					}
				})
			}
		}
	}
}

// The program that has removed a file removes the unfinished copy too.
func TestTheCopyOfARemovedFileIsRemoved(t *testing.T) {
	d, g, _ := removedOpen(t, 0)
	d.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpSync {
			d.disk.SetHook(nil)
			g.must(d.disk.Remove(name))
		}
	})
	scrub(t, d.l)
	g.must(Failure(d.l))
	g.SetStartOffset(2)
	s := g.segs[0]
	if g.must(g.RemoveOld()); s.log.Pin() {
		t.Error("retention leaves the file open")
	}
	closeLog(t, d.l)
}

// A slow client keeps a removed file in use. A header must be mended in the copy all the same.
func TestAHeaderIsMendedInTheCopyOfARemovedFile(t *testing.T) {
	mem := vfs.NewMem(1)
	g := &gapped{t: t, disk: mem, Log: opener{t: t, fs: mem, dir: "/log", cfg: small}.open()}
	defer closeLog(t, g.Log)
	want := batchAt(t, 0, 1, 1, 2*files.MinSpan, record.None)
	g.must(g.Append(want))
	g.must(g.Append(batchesAt(t, 1)[0]))
	flush(t, g.Log)
	fetch := func(span *Span) []byte {
		b, _, err := g.ReadOrSpan(0, 1, 1<<20, false, nil, span)
		if g.must(err); span.File != nil {
			b = make([]byte, span.Size)
			_, err = span.File.ReadAt(b, span.Off)
			g.must(err)
		}
		return b
	}
	var slow, next Span
	fetch(&slow)
	g.must(mem.FlipBit(g.segs[0].log.Path(), 7, 3))
	g.must(mem.Remove(g.segs[0].log.Path()))
	if !scrub(t, g.Log).Mended {
		t.Error("nothing is mended")
	}
	readAll(t, g.Log, 0, 1, 1<<20)
	_, err := slow.File.ReadAt(make([]byte, slow.Size), slow.Off)
	g.must(err)
	slow.Release()
	defer next.Release()
	if got := fetch(&next); !bytes.Equal(got, want) {
		t.Errorf("a fetch of offset 0 gets a batch at %x", got[:8])
	}
}

// All files of a segment are removed between its end and the next flush.
func TestAFlushFollowsTheSavingOfAFileWithoutIndexes(t *testing.T) {
	mem := vfs.NewMem(1)
	g := &gapped{t: t, disk: mem, Log: opener{t: t, fs: mem, dir: "/log", cfg: small}.open()}
	fill(t, g.Log, 60, 1)
	for _, ext := range segmentExts {
		g.must(g.removeFile(fileName(0, ext)))
	}
	_, err := g.Scrub().Step(1)
	g.must(err)
	flush(t, g.Log)
	closeLog(t, g.Log)
}
