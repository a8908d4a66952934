package record

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"github.com/klauspost/compress/zstd"
)

var (
	zstdReaders sync.Pool                  // *zstdReader
	zstdWriters [len(zstdLevels)]sync.Pool // *zstd.Encoder, by the index of the level
)

// zstdMaxWindow is the largest window that is accepted, in bytes. The reference library uses it at
// its levels 21 and 22; its decoder and Kafka's refuse frames with a larger one.
const zstdMaxWindow = 128 << 20

// zstdMaxBlock is the largest size of a block in bytes, compressed or not.
const zstdMaxBlock = 128 << 10

const (
	zstdMagic         = 0xfd2fb528
	zstdSkippable     = 0x184d2a50 // the low four bits may have any value
	zstdSingleSegment = 1 << 5     // flag in the frame header's descriptor: the header gives the content's size instead of a window
)

// zstdSource passes compressed bytes to a decoder, and reduces the windows that the frames declare
// to the size that they need.
//
// A decoder allocates the whole window before it reads a block. The levels 21 and 22 declare 128
// MiB even for a few records, unless the encoder was told their size. But no reference reaches back
// beyond the start of the frame. So a window as large as the content of all blocks is enough, and
// the headers of the blocks give a bound for that.
type zstdSource struct {
	src  []byte
	pos  int
	end  int  // where the frame at pos ends; the bytes after have not been examined
	at   int  // position of a window descriptor that is replaced, -1 if none is
	with byte // its replacement
	// widest is the largest window that the decoder sees.
	widest uint64
}

func (z *zstdSource) reset(src []byte) { *z = zstdSource{src: src, at: -1} }

// Read implements io.Reader.
func (z *zstdSource) Read(p []byte) (int, error) {
	if z.pos == len(z.src) {
		return 0, io.EOF
	}
	if z.pos == z.end {
		if err := z.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, z.src[z.pos:z.end])
	if i := z.at - z.pos; i >= 0 && i < n {
		p[i] = z.with
	}
	z.pos += n
	return n, nil
}

// next examines the frame that begins at pos. It leaves anything that is no frame as it is, so that
// the decoder returns the error.
func (z *zstdSource) next() error {
	b := z.src[z.pos:]
	z.at, z.end = -1, len(z.src)
	if len(b) < 6 {
		return nil
	}
	switch magic := binary.LittleEndian.Uint32(b); {
	case magic&^15 == zstdSkippable:
		if len(b) >= 8 {
			z.end = z.pos + int(min(uint64(len(b)), 8+uint64(binary.LittleEndian.Uint32(b[4:]))))
		}
		return nil
	case magic != zstdMagic:
		return nil
	}
	f, ok := parseZstdFrame(b)
	if !ok {
		return nil
	}
	most, size := zstdBlocks(b[f.header:])
	if f.checksum {
		size += 4
	}
	z.end = z.pos + min(len(b), f.header+size)
	window := f.window
	switch {
	case window > zstdMaxWindow:
		return fmt.Errorf("a window of %d bytes, %d are read at most", window, zstdMaxWindow)
	case f.single && f.content > most:
		return fmt.Errorf("the frame claims %d bytes, its blocks hold %d at most", f.content, most)
	case !f.single:
		// A window has to hold a block. The descriptor's upper five bits count the powers of two
		// from 1 KiB on.
		if exponent := bits.Len64(max(min(most, f.content), zstdMaxBlock) - 1); uint64(1)<<exponent < window {
			window = 1 << exponent
			z.at, z.with = z.pos+5, byte(exponent-10)<<3
		}
	}
	z.widest = max(z.widest, window)
	return nil
}

// zstdMemory returns how much memory the frame with the largest window takes.
func zstdMemory(src []byte) (int64, error) {
	z := zstdSource{src: src}
	for z.pos = 0; z.pos < len(src); z.pos = z.end {
		if err := z.next(); err != nil {
			return 0, err
		}
	}
	return int64(z.widest) + 4*zstdMaxBlock, nil
}

type zstdFrame struct {
	header   int // its size in bytes
	single   bool
	checksum bool
	window   uint64
	content  uint64 // the size of the content; the largest number if it is not given
}

// parseZstdFrame reads a frame's header (RFC 8878, 3.1.1.1).
func parseZstdFrame(b []byte) (f zstdFrame, ok bool) {
	d := b[4]
	f = zstdFrame{header: 5, single: d&zstdSingleSegment != 0, checksum: d&4 != 0, content: ^uint64(0)}
	if !f.single {
		base := uint64(1) << (10 + b[5]>>3)
		f.window = base + base/8*uint64(b[5]&7)
		f.header++
	}
	f.header += [4]int{0, 1, 2, 4}[d&3] // a dictionary's id
	at, width := f.header, [4]int{0, 2, 4, 8}[d>>6]
	if width == 0 && f.single {
		width = 1
	}
	if f.header += width; f.header > len(b) {
		return f, false
	}
	switch width {
	case 1:
		f.content = uint64(b[at])
	case 2:
		f.content = uint64(binary.LittleEndian.Uint16(b[at:])) + 256
	case 4:
		f.content = uint64(binary.LittleEndian.Uint32(b[at:]))
	case 8:
		f.content = binary.LittleEndian.Uint64(b[at:])
	}
	if f.single {
		f.window = f.content
	}
	return f, true
}

// zstdBlocks reads the headers of a frame's blocks, which b begins with. It returns a bound for the
// size of their content, and how many bytes of b they take.
func zstdBlocks(b []byte) (most uint64, size int) {
	for size+3 <= len(b) {
		head := uint32(b[size]) | uint32(b[size+1])<<8 | uint32(b[size+2])<<16
		n := int(head >> 3)
		size += 3
		switch head >> 1 & 3 {
		case 0: // not compressed
			most += uint64(n)
		case 1: // one byte, repeated
			most += uint64(n)
			n = 1
		default:
			most += zstdMaxBlock
		}
		if size += n; head&1 != 0 || size > len(b) {
			break
		}
	}
	return most, min(size, len(b))
}

// zstdReader is a decoder with its source. It is reused for other batches.
type zstdReader struct {
	*zstd.Decoder
	src zstdSource
}

func newZstdReader() (*zstdReader, error) {
	// With concurrency 1 it decodes on the caller's goroutine. It starts none, so that none can
	// leak from the pool.
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(zstdMaxWindow))
	return &zstdReader{Decoder: d}, err
}

// release makes the reader available for reuse, unless it has allocated a large window.
func (z *zstdReader) release() {
	wide := z.src.widest > zstdKeptWindow
	z.src.reset(nil)
	_ = z.Reset(nil)
	if !wide {
		zstdReaders.Put(z)
	}
}

// zstdKeptWindow is the largest window with which a reader is reused: the one that the reference
// library uses at its levels up to 19.
const zstdKeptWindow = 8 << 20

func openZstd(src []byte) (io.Reader, func(), error) {
	zr, _ := zstdReaders.Get().(*zstdReader)
	if zr == nil {
		var err error
		if zr, err = newZstdReader(); err != nil {
			return nil, nil, err
		}
	}
	zr.src.reset(src)
	if err := zr.Reset(&zr.src); err != nil {
		zr.release()
		return nil, nil, err
	}
	return zr, zr.release, nil
}

// zstdLevels are the library's levels that are used for zstd: for 3 to 5, below 3, and from 6 on.
// The library's highest level is not used, because it takes more than 30 MB of memory.
var zstdLevels = [...]zstd.EncoderLevel{zstd.SpeedDefault, zstd.SpeedFastest, zstd.SpeedBetterCompression}

// zstd returns the index of the level in zstdLevels.
func (l Levels) zstd() int {
	switch {
	case l.Zstd == 0:
		return 0
	case l.Zstd < 3:
		return 1
	case l.Zstd < 6:
		return 0
	}
	return 2
}

// zstdWindow is how far back, in bytes, the encoder looks for repetitions. It is the window of the
// reference encoder's default level.
const zstdWindow = 2 << 20

func zstdWriter(levels Levels, out io.Writer) (io.WriteCloser, func(), error) {
	level := levels.zstd()
	pool := &zstdWriters[level]
	zw, _ := pool.Get().(*zstd.Encoder)
	if zw == nil {
		var err error
		// With concurrency 1 it encodes on the caller's goroutine, as decoders do.
		zw, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true), zstd.WithWindowSize(zstdWindow),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderLevel(zstdLevels[level]))
		if err != nil {
			return nil, nil, err
		}
	}
	zw.Reset(out)
	return zw, func() { zw.Reset(nil); pool.Put(zw) }, nil
}
