package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// dirtyFiles returns files that have unsynced bytes.
func dirtyFiles(t *testing.T, count int) (files []File) {
	dir := t.TempDir()
	for i := range count {
		f, err := OS{}.Create(filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })

		if _, err := f.WriteAt([]byte("record"), 0); err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}

// expectClean fails the test if a file has pages that are not written yet.
func expectClean(t *testing.T, files []File) {
	for _, f := range files {
		var stat unix.Cachestat_t
		err := f.(*osFile).control("cachestat", func(fd int) error { return unix.Cachestat(uint(fd), &unix.CachestatRange{}, &stat, 0) })
		if err != nil {
			t.Skip("dirty pages can't be counted:", err)
		}
		if stat.Dirty+stat.Writeback > 0 {
			t.Fatalf("%s was not synced: %+v", f.Name(), stat)
		}
	}
}

func TestSyncAllSyncsMoreFilesThanTheKernelTakes(t *testing.T) {
	files := dirtyFiles(t, mostSyncs+3)
	if err := SyncAll(files); err != nil {
		t.Fatal(err)
	}
	expectClean(t, files)
}

func TestSyncAllReportsAFileThatTheKernelRefusesAndSyncsTheOthers(t *testing.T) {
	files := dirtyFiles(t, leastKernelSyncs)
	if err := files[2].Close(); err != nil {
		t.Fatal(err)
	}

	if err := SyncAll(files); !errors.Is(err, fs.ErrClosed) {
		t.Fatalf("got %v", err)
	}
	expectClean(t, files[:2])
	expectClean(t, files[3:])
}
