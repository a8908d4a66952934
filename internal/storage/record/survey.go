package record

import (
	"bytes"
	"math"
)

// HeadBytes is the minimum number of bytes that Survey provides of each field, unless the field is shorter.
const HeadBytes = 32

// Heads are the first bytes of a record's fields. nil is a null field. They are valid until the
// function that was called with them returns.
type Heads struct {
	Key, Value []byte
	// Headers has the value of the last header with each of the keys that Survey was given.
	Headers [2][]byte
}

// Surveyed is the result of Survey. It can stand in for an Inspect of the same batch.
type Surveyed struct {
	found    Found
	earliest int64 // of the timestamps that the client has set
	keyless  bool  // a record has no key
}

// Under returns the result that Inspect would give with rules. ok is false if s is nil, or if a record may break a
// rule. The caller must then call Inspect to find that record.
func (s *Surveyed) Under(rules *Rules) (found Found, ok bool) {
	if s == nil || s.keyless && rules.Keys {
		return Found{}, false
	}
	return s.found, s.earliest >= rules.Earliest && s.found.MaxTimestamp <= rules.Latest
}

// Survey checks a batch's records as Inspect does, but neither requires keys nor limits timestamps. It calls visit
// with each record's zero-based index and the first bytes of its key, its value and the two named headers. The
// names in headers must be shorter than HeadBytes. The batch's CRC need not have been checked.
func Survey(batch []byte, maxBytes int, headers [2]string, visit func(int32, *Heads)) (*Surveyed, error) {
	s := &survey{headers: headers, visit: visit, result: &Surveyed{earliest: math.MaxInt64}}
	found, err := Inspect(batch, maxBytes, &Rules{Earliest: math.MinInt64, Latest: math.MaxInt64, survey: s})
	if err != nil {
		return nil, err
	}
	s.result.found = found
	return s.result, nil
}

// survey is the state of one Survey.
type survey struct {
	headers [2]string
	visit   func(int32, *Heads)
	heads   Heads // of the record that is being read
	result  *Surveyed
}

func (s *survey) addHeader(key, value []byte) {
	for i, wanted := range s.headers {
		if string(key) == wanted {
			s.heads.Headers[i] = value
		}
	}
}

// finishRecord is called when record number i has been read.
func (s *survey) finishRecord(i int32, timestamp int64) {
	if timestamp != NoTimestamp {
		s.result.earliest = min(s.result.earliest, timestamp)
	}
	s.result.keyless = s.result.keyless || s.heads.Key == nil
	s.visit(i, &s.heads)
	s.heads.Headers = [2][]byte{}
}

// fieldBefore returns the field of n bytes that ends at a position, nil for a null one.
func fieldBefore(b []byte, end int, n int64) []byte {
	if n < 0 {
		return nil
	}
	return b[end-int(n) : end]
}

// head returns a copy of the start of the next field, which has n bytes, and consumes nothing.
func (s *scanner) head(n int64) []byte {
	if n < 0 {
		return nil
	}
	size := int(min(n, HeadBytes))
	if s.w-s.r < size {
		s.fill(size)
	}
	return bytes.Clone(s.b[s.r:min(s.r+size, s.w)])
}
