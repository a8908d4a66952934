// Package vfs abstracts the file system behind a small interface with explicit offsets and explicit
// durability.
//
// Everything that uses a disk takes an FS, so that the same code runs on the operating system (OS)
// and on a simulated disk (Mem) that loses, tears and reorders unsynced writes at a power cut.
//
// In this package a name is a directory entry (a hard link). A write is torn if only some of its sectors reach the
// disk.
//
// The rules of durability, for every implementation:
//
//   - Written bytes are durable once Sync or SyncData of that File has returned nil. That
//     guarantees nothing about the file's name.
//   - A created, linked, renamed or removed name is durable once SyncDir of its directory has
//     returned nil. The name of a new directory needs SyncDir of its parent; MkdirAllSync does
//     that.
//   - After a failed sync nothing may be assumed about the bytes written before it. The caller must
//     not retry it, because the kernel may have dropped the dirty pages ("Can applications recover
//     from fsync failures?", USENIX ATC 2020).
//
// Errors are *fs.PathError or *os.LinkError around fs.ErrNotExist, fs.ErrClosed, syscall.EIO,
// syscall.ENOSPC and the like: match them with errors.Is.
package vfs

import (
	"errors"
	"io"
	"time"
)

// ErrLocked is matched by the error of FS.Lock when the lock is held, by another process or by this
// one.
var ErrLocked = errors.New("vfs: locked by another user of the directory")

// FS is a file system. Implementations are safe for concurrent use.
type FS interface {
	// Create creates name or truncates it, open for reading and writing.
	Create(name string) (File, error)
	// Open opens an existing file read-only.
	Open(name string) (File, error)
	// OpenReadWrite opens an existing file for reading and writing.
	OpenReadWrite(name string) (File, error)
	// Remove removes a file or an empty directory. Open files stay readable.
	Remove(name string) error
	// RemoveAll removes a file or a directory with everything in it. It is not an error if name does
	// not exist.
	RemoveAll(name string) error
	// Rename renames a file. It replaces newname atomically, if that exists.
	Rename(oldname, newname string) error
	// Link gives the file oldname a second name in the same file system. newname must not exist.
	// Not every file system can do it, and none can across two of them.
	Link(oldname, newname string) error
	// MkdirAll creates a directory and its parents.
	MkdirAll(dir string) error
	// SyncDir makes the names in dir durable.
	SyncDir(dir string) error
	// List returns the names in dir, sorted.
	List(dir string) ([]string, error)
	// Stat describes a file or a directory. The error is fs.ErrNotExist if name does not exist.
	Stat(name string) (FileInfo, error)
	// Lock takes an exclusive advisory lock on the file name, which it creates if it is missing.
	// Close releases the lock, and so does the end of the process. The error is ErrLocked if
	// another process or this one holds the lock.
	Lock(name string) (io.Closer, error)
	// FreeSpace returns the bytes available to this process on the device of dir.
	FreeSpace(dir string) (uint64, error)
	// TotalSpace returns how many bytes of the device of dir are used or available to this process.
	// Space reserved for others does not count.
	TotalSpace(dir string) (uint64, error)
}

// File is an open file. ReadAt and WriteAt are safe for concurrent use; only the file's owner may
// call the other methods.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteVecAt writes bufs one after the other at off, in one call and without copying them
	// (pwritev). It may modify the slice bufs.
	WriteVecAt(bufs [][]byte, off int64) (int, error)
	// Size returns the file's length in bytes.
	Size() (int64, error)
	// Truncate sets the file's length.
	Truncate(size int64) error
	// Sync makes data and metadata durable (fsync).
	Sync() error
	// SyncData makes data durable, and the length if it changed (fdatasync).
	SyncData() error
	// StartWriteback asks the kernel to begin writing the bytes [off, off+n) to the disk. It
	// guarantees nothing.
	StartWriteback(off, n int64) error
	// Name returns the name the file was opened under.
	Name() string
}

// FileInfo describes a file or a directory.
type FileInfo struct {
	Size int64
	// Allocated is how many bytes the file takes on the disk. It is less than Size if the file has
	// holes, or is compressed.
	Allocated int64
	Links     uint64 // names of the file
	ModTime   time.Time
	IsDir     bool
}

// Allocator is a File that can take space on the disk without being written.
type Allocator interface {
	// Allocate extends the file with zeros to size bytes. Some file systems report success and
	// take no space: see FileInfo.Allocated.
	Allocate(size int64) error
}
