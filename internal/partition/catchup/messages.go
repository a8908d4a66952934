package catchup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// ErrMalformed matches messages, and record batches in them, that a replica does not accept from
// another.
var ErrMalformed = errors.New("partition: malformed delta message")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Two messages bring a follower up to the state that a snapshot describes (docs/internals/raft.md,
// rule 13), and a corrupt replica the records that it lacks. Both are big endian.
//
// Request:
//
//	 0  uint8   version, 1 or 2
//	 1  uint8   number of chunks wanted
//	 2  uint16  size of a chunk in KiB; 0 leaves it to the sender
//	 4  uint64  session: answers name it
//	12  int64   from: first offset wanted
//	20  int64   to: offset after the last one wanted
//	28  uint64  only in version 2: raft index of the wanted state; from and to are byte positions in this state
//	    uint32  CRC-32C of the bytes before
//
// Chunk:
//
//	 0  uint8   version, 2
//	 1  uint8   status
//	 2  uint8   1 in the last chunk for its request
//	 3  uint8   bit 0: the Raft group commits without the receiver, so that it may be throttled; bit 1: the sender throttles it
//	 4  uint64  session of the request
//	12  int64   from, as in the request or continued from the chunk before
//	20  int64   the sender's log start
//	28  int64   end
//	36  int64   holes
//	44  int64   horizon
//	52  uint32  CRC-32C of the bytes before and after
//	56  complete record batches: all that the sender has of [from, end); or the bytes [from, end) of a state
//
// The first batch may begin below from, and there may be no batch at all. Two offsets describe the
// effects of the sender's compaction:
//
//   - holes: below it, batches may be missing between others.
//   - horizon: below it, tombstones may be missing. A receiver whose log ends below it may hold
//     records that such a tombstone deleted, so it needs a full copy.
//
// Requests name offsets, never byte positions: segments roll differently on every replica.
const (
	requestVersion      = 1
	stateVersion        = 2 // a request for bytes of a state
	chunkVersion        = 2
	requestSize         = 32
	stateSize           = requestSize + 8
	chunkHeader         = 56
	chunkChecksumOffset = chunkHeader - 4
)

const (
	// Window is how many chunks a follower asks for with its first request, and on a slow link.
	// maxWindow is how many a sender grants.
	Window    = 4
	maxWindow = 16
	// RetryInterval is how long a follower waits at least for an answer before it asks again.
	RetryInterval = 500 * time.Millisecond
)

// inquiry is the State and From of a request that only asks whether the Raft group still commits without the follower.
// The answer is Deferred, and its Throttleable flag has the result.
const inquiry = math.MaxInt64 - 1

// Request asks another replica for records.
type Request struct {
	Chunks   uint8
	KiB      uint16
	Session  uint64
	From, To int64
	State    uint64 // raft index of the state that is wanted, 0 for records

	peer     multiraft.Peer // the requesting replica
	deferred bool           // the peer was told that it has to wait
}

// Chunk is an answer to a Request. Its fields are those of the message described above.
type Chunk struct {
	Status Status
	Last   bool
	// Throttleable says that the Raft group commits without the receiver, which therefore may be
	// throttled. Throttled says that the sender throttles it.
	Throttleable, Throttled bool
	Session                 uint64
	From                    int64
	Start                   int64
	End                     int64
	Holes                   int64
	Horizon                 int64
	Batches                 []byte
}

// Status is the outcome of the request that a chunk answers.
type Status uint8

const (
	// OK: record batches.
	OK Status = iota + 1
	// BelowStart: nothing, because From lies below the sender's log start, which is Start.
	BelowStart
	// Unavailable: nothing, because the sender can't read the records, or does not have them yet.
	Unavailable
	// Deferred: nothing yet. Chunks follow once the sender's leader.replication.throttled.rate
	// allows.
	Deferred
)

// Encode returns the message's bytes.
func (r *Request) Encode() []byte {
	be := binary.BigEndian
	b := make([]byte, 0, stateSize)
	b = append(b, requestVersion, r.Chunks)
	b = be.AppendUint16(b, r.KiB)
	b = be.AppendUint64(b, r.Session)
	b = be.AppendUint64(b, uint64(r.From))
	b = be.AppendUint64(b, uint64(r.To))
	if r.State != 0 {
		b[0] = stateVersion
		b = be.AppendUint64(b, r.State)
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeRequest reads and checks a request.
func DecodeRequest(b []byte) (Request, error) {
	be := binary.BigEndian
	known := len(b) == requestSize && b[0] == requestVersion || len(b) == stateSize && b[0] == stateVersion
	if !known || be.Uint32(b[len(b)-4:]) != crc32.Checksum(b[:len(b)-4], castagnoli) {
		return Request{}, fmt.Errorf("%w: request of %d bytes", ErrMalformed, len(b))
	}
	r := Request{Chunks: b[1], KiB: be.Uint16(b[2:]), Session: be.Uint64(b[4:]), From: int64(be.Uint64(b[12:])), To: int64(be.Uint64(b[20:]))}
	if len(b) == stateSize {
		r.State = be.Uint64(b[28:])
	}
	if r.From < 0 || r.To <= r.From || r.Chunks == 0 || r.Chunks > maxWindow {
		return Request{}, fmt.Errorf("%w: %d chunks of [%d, %d)", ErrMalformed, r.Chunks, r.From, r.To)
	}
	return r, nil
}

// Encode returns the message's bytes.
func (c *Chunk) Encode() []byte {
	be := binary.BigEndian
	b := make([]byte, 0, chunkHeader+len(c.Batches))
	b = append(b, chunkVersion, byte(c.Status), 0, 0)
	if c.Last {
		b[2] = 1
	}
	switch {
	case c.Throttleable && c.Throttled:
		b[3] = 3
	case c.Throttleable:
		b[3] = 1
	}
	b = be.AppendUint64(b, c.Session)
	b = be.AppendUint64(b, uint64(c.From))
	b = be.AppendUint64(b, uint64(c.Start))
	b = be.AppendUint64(b, uint64(c.End))
	b = be.AppendUint64(b, uint64(c.Holes))
	b = be.AppendUint64(b, uint64(c.Horizon))
	b = be.AppendUint32(b, crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, c.Batches))
	return append(b, c.Batches...)
}

// DecodeChunk reads a chunk and checks its own CRC. The batches in it are checked by Check, before
// they are appended.
func DecodeChunk(b []byte) (Chunk, error) {
	be := binary.BigEndian
	if len(b) < chunkHeader || b[0] != chunkVersion {
		return Chunk{}, fmt.Errorf("%w: chunk of %d bytes", ErrMalformed, len(b))
	}
	if be.Uint32(b[chunkChecksumOffset:]) != crc32.Update(crc32.Checksum(b[:chunkChecksumOffset], castagnoli), castagnoli, b[chunkHeader:]) {
		return Chunk{}, fmt.Errorf("%w: chunk CRC", ErrMalformed)
	}
	c := Chunk{
		Status: Status(b[1]), Last: b[2] == 1, Throttleable: b[3]&1 != 0, Throttled: b[3] == 3, Session: be.Uint64(b[4:]),
		From: int64(be.Uint64(b[12:])), Start: int64(be.Uint64(b[20:])),
		End: int64(be.Uint64(b[28:])), Holes: int64(be.Uint64(b[36:])), Horizon: int64(be.Uint64(b[44:])), Batches: b[chunkHeader:],
	}
	if c.Status < OK || c.Status > Deferred || c.From < 0 || c.Start < 0 || c.Holes < 0 || c.Horizon < 0 ||
		(c.Status == OK) != (c.End > c.From) || c.Status != OK && len(c.Batches) > 0 {
		return Chunk{}, fmt.Errorf("%w: chunk status %d with %d bytes", ErrMalformed, c.Status, len(c.Batches))
	}
	return c, nil
}

// Check checks a chunk's batches one by one: each must be intact and follow the one before, except
// for gaps that compaction left. It returns the offset at which the first batch begins, -1 if there
// is none.
func (c *Chunk) Check() (first int64, err error) {
	first = -1
	next := c.From
	for b := c.Batches; len(b) > 0; {
		h, err := store.CheckBatch(b)
		if err != nil {
			return first, err
		}
		gap := h.BaseOffset > next && h.BaseOffset > c.Holes
		overlap := first >= 0 && h.BaseOffset < next
		if gap || overlap || h.LastOffset() < next {
			return first, fmt.Errorf("batch at %d, expected %d", h.BaseOffset, next)
		}
		if first < 0 {
			first = h.BaseOffset
		}
		next = h.LastOffset() + 1
		b = b[h.Size():]
	}
	if next > c.End || next < c.End && c.End > c.Holes {
		return first, fmt.Errorf("batches up to %d, promised up to %d", next, c.End)
	}
	return first, nil
}
