package record

import (
	"fmt"
	"hash/crc32"
)

// Scanner does what Check does for batches that arrive in pieces, so that a batch of any size can be checked in a small
// buffer. The zero value is ready.
type Scanner struct {
	raw    [BatchOverhead]byte
	header Header // valid once seen has reached BatchOverhead
	seen   int    // bytes of the present batch
	crc    uint32
}

// Scan consumes b up to the end of the present batch, and returns the rest of b. If the batch has ended and is intact,
// complete is true and h is its header. After an error the Scanner must not be used again.
func (s *Scanner) Scan(b []byte) (rest []byte, h Header, complete bool, err error) {
	if s.seen < BatchOverhead {
		n := copy(s.raw[s.seen:], b)
		s.seen += n
		b = b[n:]
		if s.seen < BatchOverhead {
			return b, Header{}, false, nil
		}

		s.header, err = CheckHeader(s.raw[:])
		if err != nil {
			return nil, Header{}, false, err
		}
		s.crc = crc32.Checksum(s.raw[posAttributes:], castagnoli)
	}

	n := min(len(b), s.header.Size()-s.seen)
	s.crc = crc32.Update(s.crc, castagnoli, b[:n])
	s.seen += n
	if s.seen < s.header.Size() {
		return b[n:], Header{}, false, nil
	}

	if s.crc != s.header.CRC {
		return nil, Header{}, false, fmt.Errorf("%w: CRC-32C is %08x, the header says %08x", ErrCorrupt, s.crc, s.header.CRC)
	}
	s.seen = 0
	return b[n:], s.header, true, nil
}
