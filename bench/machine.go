package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// diskSpeed writes to a file in dir past the page cache for a few seconds. It returns the bytes a
// second of writes of 1 MiB, and how long a write of 4 KiB takes until it is durable.
func diskSpeed(dir string) (float64, time.Duration, error) {
	name := filepath.Join(dir, "disk")
	f, err := openDirect(name)
	if err != nil {
		return 0, 0, err
	}
	defer os.Remove(name)
	defer f.Close()
	const piece, size = 1 << 20, 512 << 20
	buf := make([]byte, piece+4096)
	buf = buf[4096-uintptr(unsafe.Pointer(&buf[0]))%4096:][:piece] // direct writes need aligned memory
	for i := range buf {
		buf[i] = byte(i * i >> 3)
	}
	write := func(n int, d time.Duration, durable bool) (int64, time.Duration, error) {
		began, total := time.Now(), int64(0)
		for time.Since(began) < d {
			if _, err := f.WriteAt(buf[:n], total%size); err != nil {
				return 0, 0, err
			}
			if total += int64(n); durable {
				if err := f.Sync(); err != nil {
					return 0, 0, err
				}
			}
		}
		return total, time.Since(began), f.Sync()
	}
	bytes, took, err := write(piece, 3*time.Second, false)
	if err != nil {
		return 0, 0, fmt.Errorf("measuring the disk: %w", err)
	}
	small, tookSmall, err := write(4096, time.Second, true)
	if err != nil {
		return 0, 0, fmt.Errorf("measuring the disk: %w", err)
	}
	return float64(bytes) / took.Seconds(), tookSmall / time.Duration(small/4096), nil
}

// describeDisk puts the results of diskSpeed into words.
func describeDisk(speed float64, sync time.Duration) string {
	return fmt.Sprintf("the disk writes %.0f MB/s directly, 1 MiB at a time, and makes 4 KiB durable in %.2f ms", speed/1e6, sync.Seconds()*1e3)
}

func printDisk(dir string) error {
	speed, sync, err := diskSpeed(dir)
	if err == nil {
		fmt.Printf("in %s %s\n", filepath.Dir(dir), describeDisk(speed, sync))
	}
	return err
}

// scratchDir makes an empty directory below parent, or among the temporary files if that is empty. The
// caller removes it.
func scratchDir(parent string) (string, error) {
	parent = cmp.Or(parent, os.TempDir())
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, "chronik-bench")
}

// needSpace fails if the disk of dir has less than need bytes left.
func needSpace(dir string, need int64) error {
	free, err := vfs.OS{}.FreeSpace(dir)
	if err != nil {
		return err
	}
	if int64(free) < need {
		return fmt.Errorf("%s has %.0f GB free, and these rows need %.0f GB: choose fewer with -rows, "+
			"a shorter -duration, or another disk with -dir", dir, float64(free)/1e9, float64(need)/1e9)
	}
	return nil
}

// memoryInfo returns a line of /proc/meminfo in bytes, 0 where there is none.
func memoryInfo(name string) int64 {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(text), name+":")
	f := strings.Fields(rest)
	if len(f) == 0 {
		return 0
	}
	kb, _ := strconv.ParseInt(f[0], 10, 64)
	return kb << 10
}

// diskWrites returns how many writes all disks of the machine have completed, 0 where Linux does not
// tell. Partitions and mapped devices have no link named device, so nothing is counted twice.
func diskWrites() (total int64) {
	const completedWrites = 4 // Linux's Documentation/block/stat.rst
	disks, _ := filepath.Glob("/sys/block/*/device")
	for _, disk := range disks {
		text, _ := os.ReadFile(filepath.Join(filepath.Dir(disk), "stat"))
		if fields := strings.Fields(string(text)); len(fields) > completedWrites {
			n, _ := strconv.ParseInt(fields[completedWrites], 10, 64)
			total += n
		}
	}
	return total
}

// cache fills free memory with the pages of a sparse file, as a server's memory is after a while. A
// virtual machine may give free pages back to its host, and then the process that needs one next
// pays for getting it again.
type cache struct {
	f    *os.File
	next int64 // where to read on
	size int64
	full bool // fill has left little free memory
	lost bool // something on this machine frees cached pages: filling is no use, and the disk is not quiet for a while after it
}

func newCache(dir string) (*cache, error) {
	f, err := os.CreateTemp(dir, "cache")
	if err != nil {
		return nil, err
	}
	c := &cache{f: f, size: 2 * memoryInfo("MemTotal") &^ (cacheStep - 1)}
	return c, f.Truncate(c.size)
}

const cacheStep = 256 << 20

// prepare gives each run the same start: little free memory, and a quiet disk.
func (c *cache) prepare(ctx context.Context) error {
	return errors.Join(c.fill(ctx), awaitQuietDisk(ctx, filepath.Dir(c.f.Name())))
}

// fill reads until little memory is free, or until reading makes no difference because a control
// group bounds this process's memory.
func (c *cache) fill(ctx context.Context) error {
	free, total := memoryInfo("MemFree"), memoryInfo("MemTotal")
	if c.lost = c.lost || c.full && free > total/2; c.lost {
		return nil
	}
	for free > total/20 {
		readers := runtime.NumCPU()
		errs := make([]error, readers)
		var wg sync.WaitGroup
		for i := range readers {
			part := int64(cacheStep / readers)
			from := io.NewSectionReader(c.f, c.next+int64(i)*part, part)
			wg.Go(func() {
				_, errs[i] = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{from}, make([]byte, 1<<20))
			})
		}
		wg.Wait()
		if err := errors.Join(append(errs, ctx.Err())...); err != nil {
			return err
		}
		c.next = (c.next + cacheStep) % c.size
		now := memoryInfo("MemFree")
		if now > free-cacheStep/2 {
			c.lost = true
			return nil
		}
		free = now
	}
	c.full = true
	return nil
}

const (
	quietFor    = 3 * time.Second
	quietWithin = 30 * time.Second
	stall       = 20 * time.Millisecond
)

// awaitQuietDisk waits until writes to dir have been made durable without a stall for a while, or
// until quietWithin has passed. A virtual machine that gives freed pages back to its host does so
// every two seconds, and its disk may stand still for hundreds of milliseconds meanwhile. A server
// that syncs would pay for the pages that the run before has freed.
func awaitQuietDisk(ctx context.Context, dir string) error {
	f, err := os.CreateTemp(dir, "quiet")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	block := make([]byte, 4096)
	last := time.Now()
	for began := last; time.Since(last) < quietFor && time.Since(began) < quietWithin; time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		sent := time.Now()
		if _, err := f.WriteAt(block, 0); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		if time.Since(sent) > stall {
			last = time.Now()
		}
	}
	return nil
}

func (c *cache) close() { c.f.Close(); os.Remove(c.f.Name()) }

func machine() string {
	text := fmt.Sprintf("%d cores, %s/%s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
	if total := memoryInfo("MemTotal"); total > 0 {
		text += fmt.Sprintf(", %.0f GiB of memory", float64(total)/(1<<30))
	}
	return text
}
