package batchgen

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codecs, as in the attributes of a batch.
const (
	gzipped = 1 + iota
	snappied
	lz4ed
	zstded
)

// All codecs here return the same bytes on every CPU, because runs of the simulator are compared
// between CPUs.

func must(err error) {
	if err != nil {
		panic("batchgen: " + err.Error()) // writing to memory doesn't fail
	}
}

// resettable is the writer of a codec. It is expensive to make, so that writers are used again.
type resettable interface {
	io.WriteCloser
	Reset(io.Writer)
}

// writing returns a function that compresses with writers from a pool.
func writing[W resettable](make func() W) func(b []byte) []byte {
	pool := sync.Pool{New: func() any { return make() }}
	return func(b []byte) []byte {
		var out bytes.Buffer
		w := pool.Get().(W)
		w.Reset(&out)
		_, err := w.Write(b)
		must(err)
		must(w.Close())
		pool.Put(w)
		return out.Bytes()
	}
}

var gzipOf = writing(func() *gzip.Writer { return gzip.NewWriter(nil) })

// gzipNamed writes the optional fields of the gzip header.
func gzipNamed(b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	w.Name, w.Comment, w.Extra = "records", "of a client", []byte("xy")
	_, err := w.Write(b)
	must(err)
	must(w.Close())
	return out.Bytes()
}

func lz4Of(o ...lz4.Option) func(b []byte) []byte {
	return writing(func() *lz4.Writer {
		w := lz4.NewWriter(nil)
		must(w.Apply(append([]lz4.Option{lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)}, o...)...))
		return w
	})
}

// lz4Sized writes the size of the content to the header.
func lz4Sized(b []byte) []byte {
	var out bytes.Buffer
	w := lz4.NewWriter(&out)
	must(w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.SizeOption(uint64(len(b)))))
	_, err := w.Write(b)
	must(err)
	must(w.Close())
	return out.Bytes()
}

// lz4Linked declares linked blocks, which refer to earlier ones. It has one block, which is not
// compressed.
func lz4Linked(b []byte) []byte {
	out := []byte{0x04, 0x22, 0x4d, 0x18, 0x40, 0x40, 0xc0} // the last byte is the checksum of the header
	out = binary.LittleEndian.AppendUint32(out, uint32(len(b))|1<<31)
	return append(append(out, b...), 0, 0, 0, 0)
}

// zstdOf returns a function that makes a frame with a window of 2^log bytes. The frame has no
// content size, as when the records are written one after the other.
func zstdOf(log int, checksum bool) func(b []byte) []byte {
	pack := writing(func() *zstd.Encoder {
		e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10),
			zstd.WithSingleSegment(false), zstd.WithEncoderCRC(checksum), zstd.WithLowerEncoderMem(true))
		must(err)
		return e
	})
	return func(b []byte) []byte {
		out := pack(b)
		const header = 6 // magic, descriptor and window, which the content size would follow
		size := [4]int{0, 2, 4, 8}[out[4]>>6]
		out[4], out[5] = out[4]&0x3f, byte(log-10)<<3
		return append(out[:header], out[header+size:]...)
	}
}

// zstdWide returns a function that makes an uncompressed frame with a window of 2^log bytes.
func zstdWide(log int) func(b []byte) []byte {
	return func(b []byte) []byte {
		out := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, byte(log-10) << 3}
		for {
			n := min(len(b), 64<<10)
			head := uint32(n) << 3
			if n == len(b) {
				head |= 1
			}
			out = append(append(out, byte(head), byte(head>>8), byte(head>>16)), b[:n]...)
			if b = b[n:]; len(b) == 0 {
				return out
			}
		}
	}
}

// zstdSized makes a frame with its content size and without a window, as when all records are
// written at once.
func zstdSized(b []byte) []byte {
	out := []byte{0x28, 0xb5, 0x2f, 0xfd, 0xa0} // a single segment, with a content size of four bytes
	out = binary.LittleEndian.AppendUint32(out, uint32(len(b)))
	return append(out, zstdWide(17)(b)[6:]...)
}

// xerial returns a function that makes the stream format of snappy-java, with blocks of up to size
// bytes.
func xerial(size int) func(b []byte) []byte {
	return func(b []byte) []byte {
		out := []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1}
		for len(b) > 0 {
			n := min(len(b), size)
			block := snappyOf(b[:n])
			out = append(binary.BigEndian.AppendUint32(out, uint32(len(block))), block...)
			b = b[n:]
		}
		return out
	}
}

// snappyOf makes one snappy block. Its copies refer to at most 64 KiB before them.
func snappyOf(src []byte) []byte {
	out := binary.AppendUvarint(nil, uint64(len(src)))
	literal := func(b []byte) {
		for len(b) > 0 {
			n := min(len(b), 256)
			out = append(append(out, 60<<2, byte(n-1)), b[:n]...)
			b = b[n:]
		}
	}
	seen := map[uint32]int{}
	done := 0
	for i := 0; i+4 <= len(src); {
		four := binary.LittleEndian.Uint32(src[i:])
		from, ok := seen[four]
		seen[four] = i
		if !ok || i-from > 0xffff {
			i++
			continue
		}
		n := 4
		for i+n < len(src) && n < 64 && src[from+n] == src[i+n] {
			n++
		}
		literal(src[done:i])
		out = append(out, byte(n-1)<<2|2, byte(i-from), byte((i-from)>>8))
		i += n
		done = i
	}
	literal(src[done:])
	return out
}

// raw does not compress.
func raw(b []byte) []byte { return b }

// cut returns a compressor that works like pack, but drops the last n bytes of the output.
func cut(n int, pack func([]byte) []byte) func([]byte) []byte {
	return func(b []byte) []byte { p := pack(b); return p[:max(0, len(p)-n)] }
}

// then applies one codec after the other.
func then(first, second func([]byte) []byte) func([]byte) []byte {
	return func(b []byte) []byte { return second(first(b)) }
}

// halves compresses the records as two streams, one after the other.
func halves(pack func([]byte) []byte) func([]byte) []byte {
	return func(b []byte) []byte { return append(pack(b[:len(b)/2]), pack(b[len(b)/2:])...) }
}

// followed appends bytes to a stream.
func followed(pack func([]byte) []byte, by ...byte) func([]byte) []byte {
	return func(b []byte) []byte { return append(pack(b), by...) }
}
