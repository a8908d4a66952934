package state

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/chronik-go/chronik/internal/partition/catchup"
)

// largeStateSize is the encoded size of a large state's description. A partition may know so many producers
// that its state does not fit into a message. Then the snapshot has only a description of the state in the
// leader's last checkpoint, and the follower fetches this state in parts (catchup.Target). The follower
// writes nothing before it has the whole state, so an interrupted fetch leaves nothing behind.
//
// The description is big endian:
//
//	 0  2 bytes  "CL"
//	 2  uint8    version, 1
//	 3  uint8    0
//	 4  uint32   size of the state in bytes
//	 8  uint64   raft index of the state
//	16  int64    log start offset
//	24  int64    end offset
//	32  uint32   CRC-32C of the bytes before
const largeStateSize = 36

// Describe returns the description of the encoded state b.
func Describe(b []byte) []byte {
	be := binary.BigEndian
	out := be.AppendUint32([]byte{'C', 'L', 1, 0}, uint32(len(b)))
	out = append(append(out, b[24:32]...), b[40:56]...) // the index, and the two offsets
	return be.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// DecodeDescription decodes the description of a large state. ok is false if b is something else.
func DecodeDescription(b []byte) (t catchup.Target, ok bool) {
	be := binary.BigEndian
	if len(b) != largeStateSize || string(b[:4]) != "CL\x01\x00" {
		return t, false
	}
	if be.Uint32(b[32:]) != crc32.Checksum(b[:32], castagnoli) {
		return t, false
	}
	return catchup.Target{
		StateBytes: int64(be.Uint32(b[4:])),
		Index:      be.Uint64(b[8:]),
		Start:      int64(be.Uint64(b[16:])),
		End:        int64(be.Uint64(b[24:])),
	}, true
}
