// Package batchgen generates valid, unusual and malformed record batches, as clients send them.
// Tests, fuzz targets, the simulator's producers and the comparison with Apache Kafka all use it.
// It does not encode them with package record, because they test that package.
//
// A Content is the records and the producer of a batch. A Shape is one way, valid or not, to encode a Content.
package batchgen

import (
	"encoding/binary"
	"hash/crc32"
)

// Record is a record as an application gives it to its client.
type Record struct {
	Key, Value []byte // nil is null
	Time       int64  // ms since 1970
	Headers    []RecordHeader
}

// RecordHeader is a header of a record.
type RecordHeader struct {
	Key   string
	Value []byte // nil is null
}

// Content is the data that a client is to send: the records, and the producer that they belong to.
// ID, Epoch and Sequence are -1 if the producer is not idempotent.
type Content struct {
	Records  []Record
	ID       int64
	Epoch    int16
	Sequence int32
}

// Plain returns content without a producer id.
func Plain(records ...Record) Content {
	return Content{Records: records, ID: -1, Epoch: -1, Sequence: -1}
}

// header is the header of a batch, with any values that a client may put there. seal adds the right
// length and CRC.
type header struct {
	base            int64
	leaderEpoch     int32
	magic           byte
	attributes      uint16
	last            int32
	first, largest  int64
	id              int64
	epoch           int16
	sequence, count int32
}

const (
	headerSize = 61
	magicAt    = 16
	crcAt      = 17
	crcFrom    = 21
)

// seal returns the batch that consists of the header and a body.
func (h header) seal(body []byte) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, headerSize+len(body))
	b = be.AppendUint64(b, uint64(h.base))
	b = be.AppendUint32(b, uint32(headerSize-12+len(body)))
	b = be.AppendUint32(b, uint32(h.leaderEpoch))
	b = append(b, h.magic, 0, 0, 0, 0)
	b = be.AppendUint16(b, h.attributes)
	b = be.AppendUint32(b, uint32(h.last))
	b = be.AppendUint64(b, uint64(h.first))
	b = be.AppendUint64(b, uint64(h.largest))
	b = be.AppendUint64(b, uint64(h.id))
	b = be.AppendUint16(b, uint16(h.epoch))
	b = be.AppendUint32(b, uint32(h.sequence))
	b = be.AppendUint32(b, uint32(h.count))
	b = append(b, body...)
	be.PutUint32(b[crcAt:], crc32.Checksum(b[crcFrom:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// correctHeader returns the correct header for a content.
func correctHeader(c Content) header {
	h := header{leaderEpoch: -1, magic: 2, last: int32(len(c.Records) - 1), first: -1, largest: -1,
		id: c.ID, epoch: c.Epoch, sequence: c.Sequence, count: int32(len(c.Records))}
	for i, r := range c.Records {
		if i == 0 {
			h.first = r.Time
		}
		h.largest = max(h.largest, r.Time)
	}
	return h
}

// encodedRecord is a record as it is encoded, without its length.
type encodedRecord struct {
	attributes byte
	time       int64 // relative to the first timestamp of the batch
	offset     int64 // relative to the base offset of the batch
	key, value []byte
	headers    []RecordHeader
	claimed    int64 // the number of headers that is encoded, right or wrong
}

func encodedRecords(c Content) []encodedRecord {
	out := make([]encodedRecord, len(c.Records))
	for i, r := range c.Records {
		out[i] = encodedRecord{time: r.Time - c.Records[0].Time, offset: int64(i), key: r.Key, value: r.Value, headers: r.Headers, claimed: int64(len(r.Headers))}
	}
	return out
}

func body(lines []encodedRecord) (out []byte) {
	for _, l := range lines {
		b := []byte{l.attributes}
		b = binary.AppendVarint(b, l.time)
		b = binary.AppendVarint(b, l.offset)
		b = appendBytes(appendBytes(b, l.key), l.value)
		b = binary.AppendVarint(b, l.claimed)
		for _, h := range l.headers {
			b = appendBytes(appendBytes(b, []byte(h.Key)), h.Value)
		}
		out = append(binary.AppendVarint(out, int64(len(b))), b...)
	}
	return out
}

func appendBytes(b, v []byte) []byte {
	if v == nil {
		return binary.AppendVarint(b, -1)
	}
	return append(binary.AppendVarint(b, int64(len(v))), v...)
}

// oldMessages encodes the records in message format 0 or 1, where each has a CRC of its own.
func oldMessages(c Content, magic byte) (out []byte) {
	be := binary.BigEndian
	for i, r := range c.Records {
		m := []byte{magic, 0}
		if magic == 1 {
			m = be.AppendUint64(m, uint64(r.Time))
		}
		for _, v := range [][]byte{r.Key, r.Value} {
			if v == nil {
				m = be.AppendUint32(m, 0xffffffff)
				continue
			}
			m = append(be.AppendUint32(m, uint32(len(v))), v...)
		}
		out = be.AppendUint64(out, uint64(i))
		out = be.AppendUint32(out, uint32(4+len(m)))
		out = be.AppendUint32(out, crc32.ChecksumIEEE(m))
		out = append(out, m...)
	}
	return out
}
