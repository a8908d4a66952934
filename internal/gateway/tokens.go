package gateway

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"slices"
)

// Cursors and receipts are tokens: a byte for the kind, the fields, and a CRC-32 of both, in base64 for URLs.
// The checksum detects tokens that were truncated or mistyped. Tokens grant no permission, so they need no
// signature. Clients store them, so later releases must read these kinds.
const (
	cursorKind  = 1
	receiptKind = 2
)

func sealToken(kind byte, fields []byte) string {
	b := append([]byte{kind}, fields...)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// openToken returns the fields of a token, or nil if the token is invalid or of another kind.
func openToken(kind byte, token string) []byte {
	b, err := base64.RawURLEncoding.DecodeString(token)
	end := len(b) - crc32.Size
	if err != nil || end < 1 || b[0] != kind || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil
	}
	return b[1:end]
}

// maxPartitions bounds the partitions of a cursor, so that it fits into a URL.
const maxPartitions = 256

// cursor is a reader's position in a topic. It is encoded as the topic id, one byte for the field whole, and three
// varints for each partition.
type cursor struct {
	topic     [16]byte
	whole     bool              // the cursor covers all partitions, including those added later
	positions []partitionCursor // in the order in which they are read next
}

// unknownEpoch is the leader epoch of a position that has none.
const unknownEpoch = -1

// partitionCursor is the position of a reader in a partition.
type partitionCursor struct {
	index  int32
	offset int64 // of the next record
	epoch  int32 // the epoch of a leader that had all records before offset, or -1
}

func (c *cursor) String() string {
	b := append(slices.Clone(c.topic[:]), 0)
	if c.whole {
		b[len(c.topic)] = 1
	}
	for _, p := range c.positions {
		b = binary.AppendVarint(b, int64(p.index))
		b = binary.AppendVarint(b, p.offset)
		b = binary.AppendVarint(b, int64(p.epoch))
	}
	return sealToken(cursorKind, b)
}

var errCursor = malformed("the cursor is invalid: send it exactly as it was returned")

func parseCursor(token string) (*cursor, error) {
	b := openToken(cursorKind, token)
	if len(b) <= 17 {
		return nil, errCursor
	}
	c := &cursor{topic: [16]byte(b), whole: b[16] == 1}
	seen := map[int32]bool{}
	for rest := bytes.NewReader(b[17:]); rest.Len() > 0; {
		index, _ := binary.ReadVarint(rest)
		offset, _ := binary.ReadVarint(rest)
		epoch, err := binary.ReadVarint(rest)
		p := partitionCursor{index: int32(index), offset: offset, epoch: int32(epoch)}
		if err != nil || p.index < 0 || p.offset < 0 || seen[p.index] || len(c.positions) == maxPartitions {
			return nil, errCursor
		}
		seen[p.index] = true
		c.positions = append(c.positions, p)
	}
	if c.whole && int(c.highest()) >= len(c.positions) {
		return nil, errCursor
	}
	return c, nil
}

// highest returns the highest partition of the cursor.
func (c *cursor) highest() (index int32) {
	for _, p := range c.positions {
		index = max(index, p.index)
	}
	return index
}

// worker is the random id under which one take request locks its jobs.
type worker [12]byte

func newWorker() (w worker) {
	_, _ = rand.Read(w[:]) // It never fails.
	return w
}

// member returns the worker's member id in Kafka's protocol.
func (w worker) member() string { return clientID + "-" + hex.EncodeToString(w[:]) }

// holder identifies the owner of some locks: a worker, and the partition in which it holds them.
type holder struct {
	Worker    worker
	Topic     [16]byte
	Partition int32
}

// receipt names the lock on a job. In a token its fields are encoded with fixed sizes, in big-endian order.
type receipt struct {
	Holder holder
	Offset int64
}

func (r receipt) String() string {
	fields, _ := binary.Append(nil, binary.BigEndian, r)
	return sealToken(receiptKind, fields)
}

func parseReceipt(token string) (r receipt, ok bool) {
	fields := openToken(receiptKind, token)
	n, err := binary.Decode(fields, binary.BigEndian, &r)
	return r, err == nil && n == len(fields)
}
