package wal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Defaults of Options.
const (
	defaultFileBytes   = 64 << 20
	defaultMaxBytes    = 512 << 20
	defaultCacheBytes  = 48 << 20
	defaultExtentBytes = 4 << 20

	minFiles     = 4 // MaxBytes has room for at least this many files
	minFileBytes = 64 << 10
	maxFileBytes = 1 << 30 // a pos has 32 bits for the offset, and a block that is larger than a file makes the file longer
)

// Options configure a Log. FS and Dir are required.
type Options struct {
	FS     vfs.FS
	IO     *iosched.Scheduler
	Dir    string
	Clock  clock.Clock
	Logger *slog.Logger
	// Used says that an earlier Open of Dir has succeeded. Open always writes a block, so a log without blocks is then
	// an error (ErrEmpty).
	Used bool
	// FileBytes is the size of a log file. The default is 64 MiB. It should exceed the largest
	// write. A larger write gets a longer file of its own.
	FileBytes int64
	// MaxBytes is the soft limit of all files together. The default is 512 MiB, the minimum
	// 4*FileBytes. Near the limit the log frees its oldest file: it copies the live records of
	// small Raft groups to the end of the log ("carries them forward"), and asks for checkpoints of
	// larger ones (OnPinned). Above 1.5*MaxBytes it copies larger ones as well.
	MaxBytes int64
	// ExpireAfter is how long after a checkpoint or a removal the log begins to free the files that may hold the deleted
	// records. They are gone after about 1.4 times as long (expiry.go). With 0 files are only freed for space, and
	// Purge never completes.
	ExpireAfter time.Duration
	// CacheBytes limits the entries of all Raft groups that are kept in memory for readers. The
	// default is 48 MiB. Entries that are not applied or not written yet are never evicted, so they
	// can exceed the limit.
	CacheBytes int64
	// MaxCacheBytes is how far the cache may exceed CacheBytes while readers miss it (cache.go). By default it may not.
	MaxCacheBytes int64
	// ExtentBytes is how many bytes a Raft group with a Placer must write within a second to get an extent. The
	// threshold is lower while all groups together write twice ExtentBytes per second. In either case the group must
	// average ExtentBytes/64 per group commit. The default is 4 MiB.
	ExtentBytes int64
	// Checksum returns the CRC-32C of the data of an entry in an extent. It need not read all bytes if
	// it knows their CRC from elsewhere. If they have changed in memory since then, the next read of
	// the entry finds that, and only its group is corrupt. The default reads all bytes.
	//
	// Entries in the log's own blocks are always checksummed in full. Recovery takes the last block
	// for an unfinished write if a checksum in it does not match, and would drop the records of all
	// groups in it.
	Checksum func([]byte) uint32
	// Tag is written to the header and to each block of the files that this Open begins. Clients
	// must not know it. Otherwise the data of their entries could pass for blocks, because the
	// checksum of a block is no secret. The default is a random number.
	Tag uint64
	// Limits are smaller in tests.
	Limits Limits
	// OnFatal is called once, by Step, after a write or an fsync has failed. The log has stopped
	// then, and every pending Done has been called with the error. Nothing is retried: after a
	// failed fsync a later one may succeed although data is lost.
	OnFatal func(error)
	// OnPinned is called by Step as a hint that the oldest file can be freed once the Raft group has a checkpoint at or
	// above index. It is called again for each further file that the log begins meanwhile, and also while extents hold
	// many bytes of live entries. It must not block. StepBackground also calls it each time the disk refuses to read
	// live entries for Prefetch.
	OnPinned func(group, index uint64)
}

// fill checks the options, and sets those that are unset to their defaults.
func (o *Options) fill() error {
	if o.FS == nil || o.Dir == "" {
		return errors.New("wal: options need FS and Dir")
	}

	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}

	if o.FileBytes == 0 {
		o.FileBytes = defaultFileBytes
	}
	if o.FileBytes < minFileBytes || o.FileBytes > maxFileBytes {
		return fmt.Errorf("wal: FileBytes %d is outside %d..%d", o.FileBytes, minFileBytes, maxFileBytes)
	}
	if o.MaxBytes == 0 {
		o.MaxBytes = defaultMaxBytes
	}
	o.MaxBytes = max(o.MaxBytes, minFiles*o.FileBytes)
	if o.CacheBytes == 0 {
		o.CacheBytes = defaultCacheBytes
	}
	if o.ExtentBytes == 0 {
		o.ExtentBytes = defaultExtentBytes
	}

	if o.Tag == 0 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		o.Tag = le.Uint64(b[:])
	}
	o.Limits = o.Limits.withDefaults()

	if o.Checksum == nil {
		o.Checksum = func(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }
	}
	if o.OnFatal == nil {
		o.OnFatal = func(error) {}
	}
	if o.OnPinned == nil {
		o.OnPinned = func(uint64, uint64) {}
	}
	return nil
}

// Errors of the log, matched with errors.Is.
var (
	// ErrLocked means that another process, or another Log in this process, has the directory open.
	// It also matches vfs.ErrLocked.
	ErrLocked = errors.New("wal: the directory is in use")
	// ErrEmpty means that no file has a block, despite Options.Used.
	ErrEmpty = errors.New("wal: the log is empty")
	// ErrNewerFormat means that a newer version of Chronik wrote the directory. Nothing in it was
	// changed.
	ErrNewerFormat = errors.New("wal: the log was written in a newer format")
	// ErrCorrupt is matched by every *CorruptionError.
	ErrCorrupt = errors.New("wal: the log is corrupt")
	// ErrClosed is the outcome of writes after Close.
	ErrClosed = errors.New("wal: closed")
	// ErrUnknownGroup is the outcome of writes for a Raft group that was never created, or was
	// removed.
	ErrUnknownGroup = errors.New("wal: unknown group")
	// ErrGroupExists is returned by Create for a Raft group that exists.
	ErrGroupExists = errors.New("wal: the group exists")
	// ErrOutOfOrder is the outcome of a write that would leave a gap between a Raft group's
	// entries, or replace entries below its checkpoint. That is a mistake of the caller. Nothing
	// was written.
	ErrOutOfOrder = errors.New("wal: write out of order")
	// ErrDamaged is the outcome of writes for a corrupt Raft group, which can only be removed.
	ErrDamaged = errors.New("wal: the group's log is corrupt")
	// ErrNoReserve is matched by Stats.SpaceErr: the disk is too full to prepare the next file.
	// Writes still succeed. The caller should refuse all writes that it can refuse until
	// Stats.SpaceErr is nil again.
	ErrNoReserve = errors.New("wal: no space to prepare the next log file")
)

// CorruptionError means that durable bytes of the log have changed or are missing.
type CorruptionError struct {
	File   string // path of the file
	Offset int64  // where the corruption begins, in bytes
	Reason string
	// Groups are the Raft groups that the corruption affects, if they are known.
	Groups []uint64
}

// Error implements error.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Is makes every CorruptionError match ErrCorrupt.
func (e *CorruptionError) Is(target error) bool { return target == ErrCorrupt }

// Stats describes a Log at one moment. Counters begin at Open.
type Stats struct {
	Groups       int           // Raft groups
	Files        int           // log files, including the active one
	Bytes        int64         // size of all files on disk, including prepared and spare ones
	MaxBytes     int64         // the soft limit
	OldestPins   int           // Raft groups that need the oldest file
	Reserve      bool          // the next file is prepared
	Commits      uint64        // group commits
	Writes       uint64        // writes in those commits
	Syncs        uint64        // fdatasyncs that writes waited for
	BytesWritten uint64        // without ExtentBytes
	ExtentBytes  uint64        // written to files of busy Raft groups
	Switches     uint64        // times that the log continued in a new file
	Recycled     uint64        // files that were reused
	Carried      uint64        // Raft groups that were carried forward
	CarriedBytes uint64        // the part of BytesWritten that this took
	QueuedBytes  int64         // size of the writes that wait for the writer
	CacheBytes   int64         // size of the entries in memory
	ColdReads    uint64        // reads of entries from files
	LastSync     time.Duration // how long the latest fdatasync took
	// SpaceErr matches ErrNoReserve while the disk is too full to prepare the next file. Otherwise
	// it is nil.
	SpaceErr error
	// Err is the failure that stopped the log. It is nil while the log runs.
	Err error
}
