package reader

import (
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Request asks for records from an offset on.
type Request struct {
	Offset int64
	// MaxBytes bounds the answer, which has at least one batch, even if that batch is larger.
	MaxBytes int
	// Exact leaves out the first batch too if it is larger than MaxBytes.
	Exact bool
	// CurrentLeaderEpoch is the leader epoch that the client knows, -1 if it names none (KIP-320).
	CurrentLeaderEpoch int32
	// LastFetchedEpoch is the leader epoch of the client's last record, -1 if it names none
	// (KIP-595).
	LastFetchedEpoch int32
	// Committed leaves out the records above the last stable offset, and asks for the list of
	// aborted transactions.
	Committed bool
	// Follower allows a replica that does not lead to answer, with the records that it has applied
	// (docs/internals/raft.md, rule 22).
	Follower bool
	// Buf is used for the records if it is large enough.
	Buf []byte
	// SpanFrom, unless it is 0, asks for a Span if the records have this many bytes. Records that can't stay in a file
	// then give ErrNoSpan.
	SpanFrom int
	// VerifySpan makes the fetch read a Span's records from the disk, so that its caller can copy them without a wait.
	VerifySpan bool
	// Measure, unless it is nil, asks for the size of the records instead of the records. The caller keeps it between
	// fetches from the same offset, which then read nothing.
	Measure *segment.Position
	// CountDiskReads, unless it is nil, runs the functions with which a Span reads from the disk.
	CountDiskReads func(read func())
	// Class and Reserve are as in segment.Request.
	Class   iosched.Class
	Reserve func(bytes int) bool
}

// Span has records that stay in their file until they are sent. *segment.Span describes the methods.
type Span interface {
	Len() int
	Send(socket uintptr) (int64, error)
	AppendNext(b []byte) ([]byte, error)
	Release()
}

// ErrNoSpan says that the records must be fetched without Request.SpanFrom. They are in object storage, need
// filtering, or are in a corrupt segment, or too many files are being sent.
var ErrNoSpan = segment.ErrNoSpan

// Result is a partition's answer.
type Result struct {
	// Records holds complete batches, the first of which contains the offset. It is empty if the
	// offset is the high watermark.
	Records []byte
	// Span has the records instead of Records if it is not nil. The caller must release it.
	Span Span
	// Available is the size of the records, if Request.Measure was set. Records in object storage are not counted,
	// and set More.
	Available int
	// More says that there are more records to be read after these, or after the offset if there
	// are none here.
	More bool
	// Aborted has the aborted transactions with records in the answer, if Request.Committed
	// was set.
	Aborted []segment.AbortedTxn
	// HighWatermark, LastStable and LogStart are offsets. The last stable offset is where the
	// oldest open transaction begins, or the high watermark.
	HighWatermark, LastStable, LogStart int64
	// Diverging is set if the client's log differs from this one: it says up to where they agree.
	// Records is empty then.
	Diverging *EpochEnd
}

// EpochEnd is a leader epoch and the offset after its last record.
type EpochEnd struct {
	Epoch     int32
	EndOffset int64
}
