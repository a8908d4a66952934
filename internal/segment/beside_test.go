package segment

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// beside is a file system that runs a function once, in front of the next read or write of a .log
// file. The function stands for another goroutine that runs at this moment.
type beside struct {
	vfs.FS
	read, write    func()
	written        func()
	closedUnsynced []string // .log files that were closed with bytes that no sync had covered
}

type besideFile struct {
	vfs.File
	fs       *beside
	unsynced bool
}

func (b *beside) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil || filepath.Ext(f.Name()) != logExt {
		return f, err
	}
	return &besideFile{File: f, fs: b}, nil
}

func (b *beside) Create(n string) (vfs.File, error)        { return b.wrap(b.FS.Create(n)) }
func (b *beside) OpenReadWrite(n string) (vfs.File, error) { return b.wrap(b.FS.OpenReadWrite(n)) }

func runOnce(hook *func()) {
	if f := *hook; f != nil {
		*hook = nil
		f()
	}
}

func (f *besideFile) ReadAt(b []byte, off int64) (int, error) {
	runOnce(&f.fs.read)
	return f.File.ReadAt(b, off)
}

func (f *besideFile) WriteAt(b []byte, off int64) (int, error) {
	runOnce(&f.fs.write)
	f.unsynced = true
	defer runOnce(&f.fs.written)
	return f.File.WriteAt(b, off)
}

func (f *besideFile) SyncData() error {
	f.unsynced = false
	return f.File.SyncData()
}

func (f *besideFile) Close() error {
	if f.unsynced {
		f.fs.closedUnsynced = append(f.fs.closedUnsynced, f.Name())
	}
	return f.File.Close()
}

// A reader may rebuild the indexes of the segment that the scrubber has just begun to read.
func TestScrubBesideAReindexLosesNothing(t *testing.T) {
	disk := &beside{FS: vfs.NewMem(1)}
	l := opener{t: t, fs: disk, dir: "/data/t-0", cfg: small}.open()
	defer closeLog(t, l)
	fill(t, l, 100, 1)
	flush(t, l)
	disk.read = func() {
		if err := l.reindex(l.segs[0], errors.New("a reader found no index")); err != nil {
			t.Error(err)
		}
	}
	for c := l.Scrub(); ; {
		out, err := c.Step(1 << 20)
		if err != nil || len(out.Lost) > 0 {
			t.Fatalf("a sound log: lost %+v, %v", out.Lost, err)
		}
		if out.Done {
			break
		}
	}
	if disk.read != nil {
		t.Fatal("nothing was read")
	}
}

// A sync that begins before a write has ended does not cover it. A sync through a later descriptor
// need not report that these bytes were lost.
func TestWriteBesideAFlushIsSyncedBeforeItsFileIsClosed(t *testing.T) {
	disk := &beside{FS: vfs.NewMem(1)}
	files := NewFiles(disk, 16)
	logs, _ := shared(t, files, 20)
	for _, l := range logs[1:] {
		flush(t, l)
	}
	disk.write = func() { flush(t, logs[0]) }
	fill(t, logs[0], 1, 1)
	for _, l := range logs[1:] { // their files displace that of the first log
		readAll(t, l, 0, l.EndOffset(), 1<<20)
	}
	if len(disk.closedUnsynced) > 0 {
		t.Errorf("closed without a sync: %v", disk.closedUnsynced)
	}
	for _, l := range logs {
		closeLog(t, l)
	}
}
