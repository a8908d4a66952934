package batchgen

import (
	"bytes"
	"math"

	"github.com/pierrec/lz4/v4"
)

// Shape is one way in which clients, good or bad, encode a batch.
type Shape struct {
	Name string
	// Valid is true if Apache Kafka accepts it with the default topic configuration, and consumers
	// then read the records as they were sent.
	Valid bool
	// Refused is true if Kafka refuses it. If neither is true, brokers are free to decide.
	Refused bool
	build   func(c Content) []byte
}

// Batch returns the content in this shape, in newly allocated memory. There must be at least one
// record.
func (s Shape) Batch(c Content) []byte { return s.build(c) }

// Shapes returns all shapes, always in the same order.
func Shapes() []Shape { return shapes }

// Valid returns the shapes that a broker must accept, and return with the same records.
func Valid() []Shape { return validShapes }

// Refused returns the shapes that a broker must refuse.
func Refused() []Shape { return refusedShapes }

var (
	shapes        = list()
	validShapes   = those(func(s Shape) bool { return s.Valid })
	refusedShapes = those(func(s Shape) bool { return s.Refused })
)

func those(which func(Shape) bool) (out []Shape) {
	for _, s := range shapes {
		if which(s) {
			out = append(out, s)
		}
	}
	return out
}

// under returns a function that builds an uncompressed batch whose header is modified by change.
func under(change func(h *header)) func(Content) []byte {
	return packed(0, raw, change)
}

// packed returns a function that builds a batch whose records are compressed by pack. The header declares codec, and is
// then modified by each change.
func packed(codec uint16, pack func([]byte) []byte, change ...func(h *header)) func(Content) []byte {
	return func(c Content) []byte {
		h := correctHeader(c)
		h.attributes = codec
		for _, f := range change {
			f(&h)
		}
		return h.seal(pack(body(encodedRecords(c))))
	}
}

// inside is like packed, but change modifies each record before compression.
func inside(codec uint16, pack func([]byte) []byte, change func(i int, l *encodedRecord)) func(Content) []byte {
	return func(c Content) []byte {
		all := encodedRecords(c)
		for i := range all {
			change(i, &all[i])
		}
		h := correctHeader(c)
		h.attributes = codec
		return h.seal(pack(body(all)))
	}
}

// idempotent sets the producer of the header. The id depends on the codec.
func idempotent(id int64, epoch int16, sequence int32) func(h *header) {
	return func(h *header) {
		if h.id, h.epoch, h.sequence = id, epoch, sequence; id >= 0 {
			h.id += 100 * int64(h.attributes)
		}
	}
}

func list() (all []Shape) {
	add := func(f expectation, name string, build func(Content) []byte) {
		all = append(all, Shape{name, f == valid, f == refused, build})
	}
	clients(add)
	codecForms(add)
	brokenStreams(add)
	oddHeaders(add)
	oddRecords(add)
	noBatches(add)
	return all
}

// expectation says whether Apache Kafka accepts or rejects a shape.
type expectation int

const (
	odd expectation = iota // brokers may accept or reject the shape
	valid
	refused
)

type adder func(f expectation, name string, build func(Content) []byte)

// clients adds the batches of widely used clients, with their default configuration and with each
// codec.
func clients(add adder) {
	lz4Java := lz4Of()
	lz4Rdkafka := lz4Of(lz4.BlockSizeOption(lz4.Block4Mb), lz4.BlockChecksumOption(false))
	epoch := func(e int32) func(h *header) { return func(h *header) { h.leaderEpoch = e } }
	untimed := func(h *header) { h.largest = -1 }
	add(valid, "Java", under(func(*header) {}))
	add(valid, "Java, gzip", packed(gzipped, gzipOf))
	add(valid, "Java, snappy", packed(snappied, xerial(32<<10)))
	add(valid, "Java, lz4", packed(lz4ed, lz4Java))
	add(valid, "Java, zstd", packed(zstded, zstdOf(21, false)))
	add(valid, "librdkafka", under(epoch(0)))
	add(valid, "librdkafka, snappy", packed(snappied, snappyOf, epoch(0)))
	add(valid, "librdkafka, lz4", packed(lz4ed, lz4Rdkafka, epoch(0)))
	add(valid, "librdkafka, zstd", packed(zstded, zstdSized, epoch(0)))
	add(valid, "sarama before 1.45.1", under(untimed))
	add(valid, "sarama before 1.45.1, gzip", packed(gzipped, gzipOf, untimed))
	add(valid, "sarama before 1.45.1, snappy", packed(snappied, xerial(32<<10), untimed))
	add(valid, "sarama before 1.45.1, lz4", packed(lz4ed, lz4Of(lz4.BlockSizeOption(lz4.Block4Mb), lz4.ChecksumOption(true)), untimed))
	add(valid, "sarama before 1.45.1, zstd", packed(zstded, zstdOf(23, true), untimed))
	add(valid, "kafka-go, snappy", packed(snappied, xerial(64<<10), epoch(-1)))
}

// codecForms adds unusual streams that the formats of the codecs allow.
func codecForms(add adder) {
	add(valid, "gzip with a name", packed(gzipped, gzipNamed))
	add(valid, "gzip in two members", packed(gzipped, halves(gzipOf)))
	add(valid, "snappy in small blocks", packed(snappied, xerial(7)))
	add(valid, "snappy in two streams", packed(snappied, halves(xerial(32<<10))))
	add(valid, "lz4 with all checksums", packed(lz4ed, lz4Of(lz4.BlockChecksumOption(true), lz4.ChecksumOption(true))))
	add(valid, "lz4 with its size", packed(lz4ed, lz4Sized))
	add(refused, "lz4 of linked blocks", packed(lz4ed, lz4Linked))
	add(refused, "lz4 in two frames", packed(lz4ed, halves(lz4Of())))
	add(refused, "lz4 legacy", packed(lz4ed, lz4Of(lz4.LegacyOption(true))))
	add(valid, "zstd without a checksum", packed(zstded, zstdOf(20, false)))
	add(valid, "zstd, a window of 64 MiB", packed(zstded, zstdWide(26)))
	add(valid, "zstd, a window of 128 MiB", packed(zstded, zstdWide(27)))
	add(refused, "zstd, a window of 256 MiB", packed(zstded, zstdWide(28)))
	add(valid, "zstd in two frames", packed(zstded, halves(zstdOf(20, true))))
	add(valid, "zstd with a frame to skip", packed(zstded, followed(zstdOf(20, true), 0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7)))
}

// brokenStreams adds batches whose bytes do not match their codec.
func brokenStreams(add adder) {
	for _, c := range []struct {
		name  string
		codec uint16
		pack  func([]byte) []byte
	}{{"gzip", gzipped, gzipOf}, {"snappy", snappied, xerial(32 << 10)}, {"lz4", lz4ed, lz4Of(lz4.ChecksumOption(true))}, {"zstd", zstded, zstdOf(20, true)}} {
		add(refused, c.name+" that is none", packed(c.codec, raw))
		add(refused, c.name+" twice", packed(c.codec, then(c.pack, c.pack)))
		add(refused, c.name+", its end missing", packed(c.codec, cut(3, c.pack)))
		add(refused, c.name+" of nothing", packed(c.codec, func([]byte) []byte { return c.pack([]byte{0})[:0] }))
		add(odd, c.name+" and more bytes", packed(c.codec, followed(c.pack, 1, 2, 3, 4, 5)))
		add(refused, c.name+", a record too few", packed(c.codec, c.pack, func(h *header) { h.count++; h.last++ }))
		add(refused, c.name+", a record too many", packed(c.codec, c.pack, func(h *header) { h.count--; h.last-- }))
		add(refused, c.name+" of nonsense", packed(c.codec, func([]byte) []byte { return c.pack(nonsense) }))
		add(refused, "no codec, and "+c.name, packed(0, c.pack))
	}
	add(refused, "a codec that does not exist", packed(5, raw))
	add(refused, "another that does not exist", packed(7, raw))
}

var nonsense = bytes.Repeat([]byte("these are no records. "), 3)

// oddHeaders adds headers that contradict the records.
func oddHeaders(add adder) {
	for _, c := range []struct {
		outcome expectation
		name    string
		change  func(h *header)
	}{
		{refused, "base offset 5", func(h *header) { h.base = 5 }},
		{refused, "base offset -1", func(h *header) { h.base = -1 }},
		{valid, "leader epoch 77", func(h *header) { h.leaderEpoch = 77 }},
		{valid, "largest time below the records'", func(h *header) { h.largest -= 500 }},
		{valid, "largest time in the year 58933", func(h *header) { h.largest = 1797600000000000 }},
		{valid, "first and largest time swapped", func(h *header) { h.largest = h.first }},
		{odd, "first time -1", func(h *header) { h.first = -1 }},
		{odd, "first time far below 0", func(h *header) { h.first = math.MinInt64 / 2 }},
		{odd, "append time, as only a broker may set it", func(h *header) { h.attributes |= 8 }},
		{odd, "delete horizon, as only a broker may set it", func(h *header) { h.attributes |= 0x40 }},
		{valid, "an unused attribute, 0x80", func(h *header) { h.attributes |= 0x80 }},
		{valid, "an unused attribute, 0x4000", func(h *header) { h.attributes |= 0x4000 }},
		{refused, "a control batch", func(h *header) { h.attributes |= 0x20 }},
		{refused, "transactional without a producer", func(h *header) { h.attributes |= 0x10 }},
		{refused, "a record too few", func(h *header) { h.count++; h.last++ }},
		{refused, "a record too many", func(h *header) { h.count--; h.last-- }},
		{refused, "count below the offsets", func(h *header) { h.count-- }},
		{refused, "count above the offsets", func(h *header) { h.count++ }},
		{refused, "count 0", func(h *header) { h.count = 0 }},
		{refused, "count -1", func(h *header) { h.count = -1 }},
		{refused, "last offset -1", func(h *header) { h.last = -1 }},
		{odd, "a producer without an epoch", idempotent(31, -1, 0)},
		{refused, "a producer without a sequence", idempotent(32, 0, -1)},
		{odd, "an epoch and a sequence without a producer", idempotent(-1, 0, 0)},
		{odd, "a producer below -1", idempotent(-7, 0, 0)},
	} {
		add(c.outcome, c.name, under(c.change))
		add(c.outcome, c.name+", gzip", packed(gzipped, gzipOf, func(h *header) { h.attributes |= gzipped }, c.change))
	}
}

// oddRecords adds records that contradict their batch or the format.
func oddRecords(add adder) {
	for _, c := range []struct {
		outcome expectation
		name    string
		change  func(i int, l *encodedRecord)
	}{
		{odd, "all offsets 0", func(_ int, l *encodedRecord) { l.offset = 0 }},
		{odd, "offsets from 1", func(_ int, l *encodedRecord) { l.offset++ }},
		{odd, "offsets backwards", func(_ int, l *encodedRecord) { l.offset = -l.offset }},
		{odd, "offsets with gaps", func(_ int, l *encodedRecord) { l.offset *= 3 }},
		{valid, "record attributes", func(_ int, l *encodedRecord) { l.attributes = 0x5a }},
		{odd, "no keys", func(_ int, l *encodedRecord) { l.key = nil }},
		{refused, "a record of the year 58933", func(i int, l *encodedRecord) { l.time += int64(1-min(i, 1)) * 1797600000000000 }},
		{refused, "a record two hours ahead", func(i int, l *encodedRecord) { l.time += int64(1-min(i, 1)) * 7200_000 }},
		{odd, "a record two hours ago", func(i int, l *encodedRecord) { l.time -= int64(i&1) * 7200_000 }},
		{refused, "more headers claimed", func(i int, l *encodedRecord) { l.claimed++ }},
		{refused, "fewer headers claimed", func(i int, l *encodedRecord) {
			l.headers, l.claimed = []RecordHeader{{Key: "a"}, {Key: "b"}}, 1
		}},
		{refused, "headers -1", func(_ int, l *encodedRecord) { l.claimed = -1 }},
	} {
		add(c.outcome, c.name, inside(0, raw, c.change))
		add(c.outcome, c.name+", gzip", inside(gzipped, gzipOf, c.change))
	}
	// timed changes the timestamp of every second record.
	timed := func(ms int64, build func(Content) []byte) func(Content) []byte {
		return func(c Content) []byte {
			c.Records = append([]Record(nil), c.Records...)
			for i := 1; i < len(c.Records); i += 2 {
				c.Records[i].Time = ms
			}
			return build(c)
		}
	}
	add(odd, "a record without a time", timed(-1, under(func(*header) {})))
	add(odd, "a record without a time, gzip", timed(-1, packed(gzipped, gzipOf)))
	add(odd, "a record before 1970", timed(-5000, under(func(*header) {})))
	add(odd, "a record before 1970, gzip", timed(-5000, packed(gzipped, gzipOf)))
}

// noBatches adds bytes that are not exactly one batch of version 2.
func noBatches(add adder) {
	one := under(func(*header) {})
	add(refused, "nonsense under a right header", func(c Content) []byte { return correctHeader(c).seal(nonsense) })
	add(refused, "records and more bytes", packed(0, followed(raw, 0, 0, 0)))
	add(refused, "records cut short", packed(0, cut(2, raw)))
	add(refused, "two batches", func(c Content) []byte { return append(one(c), one(c)...) })
	add(refused, "two batches, gzip", func(c Content) []byte { return append(packed(gzipped, gzipOf)(c), packed(gzipped, gzipOf)(c)...) })
	add(refused, "half a batch", func(c Content) []byte { b := one(c); return b[:len(b)/2] })
	add(odd, "a batch and a half", func(c Content) []byte { b := one(c); return append(b, b[:len(b)/2]...) })
	add(refused, "a wrong CRC", func(c Content) []byte { b := one(c); b[crcAt] ^= 1; return b })
	add(refused, "magic 3", func(c Content) []byte { b := one(c); b[magicAt] = 3; return b })
	add(refused, "messages of version 0", func(c Content) []byte { return oldMessages(c, 0) })
	add(refused, "messages of version 1", func(c Content) []byte { return oldMessages(c, 1) })
}
