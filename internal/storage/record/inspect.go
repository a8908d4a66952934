package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
)

// Rules are the conditions that a topic sets for each record.
type Rules struct {
	// Earliest and Latest bound the timestamps that clients set, in ms since 1970. A record without
	// one (NoTimestamp) is accepted.
	Earliest, Latest int64
	// Keys requires every record to have a key.
	Keys bool
	// MaxFaults is the number of faults after which the inspection ends.
	MaxFaults int

	survey *survey // nil unless Survey has made the rules
}

// Found is the result of Inspect for a batch's records. The header may say something else.
type Found struct {
	// MaxTimestamp is the largest timestamp that the client has set, NoTimestamp if there is none.
	MaxTimestamp int64
	// Scattered says that the records do not have consecutive offsets from the batch's base offset
	// on.
	Scattered bool
	// Faults are the records that break a rule, in order. If there are Rules.MaxFaults of them, the
	// other records were not read.
	Faults []Fault
}

// Fault is a record that breaks a rule.
type Fault struct {
	Index     int32 // number of the record in the batch, from 0
	NoKey     bool  // the key is missing; otherwise the timestamp is wrong
	Timestamp int64
}

// Inspect reads the records of a batch that Validate has accepted. It checks that the codec's
// stream is complete, that each record can be parsed, and that there are as many records as the
// header says; otherwise the error is ErrInvalid. If the records have more than maxBytes
// decompressed, or one of them more than 64 MiB, the error is ErrTooLarge.
//
// It reads in one pass and keeps no records, so that it takes only the memory of the codec and one
// chunk. Without faults and compression it allocates nothing.
func Inspect(batch []byte, maxBytes int, rules *Rules) (Found, error) {
	h, err := checkFrame(batch)
	if err != nil {
		return Found{}, err
	}
	body := batch[BatchOverhead:h.Size()]
	if h.Codec() == None {
		s := scanner{b: body, w: len(body)}
		return s.scan(&h, rules)
	}
	src, release, err := openToInspect(&h, body)
	if err != nil {
		return Found{}, err
	}
	defer release()
	return inspectStream(&h, src, maxBytes, rules)
}

// openToInspect is decompressor for a batch that a client has sent. Errors that are the client's
// fault are ErrInvalid.
func openToInspect(h *Header, body []byte) (src io.Reader, release func(), err error) {
	if h.Codec() == LZ4 {
		err = lz4Frame(body)
	}
	if err == nil {
		src, release, err = decompressor(h.Codec(), body)
	}
	if err != nil && !errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%w: %s: %w", ErrInvalid, h.Codec(), err)
	}
	return src, release, err
}

// inspectStream inspects the records that src returns.
func inspectStream(h *Header, src io.Reader, maxBytes int, rules *Rules) (Found, error) {
	s := scanners.Get().(*scanner)
	s.src, s.left, s.r, s.w, s.err = src, int64(maxBytes), 0, 0, nil
	found, err := s.scan(h, rules)
	s.src = nil
	scanners.Put(s)
	return found, err
}

// scanner reads records through a window, so that it never holds all of them.
type scanner struct {
	b    []byte // the window; [r:w] are the bytes that were not consumed yet
	r, w int
	src  io.Reader // fills the window; nil if b has everything
	left int64     // how many bytes may still be decompressed
	err  error     // why src returned no more bytes; io.EOF at its end
}

var scanners = sync.Pool{New: func() any { return &scanner{b: make([]byte, 64<<10)} }}

// longestHead is how many bytes of a long record the window must hold at a time: the attributes,
// two numbers of 64 bits, and a length.
const longestHead = 1 + 2*binary.MaxVarintLen64 + binary.MaxVarintLen32

// scan reads all records and checks them against rules.
func (s *scanner) scan(h *Header, rules *Rules) (Found, error) {
	found := Found{MaxTimestamp: NoTimestamp}
	for i := range h.Count {
		r, err := s.next(h, i, rules.survey)
		if err != nil {
			return found, err
		}
		at := h.BaseTimestamp + r.time
		found.MaxTimestamp = max(found.MaxTimestamp, at)
		found.Scattered = found.Scattered || r.offset != int64(i)
		if rules.survey != nil {
			rules.survey.finishRecord(i, at)
		}
		bad := at != NoTimestamp && (at > rules.Latest || at < rules.Earliest)
		if noKey := rules.Keys && r.noKey; noKey || bad {
			if found.Faults = append(found.Faults, Fault{i, noKey, at}); len(found.Faults) >= rules.MaxFaults {
				return found, nil
			}
		}
	}
	// Read to the end of the stream, so that the codec checks its checksums.
	if s.r == s.w {
		s.fill(1)
	}
	if s.r < s.w {
		return found, fmt.Errorf("%w: more bytes after the last of %d records", ErrInvalid, h.Count)
	}
	if s.src != nil && s.err != io.EOF {
		return found, s.broken(h, h.Count)
	}
	return found, nil
}

// recordInfo holds the fields of a record that scan needs.
type recordInfo struct {
	time, offset int64 // relative to the batch's base timestamp and base offset
	noKey        bool
}

// next reads record number i. If to is not nil, next passes it the first bytes of each field.
func (s *scanner) next(h *Header, i int32, to *survey) (recordInfo, error) {
	if s.w-s.r < binary.MaxVarintLen32 && s.src != nil {
		s.fill(binary.MaxVarintLen32)
	}
	size, at := varint(s.b[:s.w], s.r)
	if at < 0 || size < minRecord {
		return recordInfo{}, s.malformed(h, i)
	}
	s.r = at
	if size > maxRecord {
		if s.skip(maxRecord) { // the record really is too large, and not only its length is wrong
			return recordInfo{}, fmt.Errorf("%w: record %d has %d bytes, %d are allowed", ErrTooLarge, i, size, maxRecord)
		}
		return recordInfo{}, s.malformed(h, i)
	}
	n := int(size)
	if n > s.w-s.r && s.src != nil && n <= len(s.b) {
		s.fill(n)
	}
	if n <= s.w-s.r {
		info, ok := parseInfo(s.b[s.r:s.r+n], to)
		if s.r += n; !ok {
			return info, s.malformed(h, i)
		}
		return info, nil
	}
	if s.src == nil || s.err != nil {
		return recordInfo{}, s.malformed(h, i)
	}
	return s.nextLong(h, i, n, to)
}

// parseInfo reads a record. b is the whole record without its length.
func parseInfo(b []byte, to *survey) (info recordInfo, ok bool) {
	at := 1 // skip the attributes: none are defined
	if info.time, at = varint(b, at); at < 0 {
		return info, false
	}
	if info.offset, at = varint(b, at); at < 0 {
		return info, false
	}
	key, at := varint(b, at)
	info.noKey = key < 0
	if at = past(b, at, key); at < 0 {
		return info, false
	}
	keyEnd := at
	value, at := varint(b, at)
	if at = past(b, at, value); at < 0 {
		return info, false
	}
	if to != nil {
		to.heads.Key = fieldBefore(b, keyEnd, key)
		to.heads.Value = fieldBefore(b, at, value)
	}
	headers, at := varint(b, at)
	if at < 0 || headers < 0 || headers > int64(len(b)) {
		return info, false
	}
	for ; headers > 0; headers-- {
		n, next := varint(b, at)
		if next = past(b, next, n); next < 0 || n < 0 {
			return info, false
		}
		size, start := varint(b, next)
		if at = past(b, start, size); at < 0 {
			return info, false
		}
		if to != nil {
			to.addHeader(fieldBefore(b, next, n), fieldBefore(b, at, size))
		}
	}
	return info, at == len(b)
}

// past returns the position after the n bytes at the position at, or -1 if b has fewer. A length of
// -1 is null and has no bytes. If at is -1, the result is -1.
func past(b []byte, at int, n int64) int {
	if at < 0 || n < -1 || n > int64(len(b)-at) {
		return -1
	}
	return at + int(max(n, 0))
}

// varint reads the number at a position and returns the position after it, or -1 if there is no
// number. If at is -1, that is -1 as well.
func varint(b []byte, at int) (int64, int) {
	if next := at + 1; at >= 0 && next < len(b) { // most numbers have one byte or two
		x := uint64(b[at])
		if x >= 0x80 {
			y := uint64(b[next])
			if y >= 0x80 {
				return longVarint(b, at)
			}
			x, next = x&0x7f|y<<7, next+1
		}
		return int64(x>>1) ^ -int64(x&1), next
	}
	return longVarint(b, at)
}

// longVarint is varint for numbers of any length.
func longVarint(b []byte, at int) (int64, int) {
	if at < 0 || at >= len(b) {
		return 0, -1
	}
	v, n := binary.Varint(b[at:])
	if n <= 0 {
		return 0, -1
	}
	return v, at + n
}

// nextLong reads a record of n bytes that is larger than the window.
func (s *scanner) nextLong(h *Header, i int32, n int, to *survey) (info recordInfo, err error) {
	rest := int64(n)
	number := func() int64 {
		if s.w-s.r < longestHead {
			s.fill(longestHead)
		}
		v, at := varint(s.b[:s.w], s.r)
		if at < 0 {
			rest = -1
			return 0
		}
		rest -= int64(at - s.r)
		s.r = at
		return v
	}
	skip := func(n int64) {
		if n < -1 || n > rest || !s.skip(max(n, 0)) {
			rest = -1
			return
		}
		rest -= max(n, 0)
	}
	field := func(n int64) (head []byte) {
		if to != nil {
			head = s.head(n)
		}
		skip(n)
		return head
	}
	skip(1)
	info.time, info.offset = number(), number()
	key := number()
	info.noKey = key < 0
	heads := Heads{Key: field(key), Value: field(number())}
	if to != nil {
		to.heads = heads
	}
	headers := number()
	for ; headers > 0 && rest > 0; headers-- {
		if n := number(); n >= 0 {
			name := field(n)
			value := field(number())
			if to != nil {
				to.addHeader(name, value)
			}
			continue
		}
		rest = -1
	}
	if rest != 0 || headers != 0 {
		return info, s.malformed(h, i)
	}
	return info, nil
}

// skip consumes n bytes. It returns false if there are fewer.
func (s *scanner) skip(n int64) bool {
	for n > int64(s.w-s.r) {
		n -= int64(s.w - s.r)
		if s.r = s.w; s.fill(1) == 0 {
			return false
		}
	}
	s.r += int(n)
	return true
}

// fill reads until the window holds n bytes, or src has no more, and returns how many it holds. The
// window must be large enough for n.
func (s *scanner) fill(n int) int {
	if s.src == nil {
		return s.w - s.r
	}
	if s.r > 0 {
		s.r, s.w = 0, copy(s.b, s.b[s.r:s.w])
	}
	for idle := 0; s.w < n && s.err == nil; {
		m, err := s.src.Read(s.b[s.w:])
		s.w += m
		s.err = err
		if s.left -= int64(m); s.left < 0 {
			s.err = ErrTooLarge
		}
		if m > 0 {
			idle = 0
		} else if idle++; idle > 100 && err == nil {
			s.err = io.ErrNoProgress
		}
	}
	return s.w
}

// malformed returns the error for record i, which can't be parsed: that of the stream, if it has
// one.
func (s *scanner) malformed(h *Header, i int32) error {
	if s.src != nil && s.err != nil && s.err != io.EOF {
		return s.broken(h, i)
	}
	return fmt.Errorf("%w: record %d of %d can't be read", ErrInvalid, i, h.Count)
}

// broken returns the error for a codec's stream that ended at record i.
func (s *scanner) broken(h *Header, i int32) error {
	if errors.Is(s.err, ErrTooLarge) {
		return fmt.Errorf("record %d of %d: %w", i, h.Count, s.err)
	}
	return fmt.Errorf("%w: record %d of %d: %s: %w", ErrInvalid, i, h.Count, h.Codec(), s.err)
}
