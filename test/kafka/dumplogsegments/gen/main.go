// Command gen writes a log of every codec and shape of record into a directory, for Kafka's
// DumpLogSegments to read. It prints how many batches and records there are.
package main

import (
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

func main() {
	dir := flag.String("dir", "", "directory to write, which must be missing or empty")
	flag.Parse()
	if err := run(*dir); err != nil {
		slog.Error("gen", "error", err)
		os.Exit(1)
	}
}

func run(dir string) error {
	if dir == "" {
		return fmt.Errorf("-dir is missing")
	}
	env := segment.Env{Files: segment.NewFiles(vfs.OS{}, 16), Clock: clock.System{}, Logger: slog.Default(), NewID: rand.Uint64, Changed: func() {}}
	cfg := segment.Config{SegmentBytes: 96 << 10}
	l, err := segment.Open(env, dir, cfg, manifest.New(0, 0))
	if err != nil {
		return err
	}
	records, batches := 0, 0
	for i := range 600 {
		b, n, err := batch(i, l.State().End)
		if err != nil {
			return err
		}
		if err := l.Append(b, extent.Location{}, false); err != nil {
			return err
		}
		records, batches = records+n, batches+1
		if i%6 == 5 {
			if err := transaction(l, i); err != nil {
				return err
			}
			records, batches = records+2, batches+2
		}
		if i%100 == 99 { // the active segment is continued after a restart
			c, err := l.Flush()
			if err != nil {
				return err
			}
			l.Close()
			if l, err = segment.Open(env, dir, cfg, &c.Manifest); err != nil {
				return err
			}
		}
	}
	l.Close()
	fmt.Println(batches, records)
	return nil
}

// transaction appends a transaction of one record. Every other one is aborted.
func transaction(l *segment.Log, i int) error {
	first := l.State().End
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 9, 1, int32(i), true
	at := int64(1_700_000_000_000 + 50*i)
	data, err := b.Add(at, []byte("key"), []byte("value")).Build()
	if err != nil {
		return err
	}
	m := record.Marker{ProducerID: 9, ProducerEpoch: 1, Commit: i%12 == 5, CoordinatorEpoch: 3, Number: int64(i), First: first, Stable: first + 2}
	marker, err := m.Batch(at)
	if err != nil {
		return err
	}
	record.SetOffset(data, first, int32(1+i/150))
	record.SetOffset(marker, first+1, int32(1+i/150))
	return l.Append(append(data, marker...), extent.Location{}, false)
}

// batch builds the i-th batch: codecs take turns, and so do plain, idempotent, LogAppendTime and
// header-laden ones.
func batch(i int, base int64) ([]byte, int, error) {
	b := record.NewBuilder()
	b.BaseOffset, b.LeaderEpoch, b.Codec = base, int32(1+i/150), record.Codec(i%5)
	if i%3 == 1 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = 7, 1, int32(i)
	}
	n := 1 + i%12
	for j := range n {
		ts := int64(1_700_000_000_000 + 50*i - 120*(j%3))
		value := []byte(strings.Repeat(fmt.Sprintf("value %d of batch %d; ", j, i), 1+(i*7+j)%60))
		switch j % 4 {
		case 0:
			b.Add(ts, nil, value)
		case 1:
			b.Add(ts, fmt.Appendf(nil, "key-%d", j), value, record.RecordHeader{Key: []byte("h"), Value: []byte("1")},
				record.RecordHeader{Key: []byte("null")})
		case 2:
			b.Add(ts, fmt.Appendf(nil, "key-%d", j), nil)
		case 3:
			b.Add(ts, []byte{}, []byte{})
		}
	}
	out, err := b.Build()
	if err == nil && i%7 == 3 {
		record.SetAppendTime(out, int64(1_700_000_000_000+50*i))
	}
	return out, n, err
}
