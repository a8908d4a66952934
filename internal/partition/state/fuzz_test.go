package state

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// resealed corrects an input's CRC. Nearly all inputs of a fuzzer have a wrong CRC, and are refused for it.
// So each target also tries its input with the CRC corrected, like damage in memory before the CRC was
// made.
func resealed(b []byte, sumAt int, covers func(b []byte) uint32) []byte {
	if len(b) < sumAt+4 {
		return b
	}
	b = bytes.Clone(b)
	binary.BigEndian.PutUint32(b[sumAt:], covers(b))
	return b
}

func FuzzCommand(f *testing.F) {
	for _, c := range []Command{{Kind: CommandLogStart, Arg: 0}, {Kind: CommandLogStart, Arg: 1 << 40},
		{Kind: CommandExpireProducers, Arg: 7}, {Kind: 99, Arg: 1}, {Kind: CommandLogStart, Arg: -1}} {
		f.Add(c.Encode(3))
	}
	f.Add(bytes.Repeat([]byte{commandMark}, commandSize))
	f.Fuzz(func(t *testing.T, b []byte) {
		sum := func(b []byte) uint32 { return crc32.Checksum(b[:20], castagnoli) }
		for _, b := range [][]byte{b, resealed(b, 20, sum)} {
			c, err := DecodeCommand(b)
			if err != nil {
				continue
			}
			if again := c.Encode(int32(binary.BigEndian.Uint32(b[12:]))); !bytes.Equal(again, b) {
				t.Fatalf("%x decodes to %+v, which encodes to %x", b, c, again)
			}
		}
	})
}

func FuzzState(f *testing.F) {
	st := Empty()
	st.Replica, st.Generation, st.Index, st.Term, st.Start, st.End = 3, 4, 500, 6, 10, 900
	for i := range int64(12) {
		h := record.Header{
			BaseOffset: 10 + i*5, LastOffsetDelta: 4, ProducerID: i % 3, BaseSequence: int32(i/3) * 5, MaxTimestamp: i,
		}
		st.Producers.Observe(&h, uint64(100+i))
	}
	for v := byte(1); v <= stateVersion; v++ {
		f.Add(asVersion(&st, v))
	}
	st.Producers.Archive(110)
	f.Add(st.Encode())
	empty := Empty()
	f.Add(empty.Encode())
	f.Add([]byte("CP\x01\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		sum := func(b []byte) uint32 { return crc32.Checksum(b[8:], castagnoli) }
		for _, b := range [][]byte{b, resealed(b, 4, sum)} {
			st, err := Decode(b)
			if err != nil || len(b) == 0 {
				continue
			}
			again := st.Encode()
			if bytes.Equal(again[:4], b[:4]) && !bytes.Equal(again, b) {
				t.Fatalf("%x\nencodes to\n%x", b, again)
			}
			// What an older format said is said in today's, and read back as the same.
			if st2, err := Decode(again); err != nil || !bytes.Equal(st2.Encode(), again) {
				t.Fatalf("%x\nencodes to\n%x, which comes back otherwise, %v", b, again, err)
			}
		}
	})
}
