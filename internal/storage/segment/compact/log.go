// Package compact implements log compaction by Kafka's rules (LogCleaner, Cleaner): a record is
// removed once a newer one has the same key. The package only decides which records stay. A Log
// does the file I/O.
//
// A pass has two phases:
//
//  1. It reads the dirty part of the log and notes the latest offset of each key, as far as memory
//     allows.
//  2. It rewrites every segment below the offset that it has reached, without the records that are
//     not the latest of their key. Offsets never change.
//
// A tombstone that is the latest record of its key stays until the delete horizon of its batch. The
// first pass that meets the tombstone sets the horizon (KIP-534).
//
// Transactions that end below the pass's limit are known to be committed or aborted
// (transactions.go).
//
// The delete horizon is the time after which a batch's tombstones or transaction marker may be removed. The dirty part
// is the part of the log that no pass has covered yet. A source is a segment that a new file replaces.
package compact

import "github.com/chronik-go/chronik/internal/storage/record"

// Segment describes a closed segment with the offsets [Base, End).
type Segment struct {
	Base, End int64
	Size      int64 // bytes
}

// Aborted is an aborted transaction.
type Aborted struct {
	ProducerID  int64
	First, Last int64 // offsets of its first record and of its marker
}

// Log is a log as one pass sees it. Segments are named by their index in Segments.
type Log interface {
	// Segments returns the segments that may be compacted, from the log's start on.
	Segments() []Segment
	// Deleted returns how many leading segments of Segments retention has deleted since the pass began. It returns 0 if
	// such a deletion can't be the cause of err.
	Deleted(err error) int
	// Open begins to read a segment, and returns the aborted transactions with records in it,
	// ascending by Last.
	Open(segment int) ([]Aborted, error)
	// Next returns the next batch of that segment, completely checked, or nil at its end. The batch
	// is valid until the next call.
	Next() (record.Header, []byte, error)
	// Newest returns the largest timestamp in a batch.
	Newest(h record.Header, b []byte) int64
	// Unreadable reports a batch whose records can't be read, and returns the timestamp to use for the batch.
	Unreadable(h record.Header, err error) int64

	// Replace starts the file that replaces a segment. The previous Replacement must have been committed or dropped.
	Replace(segment int) Replacement
	// Cleaned notes that all keys below an offset were compared, except those of
	// unreadable batches. No such batch begins below the offset unread. deleteAt is when, in ms
	// since 1970, the tombstones that were kept may all be removed; -1 if there is none.
	Cleaned(below, unread, deleteAt int64) error
	// Traffic returns the bytes that were read and written for the pass so far.
	Traffic() (read, written int64)
}

// Replacement is a file that is being made from one segment, or from several in a row. Nothing is
// written as long as it is equal to its only source.
type Replacement interface {
	// Add appends the remains of the next batch, which may be empty. newest is the largest
	// timestamp in them, and changed says that they differ from the batch.
	Add(b []byte, newest int64, changed bool) error
	// Extend makes the next segment a source too, if it certainly fits.
	Extend() bool
	// Behind reports whether the file now differs from its source, and the unchanged prefix has yet to be written to
	// it. CatchUp copies the next piece of that prefix.
	Behind() bool
	CatchUp() error
	// Commit puts the file in the place of its sources, atomically, unless the file equals its only source. Batches may
	// be missing below the offset holes afterwards.
	Commit(holes int64) (size int64, swapped bool, err error)
	// Drop removes a file that was not committed.
	Drop()
}
