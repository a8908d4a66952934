package record

import (
	"bytes"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

var (
	gzipReaders sync.Pool                           // *gzip.Reader
	gzipWriters [gzip.BestCompression + 1]sync.Pool // *gzip.Writer, by level; 0 is the default
)

func openGzip(src []byte) (io.Reader, func(), error) {
	zr, _ := gzipReaders.Get().(*gzip.Reader)
	if zr == nil {
		zr = new(gzip.Reader)
	}
	if err := zr.Reset(bytes.NewReader(src)); err != nil {
		gzipReaders.Put(zr)
		return nil, nil, err
	}
	return zr, func() { gzipReaders.Put(zr) }, nil
}

func gzipWriter(levels Levels, out io.Writer) (io.WriteCloser, func(), error) {
	level := int(min(max(levels.Gzip, 0), gzip.BestCompression))
	pool := &gzipWriters[level]
	zw, _ := pool.Get().(*gzip.Writer)
	if zw == nil {
		if level == 0 {
			level = gzip.DefaultCompression
		}
		var err error
		if zw, err = gzip.NewWriterLevel(nil, level); err != nil {
			return nil, nil, err
		}
	}
	zw.Reset(out)
	return zw, func() { zw.Reset(nil); pool.Put(zw) }, nil
}
