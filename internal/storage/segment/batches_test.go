package segment

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// at returns the time d after t0.
func at(d time.Duration) time.Time { return time.UnixMilli(t0).Add(d) }

// keyed begins a batch with a record for each word of keys. "-a" is a tombstone of the key a, and
// "+a" has a value of 128 KiB.
func keyed(ts int64, keys string) *record.Builder {
	b := record.NewBuilder()
	for key := range strings.FieldsSeq(keys) {
		value := []byte("v")
		switch key[0] {
		case '-':
			key, value = key[1:], nil
		case '+':
			key, value = key[1:], make([]byte, 128<<10)
		}
		b.Add(ts, []byte(key), value)
	}
	return b
}

// stamped begins a batch with a record of the key a for each timestamp.
func stamped(times ...int64) *record.Builder {
	b := record.NewBuilder()
	for _, ts := range times {
		b.Add(ts, []byte("a"), []byte("v"))
	}
	return b
}

func build(codec record.Codec, b *record.Builder) []byte {
	b.Codec = codec
	return must(b.Build())
}

// rebody gives a batch another codec, count and body. Its length and CRC stay right.
func rebody(b []byte, codec record.Codec, count int, body []byte) []byte {
	b = slices.Concat(b[:record.BatchOverhead], body)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-record.LogOverhead))
	binary.BigEndian.PutUint16(b[21:], uint16(codec))
	binary.BigEndian.PutUint32(b[23:], uint32(count-1))
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	return claiming(b, header(b).MaxTimestamp)
}

// malformed returns a batch that lacks its last record.
func malformed(b []byte) []byte {
	return rebody(b, header(b).Codec(), int(header(b).Count)+1, b[record.BatchOverhead:])
}

// claiming sets the largest timestamp in a batch's header, and corrects the CRC.
func claiming(b []byte, largest int64) []byte {
	binary.BigEndian.PutUint64(b[35:], uint64(largest))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// place gives a batch the next offset, and appends it.
func (r *replica) place(b []byte) *replica {
	record.SetOffset(b, r.State().End, 1)
	return r.append(b)
}

func (r *replica) add(b *record.Builder) *replica { return r.place(must(b.Build())) }

// write appends a batch of 70 bytes or so for each word of keys. Offsets are 10 ms apart.
func (r *replica) write(keys string) *replica {
	for key := range strings.FieldsSeq(keys) {
		r.add(keyed(t0+10*r.State().End, key))
	}
	return r
}

// fill appends n batches of 1 to 30 KB.
func (r *replica) fill(n int) *replica {
	for i := range n {
		r.add(keyed(t0, strings.Repeat("a ", i%3)).Add(t0, nil, bytes.Repeat([]byte{byte(i)}, 1000+i*7919%29000)))
	}
	return r
}

// begin appends the records of a transaction.
func (r *replica) begin(producer int64, keys string) *replica {
	b := keyed(t0, keys)
	b.Transactional, b.ProducerID, b.ProducerEpoch, b.BaseSequence = true, producer, 0, 0
	return r.add(b)
}

// end appends the marker of a transaction. No aborted one may overlap it.
func (r *replica) end(producer, first int64, commit bool) *replica {
	return r.place(must((&record.Marker{ProducerID: producer, Commit: commit, First: first, Stable: r.State().End + 1}).Batch(t0)))
}

// roll closes the active segment.
func (r *replica) roll() *replica {
	r.CloseOld(time.UnixMilli(2 * t0))
	return r
}

// fetch returns the batch with an offset, or the next one.
func (r *replica) fetch(offset int64) []byte {
	b, _, err := r.Read(Request{Offset: offset, Limit: all})
	return must(b, err)
}

// consume returns all batches.
func (r *replica) consume() (batches []byte) {
	for st := r.State(); st.Start < st.End; {
		b, next, err := r.Read(Request{Offset: st.Start, Limit: st.End, MaxBytes: 700})
		batches, st.Start = append(batches, must(b, err)...), next
	}
	return batches
}

// offsets returns those of all records.
func (r *replica) offsets() (list []int64) {
	for h, b := range batchesOf(r.consume()) {
		check(record.Records(b, 1<<20, func(x record.Record) error {
			list = append(list, h.BaseOffset+int64(x.OffsetDelta))
			return nil
		}))
	}
	return list
}

func (r *replica) wantOffsets(t *testing.T, want ...int64) {
	t.Helper()
	if got := r.offsets(); !slices.Equal(got, want) {
		t.Fatalf("the offsets %v are left, want %v", got, want)
	}
}

// logged collects the log lines until the next start.
func (r *replica) logged() *strings.Builder {
	var lines strings.Builder
	r.env.Logger = slog.New(slog.NewTextHandler(&lines, nil))
	return &lines
}
