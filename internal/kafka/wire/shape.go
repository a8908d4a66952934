// Package wire validates the structure of Kafka requests and responses before they are decoded, so that a forged length
// can't cause a large allocation. A shape is the wire layout of a message. To walk a message is to check its lengths
// against its shape without decoding it.
package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// Shape says where the fields of a request or an answer begin and end, for every version of an API.
// It says nothing of their meaning.
type Shape struct {
	fields []field
	tagged map[uint32]*Shape // by tag
	bare   bool              // a value without a tag section of its own
	tail   bool              // the structure of a tagged field: a tag section follows it
}

type field struct {
	kind     byte // the field's symbol in the notation of Parse
	min, max int16
	sub      *Shape
}

// Parse reads a shape. The notation has a word for each field, in the protocol's order:
//
//	1 2 4 8      an integer (or a bool) of that many bytes
//	u            a UUID
//	s            a string
//	B            bytes
//	[ ... ]      an array of structures
//	( ... )      an array of values
//	? { ... }    a structure behind a presence byte
//	& { ... }    a structure in place
//	#1{ ... }    the tagged field 1; with ~ at its end it is a structure, and has a tag section of its own
//
// The versions that have a field may stand before it, as in "9+ s" or "0-12 s". For example, a
// Produce request is
//
//	s 2 4 [ 0-12 s 13+ u [ 4 B ] ]
//
// That is the transactional id, acks, the timeout, and an array of topics. A topic has a name up to
// version 12 and an id from version 13 on, and an array of partitions, each with its index and its
// records.
//
// Parse panics if the text is not of that form.
func Parse(text string) *Shape {
	words := strings.Fields(text)
	return parse(&words, "")
}

// parse consumes words up to and including the closing word end, and returns their shape.
func parse(words *[]string, end string) *Shape {
	sh := &Shape{}
	lo, hi := int16(0), int16(1<<15-1)
	for len(*words) > 0 {
		w := (*words)[0]
		*words = (*words)[1:]
		switch {
		case w == end:
			return sh
		case w == "[":
			sh.fields = append(sh.fields, field{'[', lo, hi, parse(words, "]")})
		case w == "(":
			sub := parse(words, ")")
			sub.bare = true
			sh.fields = append(sh.fields, field{'(', lo, hi, sub})
		case w == "?", w == "&":
			*words = (*words)[1:] // "{"
			sh.fields = append(sh.fields, field{w[0], lo, hi, parse(words, "}")})
		case w == "~":
			sh.tail = true
			continue
		case w[0] == '#':
			sub := parse(words, "}")
			sub.bare = !sub.tail
			if sh.tagged == nil {
				sh.tagged = map[uint32]*Shape{}
			}
			sh.tagged[uint32(number(w[1:len(w)-1]))] = sub
		case strings.HasSuffix(w, "+"):
			lo = number(w[:len(w)-1])
			continue
		case strings.Contains(w, "-"):
			first, last, _ := strings.Cut(w, "-")
			lo, hi = number(first), number(last)
			continue
		case len(w) == 1 && strings.Contains("1248usB", w):
			sh.fields = append(sh.fields, field{kind: w[0], min: lo, max: hi})
		default:
			panic(fmt.Sprintf("wire: %q is no field of a shape", w))
		}
		lo, hi = 0, 1<<15-1
	}
	if end != "" {
		panic(fmt.Sprintf("wire: a shape ends without %q", end))
	}
	return sh
}

func number(s string) int16 {
	n, err := strconv.ParseInt(s, 10, 16)
	if err != nil {
		panic(fmt.Sprintf("wire: %q is no number in a shape", s))
	}
	return int16(n)
}
