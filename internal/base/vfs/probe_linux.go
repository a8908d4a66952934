package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A pageProbe is a way to ask the kernel which pages of a file are in the page cache. Not every file system tells the
// truth. On overlayfs, cachestat looks at the overlay's own mapping, which is always empty. Under gVisor, mincore reports
// every page as cached.
type pageProbe struct {
	name string
	// count returns the number of cached pages with bytes of [off, off+n).
	count func(f *osFile, off, n int64) (int64, error)
}

// pageProbes are in the order of preference: mincore costs ten times as much as cachestat, which needs Linux 6.5.
var pageProbes = []pageProbe{{"cachestat", (*osFile).cachestat}, {"mincore", (*osFile).mincore}}

// rejectedProbes is how many of pageProbes have failed or lied to this process. It only rises.
var rejectedProbes atomic.Int32

var errNoProbe = errors.New("vfs: the system does not tell which pages are cached")

// pages counts the pages with bytes of [off, off+n) that are in the page cache.
func (f *osFile) pages(off, n int64) (int64, error) {
	for {
		current := rejectedProbes.Load()
		if int(current) == len(pageProbes) {
			return 0, errNoProbe
		}

		count, err := pageProbes[current].count(f, off, n)
		isLast := int(current) == len(pageProbes)-1
		if err == nil || isLast {
			return count, err
		}
		rejectedProbes.CompareAndSwap(current, current+1)
	}
}

func (f *osFile) cachestat(off, n int64) (int64, error) {
	var st unix.Cachestat_t
	err := f.control("cachestat", func(fd int) error {
		return unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &st, 0)
	})
	return int64(st.Cache), err
}

func (f *osFile) mincore(off, n int64) (count int64, err error) {
	page := int64(os.Getpagesize())
	first := off / page
	pages := (off+n-1)/page - first + 1

	err = f.control("mincore", func(fd int) error {
		b, err := unix.Mmap(fd, first*page, int(pages*page), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}

		in := make([]byte, pages)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&in[0])))
		if errno != 0 {
			err = errno
		}
		for _, x := range in {
			count += int64(x & 1)
		}
		return errors.Join(err, unix.Munmap(b))
	})
	return count, err
}

const (
	// probeFile is the scratch file of CheckPageCache. It has a name only for a moment.
	probeFile = ".page-cache-check"
	// probeHole is the position of a page of that file which is never touched. No huge page reaches it from the start.
	probeHole = 8 << 20
)

// checkPageCache implements CheckPageCache.
func checkPageCache(dir string) (visible bool, err error) {
	name := filepath.Join(dir, probeFile)
	file, err := OS{}.Create(name)
	if err != nil {
		return false, err
	}
	f := file.(*osFile)
	defer func() { _ = f.Close() }() // Nothing in it needs to last.

	if err := os.Remove(name); err != nil {
		return false, err
	}
	if _, err := f.WriteAt(make([]byte, PageBytes), 0); err != nil {
		return false, err
	}
	if err := f.Truncate(probeHole + PageBytes); err != nil {
		return false, err
	}

	for {
		current := rejectedProbes.Load()
		if int(current) == len(pageProbes) {
			return false, nil
		}
		if pageProbes[current].tellsTruth(f) {
			return true, nil
		}
		rejectedProbes.CompareAndSwap(current, current+1)
	}
}

// tellsTruth reports whether the probe finds the scratch file's first page, which was just written, and not its hole.
func (p pageProbe) tellsTruth(f *osFile) bool {
	written, errWritten := p.count(f, 0, 1)
	untouched, errUntouched := p.count(f, probeHole, 1)
	return errWritten == nil && errUntouched == nil && written == 1 && untouched == 0
}
