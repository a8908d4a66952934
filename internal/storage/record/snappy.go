package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"
)

// xerialMagic begins framed snappy data. Kafka clients write snappy in two forms: as a single block, or in
// the framing of snappy-java ("xerial"), which the Java client, librdkafka and franz-go use. The framing
// has a magic of 8 bytes, two versions of 4 bytes each, and then blocks, each after its length in 4 bytes.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeader = 16
	xerialBlock  = 32 << 10 // uncompressed; snappy-java's default
	// The most effective element of the format takes 3 bytes and copies 64. A block that claims a
	// higher ratio is refused before memory is allocated for it.
	snappyMaxRatio = 22
)

var snappyReaders = sync.Pool{New: func() any { return new(snappyReader) }}

// snappyReader decompresses both forms.
type snappyReader struct {
	src    []byte // not yet decompressed
	framed bool
	block  []byte // the rest of the current block, decompressed
	buf    []byte
}

func (r *snappyReader) open(src []byte) {
	r.src, r.framed = src, false
	if len(src) >= xerialHeader && bytes.HasPrefix(src, xerialMagic) {
		r.framed, r.src = true, src[xerialHeader:]
	}
}

func (r *snappyReader) release() {
	r.src, r.block = nil, nil
	if len(r.buf) > chunkKeep {
		r.buf = nil
	}
	snappyReaders.Put(r)
}

func (r *snappyReader) Read(p []byte) (int, error) {
	for len(r.block) == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.block)
	r.block = r.block[n:]
	return n, nil
}

func (r *snappyReader) next() error {
	block, n, err := r.take()
	if err != nil || n == 0 {
		return err
	}
	if len(r.buf) < n {
		r.buf = make([]byte, n)
	}
	if r.block, err = s2.Decode(r.buf[:n], block); err != nil {
		return fmt.Errorf("snappy: %w", err)
	}
	return nil
}

// take returns the next block, and its size when decompressed.
func (r *snappyReader) take() (block []byte, n int, err error) {
	if len(r.src) == 0 {
		return nil, 0, io.EOF
	}
	block = r.src
	if r.framed {
		// Concatenated streams repeat the header between blocks.
		if len(r.src) >= xerialHeader && bytes.HasPrefix(r.src, xerialMagic) {
			r.src = r.src[xerialHeader:]
			return nil, 0, nil
		}
		if len(r.src) < 4 {
			return nil, 0, fmt.Errorf("snappy: block length of %d bytes", len(r.src))
		}
		size := binary.BigEndian.Uint32(r.src)
		if uint64(size) > uint64(len(r.src)-4) {
			return nil, 0, fmt.Errorf("snappy: block of %d bytes, %d left", size, len(r.src)-4)
		}
		block = r.src[4 : 4+size]
		r.src = r.src[4+size:]
	} else {
		r.src = nil
	}
	if n, err = s2.DecodedLen(block); err != nil {
		return nil, 0, fmt.Errorf("snappy: %w", err)
	}
	if n > snappyMaxRatio*len(block) {
		return nil, 0, fmt.Errorf("snappy: block of %d bytes claims %d decompressed", len(block), n)
	}
	return block, n, nil
}

// snappyMemory returns the size of the largest block when decompressed.
func snappyMemory(src []byte) (int64, error) {
	var r snappyReader
	r.open(src)
	most := 0
	for {
		_, n, err := r.take()
		if errors.Is(err, io.EOF) {
			return int64(most), nil
		}
		if err != nil {
			return 0, err
		}
		most = max(most, n)
	}
}

// snappyWriter compresses in the framing of snappy-java.
type snappyWriter struct {
	out     io.Writer
	begun   bool   // the header was written
	block   []byte // not yet written
	scratch []byte
}

// Write implements io.Writer.
func (w *snappyWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		take := min(len(p), xerialBlock-len(w.block))
		w.block = append(w.block, p[:take]...)
		p = p[take:]
		if len(w.block) == xerialBlock {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

// Close writes the last block. It does not close the writer beneath.
func (w *snappyWriter) Close() error { return w.flush() }

func (w *snappyWriter) flush() error {
	w.scratch = w.scratch[:0]
	if !w.begun {
		w.begun = true
		w.scratch = append(w.scratch, xerialMagic...)
		w.scratch = binary.BigEndian.AppendUint32(w.scratch, 1) // version
		w.scratch = binary.BigEndian.AppendUint32(w.scratch, 1) // oldest version that can read it
	}
	if len(w.block) > 0 {
		block := s2.EncodeSnappy(nil, w.block)
		w.scratch = binary.BigEndian.AppendUint32(w.scratch, uint32(len(block)))
		w.scratch = append(w.scratch, block...)
		w.block = w.block[:0]
	}
	_, err := w.out.Write(w.scratch)
	return err
}
