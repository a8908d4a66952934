package gateway

import (
	"errors"
	"slices"
)

// pageBytes limits the JSON size of the records in one response. A single record may exceed it.
const pageBytes = 1 << 20

// errFull stops an iteration over records, because the response is full.
var errFull = errors.New("the answer is full")

// page collects a response: one JSON object that begins with a list of records or jobs, or for a stream several.
type page struct {
	opening string // the text before the first item of each object
	text    []byte
	count   int // the items of all objects
	open    int // the bytes of the items in the unfinished object
}

// add adds an item to the list.
func (p *page) add(it item) {
	if it.large != nil {
		p.text = slices.Grow(p.text, it.size+freeBytes) // The extra room saves finish a copy.
	}
	if p.open == 0 {
		p.text = append(p.text, p.opening...)
	} else {
		p.text = append(p.text, ',')
	}
	p.text = it.appendTo(p.text)
	p.open += it.size + len(",")
	p.count++
}

// finish ends the object with the fields of rest, and a newline.
func (p *page) finish(rest any) {
	if p.open == 0 {
		p.text = append(p.text, p.opening...)
	}
	p.text = append(p.text, "],"...)
	p.text = append(p.text, marshal(rest)[1:]...)
	p.open = 0
}
