package audit

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const (
	// maxText bounds a field's text in bytes, because clients choose names of up to 32 KiB.
	maxText = 1000
	// offsetsPerLine keeps lines short enough for log collectors. An entry with more offsets takes several lines.
	offsetsPerLine = 100
)

// Entry is a change of one resource.
type Entry struct {
	Event Event
	// By is the client's principal, and Host its address.
	By   string
	Host netip.Addr
	// Fields name the resource and describe the change, as alternating keys and values. They must not contain secrets.
	Fields []any
	// Offsets are the offsets that the request has set or asked for, at most one for each partition.
	Offsets []Offset
	// Routine says that applications make this change all day, so that repetitions may be merged.
	Routine bool
}

// Offset is the change of an offset in one partition.
type Offset struct {
	Partition int32
	New       int64
	// Old is the offset that was replaced, if HasOld is set.
	Old    int64
	HasOld bool
}

func (o Offset) rewinds() bool { return o.HasOld && o.New < o.Old }

// key identifies the entries that may be merged. It is a hash, so that names count in full but take no memory.
type key [sha256.Size]byte

func (e *Entry) key() key {
	text := fmt.Appendf(nil, "%q %q %s %#v", e.Event, e.By, e.Host, e.Fields)
	if e.Event == Failed { // Any of several failed requests may have taken effect, so only retries are merged.
		text = fmt.Append(text, e.Offsets)
	}
	return sha256.Sum256(text)
}

// Lists joins names to as few texts as possible that fit into a field.
func Lists(names []string) []string {
	const separator = ", "

	var lists []string
	for len(names) > 0 {
		n := 1
		length := len(names[0])
		for n < len(names) && length+len(separator)+len(names[n]) <= maxText {
			length += len(separator) + len(names[n])
			n++
		}
		lists = append(lists, strings.Join(names[:n], separator))
		names = names[n:]
	}
	return lists
}

// clipped returns a copy of the entry whose texts have at most maxText bytes.
func (e Entry) clipped() Entry {
	e.By = clip(e.By)
	e.Fields = slices.Clone(e.Fields)
	for i, value := range e.Fields {
		if text, ok := value.(string); ok {
			e.Fields[i] = clip(text)
		}
	}
	return e
}

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

// line returns the fields of a line with some of the entry's offsets.
func (e *Entry) line(offsets []Offset) []any {
	args := slices.Clone(e.Fields)

	var old, next []string
	for _, o := range offsets {
		next = append(next, fmt.Sprintf("%d:%d", o.Partition, o.New))
		if o.HasOld {
			old = append(old, fmt.Sprintf("%d:%d", o.Partition, o.Old))
		}
	}
	if len(old) > 0 {
		args = append(args, "old", strings.Join(old, ","))
	}
	if len(next) > 0 {
		args = append(args, "new", strings.Join(next, ","))
	}
	if slices.ContainsFunc(offsets, Offset.rewinds) {
		args = append(args, "rewind", true)
	}
	return append(args, "by", e.By, "host", e.Host)
}
