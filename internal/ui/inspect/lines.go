//go:build unix

package inspect

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

func (d *dumper) damaged(bad *segment.DamageError) error {
	if d.committed != nil { // its output has only records
		d.committed.damaged = true
		_, err := fmt.Fprintln(d.errs, "DAMAGED  "+bad.Error())
		return err
	}
	return d.line("DAMAGED  "+bad.Error(), damagedLine{bad.File, bad.Offset, bad.Error()})
}

// line prints one line: text, or v as a JSON object.
func (d *dumper) line(text string, v any) error {
	if d.linesLeft <= 0 {
		return errEnough
	}
	d.linesLeft--
	if d.options.JSON {
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		text = string(b)
	}
	_, err := fmt.Fprintln(d.out, text)
	return err
}

type damagedLine struct {
	File    string `json:"file"`
	Byte    int64  `json:"byte"`
	Damaged string `json:"damaged"`
}

type unreadableLine struct {
	Base       int64  `json:"baseOffset"`
	Last       int64  `json:"lastOffset"`
	Unreadable string `json:"unreadable"`
}

type batchLine struct {
	Base      int64  `json:"baseOffset"`
	Last      int64  `json:"lastOffset"`
	Epoch     int32  `json:"leaderEpoch"`
	Count     int32  `json:"records"`
	Size      int    `json:"bytes"`
	Byte      int64  `json:"byte"`
	CRC       string `json:"crc"`
	Codec     string `json:"compression"`
	Producer  int64  `json:"producerId"`
	PEpoch    int16  `json:"producerEpoch"`
	Sequence  int32  `json:"baseSequence"`
	Timestamp int64  `json:"maxTimestamp"`
	Control   bool   `json:"control,omitempty"`
	Txn       bool   `json:"transactional,omitempty"`
}

// recordLine is a record in the JSON output. It encodes bytes that are not UTF-8 as client.Record does. Headers has
// only the last header of each name, as text; List has all of them unchanged.
type recordLine struct {
	Offset    int64             `json:"offset"`
	Timestamp int64             `json:"timestamp"`
	Key       *string           `json:"key"`
	KeyBytes  []byte            `json:"key_base64,omitempty"`
	Value     *string           `json:"value"`
	Bytes     []byte            `json:"value_base64,omitempty"`
	Headers   map[string]string `json:"headers,omitempty"`
	List      []client.Header   `json:"header_list,omitempty"`
}

func newRecordLine(offset int64, r record.Record) recordLine {
	byName := map[string]string{}
	for _, x := range r.Headers {
		byName[string(x.Key)] = string(x.Value)
	}
	j := client.NewRecord(wholeRecord(offset, r))
	return recordLine{offset, r.Timestamp, j.Key, j.KeyBytes, j.Value, j.Bytes, byName, j.Headers}
}

// maxDecompressed bounds the size of a batch's records, in bytes. No broker accepts as much.
const maxDecompressed = 1 << 30

// inLog is the position of a batch that is in the write-ahead log only.
const inLog = -1

// batch prints the batch at the byte pos of its file.
func (d *dumper) batch(h record.Header, b []byte, pos int64) error {
	if d.options.Batches {
		l := batchLine{h.BaseOffset, h.LastOffset(), h.LeaderEpoch, h.Count, h.Size(), pos, fmt.Sprintf("%08x", h.CRC), h.Codec().String(),
			h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.MaxTimestamp, h.IsControl(), h.IsTransactional()}
		where := fmt.Sprint("at ", pos)
		if pos == inLog {
			where = "in the write-ahead log"
		}
		return d.line(fmt.Sprintf("offsets %d-%d  epoch %d  %d records  %d bytes %s  crc %s  %s  producer %d/%d sequence %d  %s",
			l.Base, l.Last, l.Epoch, l.Count, l.Size, where, l.CRC, l.Codec, l.Producer, l.PEpoch, l.Sequence, when(l.Timestamp)), l)
	}
	err := record.Records(b, maxDecompressed, func(r record.Record) error {
		if h.BaseOffset+int64(r.OffsetDelta) < d.options.From {
			return nil
		}
		l := newRecordLine(h.BaseOffset+int64(r.OffsetDelta), r)
		return d.line(recordText(l.Offset, r), l)
	})
	if unreadable(err) {
		return d.line(fmt.Sprintf("UNREADABLE  records of offsets %d-%d, as their producer sent them: %v", h.BaseOffset, h.LastOffset(), err),
			unreadableLine{h.BaseOffset, h.LastOffset(), err.Error()})
	}
	return err
}

// unreadable reports whether an error of record.Records is about the records.
func unreadable(err error) bool {
	return errors.Is(err, record.ErrInvalid) || errors.Is(err, record.ErrCorrupt) || errors.Is(err, record.ErrTooLarge)
}

func wholeRecord(offset int64, r record.Record) *kgo.Record {
	whole := &kgo.Record{Offset: offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
	for _, x := range r.Headers {
		whole.Headers = append(whole.Headers, kgo.RecordHeader{Key: string(x.Key), Value: x.Value})
	}
	return whole
}

func recordText(offset int64, r record.Record) string {
	return fmt.Sprintf("%d  %s  key %s  value %s", offset, when(r.Timestamp), quoted(r.Key), quoted(r.Value))
}

func quoted(b []byte) string {
	if b == nil {
		return "null"
	}
	return strconv.Quote(string(b))
}

func when(ms int64) string {
	if ms < 0 {
		return "no time"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}
