package vfs

import (
	"bytes"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Written bytes are in the page cache, and what lies behind a file's end is not.
func TestCached(t *testing.T) {
	for name, fsys := range map[string]FS{"disk": OS{}, "memory": NewMem(1)} {
		dir := t.TempDir()
		if err := fsys.MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		f, err := fsys.Create(filepath.Join(dir, "f"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt(make([]byte, 100_000), 0); err != nil {
			t.Fatal(err)
		}
		check := func() {
			t.Helper()
			if !Cached(f, 0, 100_000) || !Cached(f, 4095, 2) || !Cached(f, 99_999, 1) {
				t.Errorf("%s: bytes that were just written are not cached", name)
			}
			if Cached(f, 0, 200_000) || Cached(f, 150_000, 1) {
				t.Errorf("%s: bytes behind the end are cached", name)
			}
		}
		check()
		if name == "disk" {
			defer rejectedProbes.Store(rejectedProbes.Swap(1)) // older kernels
			check()
		}
	}
}

// A socket has the pages of a file, which is then cut and written again. The receiver gets the old
// bytes.
func TestTruncateSentLeavesTheBytesOfASocket(t *testing.T) {
	dir := t.TempDir()
	if st := must(statfs(dir)); st.Type != unix.EXT4_SUPER_MAGIC && st.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("the file system may have no direct writes")
	}
	old, other := bytes.Repeat([]byte{'a'}, 30_000), bytes.Repeat([]byte{'x'}, 30_000)
	for _, size := range []int64{0, 100, 8192, 10_000, 29_999} {
		f := must(OS{}.Create(filepath.Join(dir, "f")))
		defer f.Close()
		must(f.WriteAt(old, 0))
		pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0))
		defer unix.Close(pair[0])
		defer unix.Close(pair[1])
		sent := must(Send(uintptr(pair[0]), f, 0, int64(len(old))))
		if err := TruncateSent(f, size); err != nil || must(f.Size()) != size {
			t.Fatalf("cut to %d bytes: %d, %v", size, must(f.Size()), err)
		}
		must(f.WriteAt(other[size:], size))
		got := make([]byte, len(old))
		if n := must(unix.Read(pair[1], got)); !bytes.Equal(got[:n], old[:sent]) {
			t.Errorf("cut to %d bytes: the receiver gets %d of %d bytes unchanged", size, bytes.Count(got, old[:1]), sent)
		}
		if must(f.ReadAt(got, 0)); !bytes.Equal(got[:size], old[:size]) || !bytes.Equal(got[size:], other[size:]) {
			t.Errorf("cut to %d bytes: the file has other bytes than were written", size)
		}
	}
}
