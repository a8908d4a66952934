package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/pierrec/lz4/v4"
)

var (
	lz4Readers = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	lz4Writers [len(lz4Levels)]sync.Pool // *lz4.Writer, by the index of the level
)

const (
	lz4Magic     = 0x184d2204
	lz4MaxMemory = 16 << 20 // two blocks of the largest size in the format
)

// Flags in a frame's header.
const (
	lz4Independent = 0x20 // no block refers to those before it
	lz4BlockSums   = 0x10 // a checksum of 4 bytes follows each block
	lz4ContentSize = 0x08 // the header has the size of the content, in 8 bytes
	lz4ContentSum  = 0x04 // a checksum of 4 bytes follows the last block
	lz4Dictionary  = 0x01 // the blocks refer to a dictionary
)

// lz4Memory returns the memory that two blocks take, by the frame's header. The header's code for a
// size of 2ⁿ bytes is (n-8)/2.
func lz4Memory(src []byte) int64 {
	if len(src) < 6 || lz4Frame(src) != nil {
		return lz4MaxMemory // there may be more than one frame, with larger blocks
	}
	return 2 << (8 + 2*(src[5]>>4&7))
}

var errLZ4 = errors.New("lz4: not one frame")

// lz4Frame checks that src is exactly one frame of independent blocks. The format allows more, and
// the library can read it, but Kafka's consumers can't.
func lz4Frame(src []byte) error {
	if len(src) < 7 || binary.LittleEndian.Uint32(src) != lz4Magic {
		return errLZ4
	}
	flags, at := src[4], 7
	switch {
	case flags&lz4Independent == 0:
		return errors.New("lz4: blocks refer to those before them")
	case flags&lz4Dictionary != 0:
		return errors.New("lz4: a dictionary is needed")
	case flags&lz4ContentSize != 0:
		at += 8
	}
	for {
		if at+4 > len(src) {
			return fmt.Errorf("%w: its end is missing", errLZ4)
		}
		n := int(binary.LittleEndian.Uint32(src[at:]) &^ (1 << 31))
		at += 4
		if n == 0 {
			break
		}
		if flags&lz4BlockSums != 0 {
			n += 4
		}
		if n > len(src)-at {
			return fmt.Errorf("%w: a block of %d bytes, %d left", errLZ4, n, len(src)-at)
		}
		at += n
	}
	if flags&lz4ContentSum != 0 {
		at += 4
	}
	if at != len(src) {
		return fmt.Errorf("%w: %d bytes, %d are there", errLZ4, at, len(src))
	}
	return nil
}

// lz4Levels are the library's levels that are used for LZ4. As in Kafka, the default is the fast
// compressor and every other level is the high-compression one. The library has nine levels of
// that; the last one stands for all of Kafka's levels from 10 on.
var lz4Levels = [...]lz4.CompressionLevel{lz4.Fast, lz4.Level1, lz4.Level2, lz4.Level3, lz4.Level4, lz4.Level5, lz4.Level6, lz4.Level7, lz4.Level8, lz4.Level9}

// lz4 returns the index of the level in lz4Levels.
func (l Levels) lz4() int {
	switch {
	case l.LZ4 == 0, l.LZ4 == 9:
		return 0
	case l.LZ4 > 9:
		return len(lz4Levels) - 1
	}
	return int(max(l.LZ4, 1))
}

func lz4Writer(levels Levels, out io.Writer) (io.WriteCloser, func(), error) {
	level := levels.lz4()
	pool := &lz4Writers[level]
	lw, _ := pool.Get().(*lz4.Writer)
	if lw == nil {
		lw = lz4.NewWriter(nil)
		// As the Java client writes it: independent blocks of 64 KiB, no checksum of the content.
		if err := lw.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.CompressionLevelOption(lz4Levels[level])); err != nil {
			return nil, nil, err
		}
	}
	lw.Reset(out)
	return lw, func() { lw.Reset(nil); pool.Put(lw) }, nil
}
