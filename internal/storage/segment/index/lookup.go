package index

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sort"
)

// ErrPage is matched by the errors for a page that is needed, and is corrupt or can't be read. They
// also match the error of the file, if there is one. Rebuild repairs the index.
var ErrPage = errors.New("a page of the segment index is unusable")

var errOutdated = fmt.Errorf("%w: it lacks entries", ErrPage)

// Index answers lookups in one segment index. An unusable page affects only its own entries. An
// Index is not safe for concurrent use, but several may share their pages.
type Index struct {
	Geometry
	State
	File   io.ReaderAt // has the finished pages before Recent
	Recent []*Page     // the last finished pages, as far as they are in memory
	Hint   *Page       // the finished page of the last lookup, or nil; it is tried first
}

// Block returns the boundaries of the block that contains offset, which must lie within the segment. With an error,
// which matches ErrPage, it returns the nearest boundaries that are known.
func (x *Index) Block(offset int64) (from, to Mark, err error) {
	p, to, err := x.search(func(m Mark, _ int64) bool { return m.Offset <= offset })
	i := sort.Search(len(p.Blocks), func(i int) bool { return p.Blocks[i].Offset > offset })
	if i < len(p.Blocks) {
		to = p.Blocks[i]
	}
	return p.boundary(i), to, err
}

// Before returns the last known boundary before which all records are older than the timestamp ts.
func (x *Index) Before(ts int64) Mark {
	// An error is ignored, because an earlier boundary is a correct result too.
	p, _, _ := x.search(func(m Mark, _ int64) bool { return m.Time < ts })
	older := sort.Search(len(p.Blocks), func(i int) bool { return p.Blocks[i].Time >= ts })
	return p.boundary(older)
}

// AbortedFrom returns the next aborted transactions whose markers lie at or above an offset: at
// least one, unless the segment has no more. The caller must not change them. The error matches
// ErrPage.
func (x *Index) AbortedFrom(offset int64) ([]Aborted, error) {
	p, _, err := x.search(func(_ Mark, abortsFrom int64) bool { return abortsFrom <= offset })
	first := sort.Search(len(p.Aborts), func(i int) bool { return p.Aborts[i].Last >= offset })
	return p.Aborts[first:], err
}

// search returns the page that begins before a target and ends after it. before says whether the
// boundary between two pages lies before the target. If that page is unusable, search returns the
// last usable one before it, and an error. bound is a mark after the target.
//
// It is a binary search that steps over unusable pages. p is the last page that is known to begin
// before the target, and the pages between p and the number end remain to be looked at.
func (x *Index) search(before func(from Mark, abortsFrom int64) bool) (p *Page, bound Mark, err error) {
	beginsBefore := func(p *Page) bool { return before(p.From, p.AbortsFrom) }
	endsBefore := func(p *Page) bool {
		next := p.following()
		return beginsBefore(&next)
	}
	if beginsBefore(&x.Tail) {
		return &x.Tail, x.End, nil
	}

	bound = x.Tail.From
	end := x.Tail.Number
	probe := end / 2
	if x.Hint != nil && x.Hint.Number < end && beginsBefore(x.Hint) {
		p = x.Hint
		probe = p.Number + 1 // Most readers go forward.
	} else {
		p = &Page{Number: -1, From: x.Start()} // This empty page stands before the first one.
	}

	for endsBefore(p) {
		if p.Number+1 >= end {
			return p, bound, cmp.Or(err, errOutdated)
		}

		// Find the first usable page from probe on.
		var found *Page
		for n := probe; found == nil && n < end; n++ {
			var pageErr error
			found, pageErr = x.page(n)
			err = cmp.Or(pageErr, err)
		}

		switch {
		case found == nil:
			end = probe
		case beginsBefore(found):
			p = found
			x.Hint = found
		default:
			end = probe
			bound = found.From
		}
		probe = (p.Number + 1 + end) / 2
	}
	return p, bound, nil
}

// page returns a finished page, from memory or else from the file.
func (x *Index) page(number int64) (p *Page, err error) {
	firstRecent := x.Tail.Number - int64(len(x.Recent))
	if number >= firstRecent {
		return x.Recent[number-firstRecent], nil
	}

	b := make([]byte, x.PageBytes())
	n, err := x.File.ReadAt(b, number*x.PageBytes())
	if n == len(b) {
		p, err = decodePage(b, &x.State, number)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: page %d: %w", ErrPage, number, err)
	}
	return p, nil
}

// Verify reads all pages, and checks that each ends where the next begins. The error matches
// ErrPage.
func (x *Index) Verify() error {
	for next := &x.Tail; next.Number > 0; {
		p, err := x.page(next.Number - 1)
		if err != nil {
			return err
		}
		if end := p.following(); end.From.Sum != next.From.Sum || end.AbortsFrom != next.AbortsFrom {
			return errOutdated
		}
		next = p
	}
	return nil
}
