package record

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/chronik-go/chronik/internal/base/crc"
)

// combineFrom is the minimum batch size, in bytes, for which Checksum reuses the CRC in the batch's header. At this
// size combining CRCs takes a quarter of the time of checksumming the bytes. Below 2 KiB combining is slower
// (BenchmarkChecksum).
const combineFrom = 8 << 10

// Checksum returns the CRC-32C of b. If b consists of whole batches, it does not read the large
// ones, because their headers have the CRC of all but their first 21 bytes. Anything else is
// checksummed in full. It allocates nothing.
//
// The batches must have been checked before. If one was corrupted in memory since then, the result
// is the checksum that its bytes should have. So a reader that compares it with the bytes finds the
// corruption.
func Checksum(b []byte) uint32 {
	sum, summed := uint32(0), 0 // sum is the CRC of b[:summed]
	for at := 0; at < len(b); {
		n := wholeBatch(b[at:])
		if n == 0 {
			return crc32.Checksum(b, castagnoli)
		}
		if n >= combineFrom {
			sum = crc32.Update(sum, castagnoli, b[summed:at+posAttributes])
			sum = crc.Combine(sum, binary.BigEndian.Uint32(b[at+posCRC:]), n-posAttributes)
			summed = at + n
		}
		at += n
	}
	return crc32.Update(sum, castagnoli, b[summed:])
}

// wholeBatch returns the size of the batch that b begins with, or 0 if b does not hold a whole one.
func wholeBatch(b []byte) int {
	if len(b) < BatchOverhead || b[posMagic] != MagicV2 {
		return 0
	}
	n := int(int32(binary.BigEndian.Uint32(b[posLength:]))) + LogOverhead
	if n < BatchOverhead || n > len(b) {
		return 0
	}
	return n
}
