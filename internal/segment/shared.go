package segment

import (
	"cmp"

	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/segment/format4"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Files is shared by all logs of a node. It is safe for concurrent use.
type Files struct {
	*files.Cache
	fs     vfs.FS
	limits Limits
	marks  marks
}

// NewFiles returns a Files that keeps about maxOpen files open: see files.Cache.
func NewFiles(fs vfs.FS, maxOpen int) *Files {
	f := &Files{Cache: files.NewCache(fs, maxOpen), fs: fs}
	f.SetLimits(Limits{})
	return f
}

// Limits are sizes that tests make small, so that a few batches reach them. 0 is the default.
type Limits struct {
	SpillEntries   int   // see spillEntries
	IndexSyncBytes int64 // see indexSyncBytes
	ScanChunk      int64 // see scanChunk; for recovery and copies of extents, a batch header at least
}

// SetLimits sets the limits of all logs. Call it before the first log is opened.
func (f *Files) SetLimits(x Limits) {
	f.limits = Limits{
		SpillEntries:   cmp.Or(x.SpillEntries, spillEntries),
		IndexSyncBytes: cmp.Or(x.IndexSyncBytes, indexSyncBytes),
		ScanChunk:      cmp.Or(x.ScanChunk, scanChunk),
	}
}

// Package files describes these types.
type (
	DamageError = files.DamageError
	IOError     = files.IOError
	OldFile     = files.OldFile
	Span        = files.Span
	slot        = files.Slot
)

// Package format4 describes these types.
type (
	Config        = format4.Config
	OffsetError   = format4.OffsetError
	SequenceError = format4.SequenceError
)

// Package format4 describes these errors.
var (
	ErrClosed   = format4.ErrClosed
	ErrReplaced = format4.ErrReplaced
)

// DiskFull reports whether a write has failed because the disk is full, and may be repeated.
func DiskFull(err error) bool { return files.DiskFull(err) }

func ioErr(op, file string, err error) error { return files.WrapIO(op, file, err) }
func syncErr(file string, err error) error   { return files.WrapSync(file, err) }
func damageOf(err error) *DamageError        { return files.DamageOf(err) }
func fileName(base int64, ext string) string { return files.Name(base, ext) }
