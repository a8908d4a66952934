package serde

import (
	"fmt"
	"time"
)

// container is a serializer that wraps another one.
type container struct {
	name   string
	decode func(inner *scalar, b []byte) (json []byte, ok bool)
}

var containers = []*container{
	{"list", decodeList},
	{"time-windowed", windowed("start")},
	{"session-windowed", windowed("start", "end")},
}

// windowed returns the decoder of a key that is followed by timestamps in milliseconds. times names them from the last
// to the first.
func windowed(times ...string) func(*scalar, []byte) ([]byte, bool) {
	return func(inner *scalar, b []byte) ([]byte, bool) {
		var members []byte
		for _, name := range times {
			at := len(b) - 8
			if at < 0 {
				return nil, false
			}
			t := time.UnixMilli(signed(b[at:])).UTC()
			if t.Year() < 1970 || t.Year() > 9999 {
				return nil, false
			}
			members = fmt.Appendf(members, ",%q:%q", name, t.Format("2006-01-02T15:04:05.000Z"))
			b = b[:at]
		}
		key, ok := inner.json(b)
		return fmt.Appendf(nil, `{"key":%s%s}`, key, members), ok
	}
}

// The first byte of a list names its layout (KIP-466). All counts, indexes and sizes have four bytes.
const (
	// constantSize is followed by the count and the ascending indexes of the nulls, the count of all items, and the
	// items that are not null.
	constantSize = 0
	// variableSize is followed by the count of the items, and each item after its size, which is -1 for null.
	variableSize = 1
)

func decodeList(inner *scalar, b []byte) ([]byte, bool) {
	if len(b) == 0 || b[0] > variableSize || b[0] == constantSize && inner.size == 0 {
		return nil, false
	}
	in := input{rest: b[1:]}
	var nulls []byte
	if b[0] == constantSize {
		nulls = in.take(4 * in.number())
	}
	out := []byte{'['}
	count := in.number()
	for i := range count {
		if i > 0 {
			out = append(out, ',')
		}
		size := int64(inner.size)
		if b[0] == variableSize {
			size = in.number()
		} else if len(nulls) > 0 && signed(nulls[:4]) == i {
			size = -1
			nulls = nulls[4:]
		}
		if size == -1 {
			out = append(out, "null"...)
			continue
		}
		item, ok := inner.json(in.take(size))
		if !ok || in.failed {
			return nil, false
		}
		out = append(out, item...)
	}
	return append(out, ']'), count >= 0 && !in.failed && len(in.rest) == 0 && len(nulls) == 0
}

// input is the unread part of a list. A read beyond its end sets failed, and returns a zero value.
type input struct {
	rest   []byte
	failed bool
}

func (in *input) take(n int64) []byte {
	if n < 0 || n > int64(len(in.rest)) {
		in.failed = true
		return nil
	}
	b := in.rest[:n]
	in.rest = in.rest[n:]
	return b
}

func (in *input) number() int64 {
	if b := in.take(4); b != nil {
		return signed(b)
	}
	return 0
}
