package segment

import (
	"bytes"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// spotted is a disk that can't read one page of a file, until the page is cut off or the file is
// replaced.
type spotted struct {
	vfs.FS
	name string
	at   int64
}

type spottedFile struct {
	vfs.File
	d *spotted
}

func (d *spotted) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err == nil && name == d.name {
		f = spottedFile{f, d}
	}
	return f, err
}

func (d *spotted) replaced(name string) {
	if name == d.name {
		d.name = ""
	}
}

func (d *spotted) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return d.wrap(name, f, err)
}

func (d *spotted) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name)
	return d.wrap(name, f, err)
}

func (d *spotted) Create(name string) (vfs.File, error) { d.replaced(name); return d.FS.Create(name) }
func (d *spotted) Rename(from, to string) error         { d.replaced(to); return d.FS.Rename(from, to) }

func (f spottedFile) ReadAt(b []byte, off int64) (int, error) {
	if f.d.name != "" && off < f.d.at+pageBytes && off+int64(len(b)) > f.d.at {
		return 0, &fs.PathError{Op: "read", Path: f.Name(), Err: syscall.EIO}
	}
	return f.File.ReadAt(b, off)
}

func (f spottedFile) Truncate(size int64) error {
	if size <= f.d.at {
		f.d.name = ""
	}
	return f.File.Truncate(size)
}

// Whichever page of a log's files the disk can't read, the log opens, takes batches, and has lost
// only the batches in that page.
func TestALogWithABadPageOpens(t *testing.T) {
	for _, killed := range []bool{false, true} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 4 * pageBytes, IndexIntervalBytes: 2 * pageBytes}}
		l := o.open()
		if err := l.AllowHoles(1, 0); err != nil {
			t.Fatal(err)
		}
		const size, flushed = 500, 54
		for i := range int64(flushed + 2) {
			if i == flushed {
				flush(t, l)
			}
			if err := l.Append(batchAt(t, i, 1, 1, size-70, record.None)); err != nil {
				t.Fatal(err)
			}
		}
		if killed {
			mem.Kill()
		} else {
			closeLog(t, l)
		}
		names, err := mem.List(o.dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			b, err := readFile(mem, filepath.Join(o.dir, name), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			for at := int64(0); at < int64(len(b)); at += pageBytes {
				t.Run(fmt.Sprintf("killed=%v/%s/%d", killed, name, at), func(t *testing.T) {
					disk := &spotted{FS: copyOf(t, mem, o.dir, names), name: filepath.Join(o.dir, name), at: at}
					l, err := Open(NewFiles(disk, 64), clock.System{}, o.dir, o.cfg, 0, flushed, quiet)
					if err == nil {
						err = l.CutTail(flushed)
					}
					if err == nil {
						err = l.Append(batchAt(t, flushed, 2, 1, size, record.None))
					}
					if err != nil {
						t.Fatal(err)
					}
					defer closeLog(t, l)
					flush(t, l)
					lost, most := 0, 0
					if filepath.Ext(name) == logExt {
						most = pageBytes/size + 2
					}
					for i := range int64(flushed + 1) {
						if b, err := l.ReadChecked(i, i+1, 1, nil); damageOf(err) != nil {
							lost++
						} else if len(b) == 0 {
							t.Errorf("offset %d: %v", i, err)
						}
					}
					if lost > most {
						t.Errorf("%d batches are lost", lost)
					}
				})
			}
		}
	}
}

// copyOf returns a disk with the files of a directory.
func copyOf(t *testing.T, from vfs.FS, dir string, names []string) *vfs.Mem {
	to := vfs.NewMem(1)
	to.SetNow(func() time.Time { return time.UnixMilli(t0).Add(time.Minute) })
	err := vfs.MkdirAllSync(to, dir)
	for _, name := range names {
		var b []byte
		if err == nil {
			b, err = readFile(from, filepath.Join(dir, name), 1<<20)
		}
		if err == nil {
			err = writeSynced(to, filepath.Join(dir, name), b)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// A segment with a bad page shares its file with the write-ahead log. It must get its copy, so that
// the replica can catch up and be repaired.
func TestASegmentWithABadPageLeavesItsExtent(t *testing.T) {
	d := newFilled(t, 0, 15)
	closeLog(t, d.l)
	disk := &spotted{FS: d.disk, name: "/log/" + fileName(0, logExt)}
	d.l = opener{t: t, fs: disk, dir: "/log", cfg: small, start: -1}.open()
	want := d.batches[11]
	d.commit(12)
	if err := d.l.AppendDoubtful(batchAt(t, 24, 2, 3, 100, record.None)); err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, d.l)
	if _, err := d.l.ReadChecked(0, 2, 1, nil); damageOf(err) == nil {
		t.Errorf("the first batch: %v", err)
	}
	if b, err := d.l.ReadChecked(22, 24, 1, nil); !bytes.Equal(b, want) {
		t.Errorf("a batch behind the page: %v", err)
	}
}
