package segment

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// slowClose is a file system that runs a function once, when an offset index is closed. The last
// close of a replaced file frees its blocks, so other goroutines have time to run then.
type slowClose struct {
	vfs.FS
	meanwhile func()
}

type slowCloseFile struct {
	vfs.File
	fs *slowClose
}

func (s *slowClose) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	if err != nil || filepath.Ext(name) != indexExt {
		return f, err
	}
	return slowCloseFile{f, s}, nil
}

func (f slowCloseFile) Close() error {
	runOnce(&f.fs.meanwhile)
	return f.File.Close()
}

// A flush runs while a reader replaces indexes that are not synced yet.
func TestAFlushBesideAReindexSucceeds(t *testing.T) {
	disk := &slowClose{FS: vfs.NewMem(1)}
	l := opener{t: t, fs: disk, dir: "/data/t-0", cfg: small}.open()
	fill(t, l, 100, 1)
	disk.meanwhile = func() {
		if _, err := l.Flush(); err != nil {
			t.Error(err)
		}
	}
	if err := l.reindex(l.segs[0], errors.New("damaged")); err != nil || disk.meanwhile != nil {
		t.Fatal("no index was replaced:", err)
	}
	closeLog(t, l)
}

// A reader replaces the indexes that a flush is syncing. The flush must not apply the old files'
// sizes to the new ones.
func TestAReindexBesideAFlushKeepsItsSizes(t *testing.T) {
	for _, ext := range []string{logExt, indexExt, timeExt} {
		o, disk := inMemory(t)
		l := o.open()
		fill(t, l, 100, 1)
		s, cfg := l.segs[0], l.config()
		cfg.IndexIntervalBytes *= 3 // the new indexes have fewer entries
		l.SetConfig(cfg)
		disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op == vfs.OpSync && filepath.Base(name) == fileName(0, ext) {
				disk.SetHook(nil)
				if err := l.reindex(s, errors.New("damaged")); err != nil {
					t.Error(err)
				}
			}
		})
		flush(t, l)
		if !s.index.valid(indexEntrySize) || !s.times.valid(timeEntrySize) {
			t.Errorf("at the sync of %s: %+v and %+v", ext, s.index.indexExtent, s.times.indexExtent)
		}
		closeLog(t, l)
	}
}

// Retention deletes a segment while its new indexes are being written.
func TestAReindexBesideRetentionLeavesNoFiles(t *testing.T) {
	o, disk := inMemory(t)
	l := o.open()
	defer closeLog(t, l)
	fill(t, l, 100, 1)
	flush(t, l)
	second := l.segs[1].base
	l.SetStartOffset(second)
	disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op == vfs.OpRename {
			disk.SetHook(nil)
			if err := l.removeUnneeded(second); err != nil {
				t.Error(err)
			}
		}
	})
	if err := l.reindex(l.segs[0], errors.New("damaged")); err != nil && !errors.Is(err, errNotExist) {
		t.Fatal(err)
	}
	names, err := disk.List(o.dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, fileName(0, "")) {
			t.Errorf("%s is left", name)
		}
	}
}

// The time index of an older release misses a segment's only young batch. The disk is full when the
// index is corrected. After a restart retention must not believe the old file.
func TestATimeIndexThatAFullDiskKeptIsNotCalledExact(t *testing.T) {
	now := time.Now()
	o, disk := inMemory(t)
	o.cfg = Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 100}
	l := o.open()
	for i, age := range []time.Duration{52 * time.Hour, 2 * time.Hour, 51 * time.Hour, 50 * time.Hour} {
		b := spread(t, 3*int64(i), now.Add(-age).UnixMilli(), record.None)
		if i == 1 {
			b = claims(b, -1)
		}
		if err := l.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	closeLog(t, l)
	oldRelease(t, o)
	l = o.open()
	disk.SetCapacity(disk.Used())
	readTimes(t, l, 0)
	disk.SetCapacity(1 << 30)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if start, _ := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: 24 * time.Hour}); start != 0 {
		t.Errorf("retention deletes the records below %d", start)
	}
}
