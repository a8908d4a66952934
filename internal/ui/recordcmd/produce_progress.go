package recordcmd

import (
	"fmt"
	"sync"
)

// progress tracks which records of an input are written. Records of different partitions may be
// acknowledged in another order than they were sent.
type progress struct {
	mu     sync.Mutex
	first  int          // this many records from the beginning of the input are written without a gap
	beyond map[int]bool // the numbers of written records after the gap
	open   int          // records that were sent, and are not acknowledged
}

// sending notes that a record is given to the client.
func (p *progress) sending() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open++
}

// written notes that record n of the input, counted from 0, is acknowledged.
func (p *progress) written(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	if p.beyond == nil {
		p.beyond = map[int]bool{}
	}
	for p.beyond[n] = true; p.beyond[p.first]; p.first++ {
		delete(p.beyond, p.first)
	}
}

// howFar returns a message on how to resume after a failure, or "" if no record was sent.
func (p *progress) howFar() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.first == 0 && len(p.beyond) == 0 && p.open == 0 {
		return ""
	}
	text := "the first record of the input was not acknowledged, so begin again without --skip"
	if p.first > 0 {
		text = fmt.Sprintf("the first %d records of the input are written, and --skip %d resumes after them", p.first, p.first)
	}
	if n := len(p.beyond); n > 0 {
		text += fmt.Sprintf(". Of the others %d are written too, and will be duplicated", n)
	}
	if p.open > 0 {
		text += fmt.Sprintf(". %d were not acknowledged: those whose response was lost may be duplicated", p.open)
	}
	return text
}
