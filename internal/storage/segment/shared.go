package segment

import (
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/buffer"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// These types of the packages below appear in the methods of a Log.
type (
	// Files has the open files of all logs of a node.
	Files = files.Cache
	// Buffer is the memory for the tails of all logs of a node.
	Buffer = buffer.Pool
	// DamageError says that bytes of a file are wrong or missing.
	DamageError = files.DamageError
	// IOError says that the file system has refused an operation.
	IOError = files.IOError
	// OldFile is the file of a deleted segment, which may be written over.
	OldFile = files.OldFile
	// AbortedTxn is an aborted transaction.
	AbortedTxn = index.Aborted
)

// NewFiles returns a Files that keeps about maxOpen files open.
func NewFiles(fs vfs.FS, maxOpen int) *Files { return files.NewCache(fs, maxOpen) }

// NewBuffer returns a Buffer of limit bytes, for which a piece of so many bytes is worth a write.
func NewBuffer(limit, piece int64) *Buffer { return buffer.NewPool(limit, piece) }

// DiskFull reports whether a write has failed because the disk is full, and may be repeated.
func DiskFull(err error) bool { return files.DiskFull(err) }
