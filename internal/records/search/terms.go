package search

import (
	"bytes"
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// candidate is a record that is searched.
type candidate struct {
	*kgo.Record
	readable *kgo.Record // see Readable
}

func (r candidate) converted() bool { return r.readable != r.Record }

// term is a part of an expression. String writes it unambiguously.
type term interface {
	match(candidate) bool
	fmt.Stringer
}

// junction joins terms by the word "and" or "or".
type junction struct {
	word  string
	terms []term
}

func (j junction) match(r candidate) bool {
	decides := j.word == "or"
	for _, t := range j.terms {
		if t.match(r) == decides {
			return decides
		}
	}
	return !decides
}

func (j junction) String() string {
	parts := make([]string, len(j.terms))
	for i, t := range j.terms {
		parts[i] = t.String()
		if _, nested := t.(junction); nested {
			parts[i] = "(" + parts[i] + ")"
		}
	}
	return strings.Join(parts, " "+j.word+" ")
}

type negation struct{ of term }

func (n negation) match(r candidate) bool { return !n.of.match(r) }
func (n negation) String() string         { return "not (" + n.of.String() + ")" }

// text is a term that matches a case-insensitive substring of a record's key, value or headers.
type text struct {
	typed, lower []byte
	ascii        bool
	found        atomic.Bool
}

func newText(s string) *text {
	return &text{typed: []byte(s), lower: []byte(strings.ToLower(s)), ascii: !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })}
}

// lowered has the lower case of ASCII's letters, and all other bytes as they are.
var lowered = func() (table [256]byte) {
	for c := range table {
		if table[c] = byte(c); c >= 'A' && c <= 'Z' {
			table[c] += 'a' - 'A'
		}
	}
	return table
}()

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// in reports whether b contains the text. It also tries b with JSON escapes decoded, up to twice, because JSON may be
// nested in a JSON string.
func (t *text) in(b []byte) bool {
	for undone := 0; !t.inPlain(b); undone++ {
		if undone == 2 || bytes.IndexByte(b, '\\') < 0 {
			return false
		}
		b = unescape(b)
	}
	return true
}

func (t *text) inPlain(b []byte) bool {
	if !t.ascii {
		return bytes.Contains(b, t.typed) || bytes.Contains(bytes.ToLower(b), t.lower)
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	lower := slices.Grow((*buffer)[:0], len(b))[:len(b)]
	for i, c := range b {
		lower[i] = lowered[c]
	}
	*buffer = lower
	return bytes.Contains(lower, t.lower)
}

func (t *text) match(r candidate) bool {
	ok := t.in(r.Value) || t.in(r.Key) || slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return t.in(h.Value) || t.in([]byte(h.Key)) })
	if !ok && r.converted() {
		ok = t.in(r.readable.Value) || t.in(r.readable.Key)
	}
	if ok {
		t.found.Store(true)
	}
	return ok
}

func (t *text) String() string { return strconv.Quote(string(t.typed)) }

// comparison compares a field with a value. It is false for a record that lacks the field.
type comparison struct {
	field, op, want string
	path            []string
	numeric         bool // want is a number without quotes
	dated           bool // want is an isoTime
	number          float64
	part            *text // want, for contains
	seen            atomic.Uint32
	hiddenIn        atomic.Pointer[string] // the member of an envelope that has another field with this path
	hint            atomic.Pointer[string] // see suggest
}

// The bits of comparison.seen record what the comparison has observed in at least one record. They determine its
// warning.
const (
	tried uint32 = 1 << iota
	present
	scalar
	compared
	otherCase
	figure // a number
	word   // neither a number, null nor empty
	unread // it has digits, and could not be ordered as a number
	otherDate
	matched
)

func (c *comparison) has(bit uint32) bool { return c.seen.Load()&bit != 0 }

func (c *comparison) saw(bit uint32) {
	if !c.has(bit) {
		c.seen.Or(bit)
	}
}

func (c *comparison) String() string {
	if c.numeric {
		return c.field + " " + c.op + " " + c.want
	}
	return fmt.Sprintf("%s %s %q", c.field, c.op, c.want)
}

func (c *comparison) match(r candidate) (ok bool) {
	c.saw(tried)
	field := Field{c.field, c.path}
	if name, isHeader := field.header(); isHeader {
		ok = slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == name && c.holds(value{h.Value, words}) })
	} else if v := field.of(r.Record); v.kind != absent {
		if !c.has(present) {
			c.checkHidden(r.Record)
		}
		if r.converted() {
			v = c.meant(v, field.of(r.readable))
		}
		ok = c.holds(v)
	}
	if ok {
		c.saw(matched)
	} else if c.hint.Load() == nil && !c.has(matched) {
		if hint := c.suggest(r.Record); hint != "" {
			c.hint.Store(new(hint))
		}
	}
	return ok
}

// checkHidden notes whether the field is both in the record's envelope and in the data that the envelope carries.
func (c *comparison) checkHidden(r *kgo.Record) {
	outer := Unwrap(r.Value).Payload
	for _, e := range envelopes(outer) {
		if lookup(e.content, c.path).kind != absent && lookup(outer, c.path).kind != absent {
			c.hiddenIn.Store(&e.member)
			return
		}
	}
}

func (c *comparison) holds(v value) bool {
	c.saw(present)
	if c.op == "contains" {
		c.saw(scalar | compared)
		return !v.null() && c.part.in(v.text)
	}
	if v.kind == nested {
		return c.op == "!="
	}
	c.saw(scalar)
	if !c.numeric && !c.has(word) && len(v.text) > 0 && !v.null() {
		if _, ok := number(string(v.text)); ok {
			c.saw(figure)
		} else {
			c.saw(word)
		}
	}
	if c.op == "=" || c.op == "!=" {
		c.saw(compared)
		return c.equals(v) == (c.op == "=")
	}
	if c.dated && !c.has(otherDate) && yearLast.Match(v.text) {
		c.saw(otherDate)
	}
	order, ok := c.order(v)
	if !ok {
		if c.numeric && bytes.ContainsAny(v.text, digits) {
			c.saw(unread)
		}
		return false
	}
	c.saw(compared)
	return order < 0 && c.op[0] == '<' || order > 0 && c.op[0] == '>' || order == 0 && strings.HasSuffix(c.op, "=")
}

var (
	isoTime  = regexp.MustCompile(`^\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d[\d:.Z+-]*)?$`)
	amount   = regexp.MustCompile(`^-?\d[\d.]*,[\d.,]+$|\p{Sc}`)
	yearLast = regexp.MustCompile(`^\d\d?[./-]\d\d?[./-]\d\d(?:\d\d)?\b`)
)

// asTyped reformats a timestamp on the queried day to match the query: the same T or space, and truncated
// to the same length. So a date matches its whole day, and 12:00 its whole minute.
func (c *comparison) asTyped(text []byte) []byte {
	const n = len("2026-01-31")
	if !c.dated || len(text) <= n || text[n] != 'T' && text[n] != ' ' || string(text[:n]) != c.want[:n] {
		return text
	}
	if text = bytes.Clone(text[:min(len(text), len(c.want))]); len(text) > n {
		text[n] = c.want[n]
	}
	return text
}

// equals compares JSON's numbers by their values, and all else as written: "007" is not 7.
func (c *comparison) equals(v value) bool {
	if string(c.asTyped(v.text)) == c.want {
		return true
	}
	if v.kind == literal {
		if order, ok := c.order(v); ok {
			return order == 0
		}
	}
	if bytes.EqualFold(bytes.TrimSpace(v.text), []byte(c.want)) {
		c.saw(otherCase)
	}
	return false
}

// order compares numbers with numbers, also with those in strings, and text with text.
func (c *comparison) order(v value) (order int, ok bool) {
	if !c.numeric {
		return bytes.Compare(c.asTyped(v.text), []byte(c.want)), v.kind == words
	}
	have := string(bytes.TrimSpace(v.text))
	n, ok := number(have)
	if !ok || n != c.number || have == c.want {
		return cmp.Compare(n, c.number), ok
	}
	// Compare with more precision, because ids can have more digits than a float64 holds.
	a, okA := new(big.Float).SetPrec(4 * maxDigits).SetString(have)
	b, okB := new(big.Float).SetPrec(4 * maxDigits).SetString(c.want)
	if !okA || !okB {
		return 0, false
	}
	return a.Cmp(b), true
}

const digits = "0123456789"

// maxDigits bounds the length of a number.
const maxDigits = 100

// number reads a decimal number.
func number(s string) (float64, bool) {
	if len(s) > maxDigits || strings.Trim(s, digits+"+-.eE") != "" {
		return 0, false
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil
}

// warning explains why the comparison may not do what the user intended.
func (c *comparison) warning() string {
	_, readable := number(c.want)
	misspelt := !readable && strings.ContainsAny(c.want, digits) && c.has(figure) && !c.has(word)
	switch member := c.hiddenIn.Load(); {
	case member != nil && !c.has(matched):
		return fmt.Sprintf("The field %s is that of the envelope. For the one inside it, write %s.%[1]s.", c.field, *member)
	case c.hint.Load() != nil && !c.has(matched):
		return *c.hint.Load()
	case strings.ContainsAny(c.op, "<>") && yearLast.MatchString(c.want):
		return fmt.Sprintf("%q is compared as text, which orders only dates like 2026-01-31 by time.", c.want)
	case c.has(otherDate):
		return fmt.Sprintf("The field %s holds dates that end with the year. They are compared as text, not by time.", c.field)
	case misspelt, !c.numeric && c.has(scalar) && !c.has(compared):
		return fmt.Sprintf("The field %s holds no text, and %q is text. Write numbers as in 1250.5.", c.field, c.want)
	case strings.ContainsAny(c.op, "<>") && amount.MatchString(c.want):
		return fmt.Sprintf("%q is compared as text. Write numbers as in 1250.5.", c.want)
	case c.has(unread) && c.has(compared):
		return fmt.Sprintf("Some values of %s are left out, because they are not numbers like 1250.5.", c.field)
	case !c.has(tried) || c.has(matched):
	case !c.has(present):
		return fmt.Sprintf("No record that was searched has %s. Mind upper and lower case, and give the whole path, as in items[0].sku.", c.field)
	case !c.has(scalar):
		return fmt.Sprintf("The field %s is an object or a list: name a part of it, or use contains.", c.field)
	case !c.has(compared) && c.has(unread):
		return fmt.Sprintf("The field %s holds no numbers like 1250.5. Those with commas or units can't be ordered.", c.field)
	case !c.has(compared):
		return fmt.Sprintf("The field %s holds no numbers. To compare text, write %q.", c.field, c.want)
	case c.has(otherCase):
		return fmt.Sprintf("Some records differ only in case or spaces: %s contains %q finds them.", c.field, c.want)
	case strings.ContainsAny(c.want, "*%"):
		return "Values have no wildcards: contains finds a part of a field."
	}
	return ""
}
