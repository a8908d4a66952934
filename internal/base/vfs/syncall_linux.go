package vfs

import (
	"io/fs"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A goroutine that blocks in fdatasync keeps its processor until Go's monitor thread takes it away. So on a busy machine
// the syncs of many files begin milliseconds apart, and each flushes the disk's cache by itself. Linux's asynchronous I/O
// (io_submit(2), since 4.18) runs the same fdatasyncs on kernel threads, and begins them all at once.

// leastKernelSyncs is the number of files from which that pays. The write-ahead log's commits have fewer while a quiet
// topic competes with a bulk load, and that topic would wait longer behind the larger flushes.
const leastKernelSyncs = 20

// aioFdatasync is IOCB_CMD_FDSYNC.
const aioFdatasync = 3

// aioRequest is struct iocb.
type aioRequest struct {
	data   uint64 // is returned in the event
	_      uint64
	opcode uint16
	_      int16
	fd     uint32
	_      [5]uint64
}

// aioEvent is struct io_event.
type aioEvent struct {
	data   uint64
	_      uint64
	result int64 // a negative errno, or 0
	_      int64
}

// aioContext is an aio_context_t for mostSyncs requests. It has one user at a time.
type aioContext uintptr

// aioContexts holds the idle contexts. They stay until the process ends, because destroying one takes many milliseconds.
var aioContexts struct {
	sync.Mutex
	idle []aioContext
}

// takeAIOContext returns a context without requests. It fails in a sandbox that forbids the call, and at fs.aio-max-nr.
func takeAIOContext() (c aioContext, ok bool) {
	aioContexts.Lock()
	defer aioContexts.Unlock()

	if last := len(aioContexts.idle) - 1; last >= 0 {
		c = aioContexts.idle[last]
		aioContexts.idle = aioContexts.idle[:last]
		return c, true
	}

	_, _, errno := unix.Syscall(unix.SYS_IO_SETUP, mostSyncs, uintptr(unsafe.Pointer(&c)), 0)
	return c, errno == 0
}

func (c aioContext) release() {
	aioContexts.Lock()
	defer aioContexts.Unlock()
	aioContexts.idle = append(aioContexts.idle, c)
}

// syncInKernel syncs the first n files concurrently, and stores their errors in errs. It stops before the first file
// whose sync the kernel does not accept, and after mostSyncs files. It syncs none if there are only a few.
func syncInKernel(files []File, errs []error) (n int) {
	if _, ok := files[0].(*osFile); !ok || len(files) < leastKernelSyncs {
		return 0
	}
	c, ok := takeAIOContext()
	if !ok {
		return 0
	}

	for n < min(len(files), mostSyncs) && c.submitSync(files[n], n) {
		n++
	}

	events := make([]aioEvent, n)
	if err := c.await(events); err != nil {
		errs[0] = &fs.PathError{Op: "io_getevents", Path: files[0].Name(), Err: err}
		return n // The context may still have requests, so it is not used again.
	}
	c.release()

	for _, e := range events {
		if e.result < 0 {
			errs[e.data] = &fs.PathError{Op: "fdatasync", Path: files[e.data].Name(), Err: unix.Errno(-e.result)}
		}
	}
	return n
}

// submitSync begins an fdatasync whose event will have the index, and reports whether the kernel has accepted it.
func (c aioContext) submitSync(file File, index int) bool {
	f, ok := file.(*osFile)
	if !ok {
		return false
	}

	err := f.control("io_submit", func(fd int) error {
		requests := [...]*aioRequest{{data: uint64(index), opcode: aioFdatasync, fd: uint32(fd)}}
		_, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, uintptr(c), 1, uintptr(unsafe.Pointer(&requests)))
		if errno != 0 {
			return errno
		}
		return nil
	})
	return err == nil
}

// await waits until it has filled events.
func (c aioContext) await(events []aioEvent) error {
	for len(events) > 0 {
		want := uintptr(len(events))
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, uintptr(c), want, want, uintptr(unsafe.Pointer(&events[0])), 0, 0)
		switch errno {
		case 0:
			events = events[n:]
		case unix.EINTR:
		default:
			return errno
		}
	}
	return nil
}
