package wal

import (
	"bytes"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// oldFile makes a file of a state machine with size bytes of old data.
func oldFile(t *testing.T, disk *vfs.Mem, name string, size int) {
	t.Helper()
	f, err := disk.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xAB}, size), 0); err != nil {
		t.Fatal(err)
	}
}

// handOver gives the log a file of 30,000 bytes.
func handOver(t *testing.T, disk *vfs.Mem, l *Log) {
	t.Helper()
	oldFile(t, disk, "/data/old", 30_000)
	if !l.Reuse("/data/old", time.Time{}) {
		t.Fatal("the file is not taken")
	}
}

func exists(disk *vfs.Mem, name string) bool {
	_, err := disk.Stat(name)
	return err == nil
}

func TestAnExtentIsWrittenOverAnOldFile(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 10_000)
	oldFile(t, disk, "/data/old", 30_000)
	if l.Reuse("/data/old", time.Time{}) {
		t.Fatal("a log without extents keeps a file for one")
	}
	n := 0
	write := func(from, to uint64) extent.Location {
		t.Helper()
		l.Append(Write{Group: 1, Entries: entries(from, to, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
		at, placed := placedAt(g, to)
		if !placed {
			t.Fatalf("entry %d is not in an extent", to)
		}
		return at
	}
	write(2, 11) // fills an extent
	if err := disk.Link("/data/old", "/data/copy"); err != nil {
		t.Fatal(err)
	}
	if l.Reuse("/data/old", time.Time{}) {
		t.Fatal("a file with another name is taken")
	}
	if err := disk.Remove("/data/copy"); err != nil {
		t.Fatal(err)
	}
	if !l.Reuse("/data/old", time.Time{}) || exists(disk, "/data/old") {
		t.Fatal("the file is not taken")
	}

	at := write(12, 14)
	data := make([]byte, 30_000)
	f, err := disk.Open(at.File.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if n, err := f.ReadAt(data, 0); n != 30_000 {
		t.Fatalf("the extent has %d bytes, %v", n, err)
	}
	if !bytes.Equal(data[:1000], payload(12, 1, 1000)) || !bytes.Equal(data[3000:3000+64], make([]byte, 64)) || data[29_999] != 0xAB {
		t.Error("the extent is not written over the old file, with zeros behind its end")
	}
	disk.Crash(2)
	l, g = busyLog(t, disk, 10_000)
	checkEntries(t, g, entries(2, 14, 1, 1000))
	l.Close()
}

// A state machine keeps the file under another name. Nothing old may be left in it.
func TestNothingOldIsBehindAnExtentThatHasEnded(t *testing.T) {
	for closed, size := range map[bool]int64{false: 10_000, true: 3000} {
		disk := vfs.NewMem(1)
		l, g := busyLog(t, disk, 10_000)
		l.Append(Write{Group: 1, Entries: entries(2, 11, 1, 1000), Sync: true})
		drain(l)
		handOver(t, disk, l)
		l.Append(Write{Group: 1, Entries: entries(12, 14, 1, 1000), Sync: true})
		drain(l)
		at, _ := placedAt(g, 14)
		if err := disk.Link(at.File.Name(), "/data/segment"); err != nil {
			t.Fatal(err)
		}
		if closed {
			l.Close()
		} else {
			l.Append(Write{Group: 1, Entries: entries(15, 23, 1, 1000), Sync: true}) // fills the extent, and needs another one
			drain(l)
		}
		if info, err := disk.Stat("/data/segment"); err != nil || info.Size != size {
			t.Errorf("closed %v: %+v, %v", closed, info, err)
		}
		l.Close()
	}
}
