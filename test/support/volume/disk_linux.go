package volume

import (
	"context"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	diskBytes         = 100 << 30
	maxOperationBytes = 256 << 10
	queueDepth        = 64
)

// disk is the FUSE file behind the loop device. It passes operations on to the image, and delays their completion.
type disk struct {
	fs.Inode
	image *os.File

	mu    sync.Mutex
	queue queue
	stats Stats
}

func (d *disk) setLimits(limits Limits) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queue = queue{limits: limits}
}

func (d *disk) completed() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stats
}

// begin queues an operation. The function that it returns waits until the operation is due, and counts it.
func (d *disk) begin(read, written int64) (complete func()) {
	d.mu.Lock()
	due := d.queue.admit(time.Now(), read+written)
	d.mu.Unlock()

	return func() {
		time.Sleep(time.Until(due))

		d.mu.Lock()
		defer d.mu.Unlock()
		d.stats.Operations++
		d.stats.BytesRead += read
		d.stats.BytesWritten += written
	}
}

func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = diskBytes
	return 0
}

// Statfs reports a block size, without which the loop device does not support Trim.
func (d *disk) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize = 4096
	return 0
}

func (d *disk) Read(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	complete := d.begin(int64(len(p)), 0)
	defer complete()

	return fuse.ReadResultFd(d.image.Fd(), offset, len(p)), 0
}

func (d *disk) Write(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (uint32, syscall.Errno) {
	complete := d.begin(0, int64(len(p)))
	defer complete()

	n, err := d.image.WriteAt(p, offset)
	return uint32(n), fs.ToErrno(err)
}

// Allocate serves both discards and ext4's writes of zeros. They look alike here, so both cost as much as a write.
func (d *disk) Allocate(_ context.Context, _ fs.FileHandle, offset, size uint64, mode uint32) syscall.Errno {
	// The kernel locks the whole file during this call. So that other operations do not stall, only the queue pays.
	d.mu.Lock()
	d.queue.admit(time.Now(), int64(size))
	d.stats.Operations++
	d.stats.BytesWritten += int64(size)
	d.mu.Unlock()

	return fs.ToErrno(syscall.Fallocate(int(d.image.Fd()), mode, int64(offset), int64(size)))
}

// Fsync returns ENOSYS, after which the kernel lets flushes succeed without asking.
func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	return syscall.ENOSYS
}
