package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// The sort parameter names the column that a table is sorted by, with a leading minus for descending
// order. The server sorts, so the order holds across pages and without JavaScript.

// columns maps each value of the sort parameter to a function that compares two rows of a table.
type columns[T any] map[string]func(a, b T) int

func by[T any, V cmp.Ordered](value func(T) V) func(a, b T) int {
	return func(a, b T) int { return cmp.Compare(value(a), value(b)) }
}

// sort orders rows as a request asks. They stay as they are if it names none of the columns.
func (c columns[T]) sort(r *request, rows []T) {
	name, down := strings.CutPrefix(r.FormValue("sort"), "-")
	if compare := c[name]; compare != nil && down {
		slices.SortStableFunc(rows, func(a, b T) int { return compare(b, a) })
	} else if compare != nil {
		slices.SortStableFunc(rows, compare)
	}
}

// measured filters, sorts and paginates rows whose statistics must be fetched from the cluster by measure. If the list
// is sorted by a column in costly, all matching rows are measured. Otherwise only the page's rows are.
func measured[T any](r *request, rows []T, name func(T) string, c columns[T], measure func([]T), costly ...string) ([]T, pager) {
	rows = named(r, rows, name)
	all := slices.Contains(costly, strings.TrimPrefix(r.FormValue("sort"), "-"))
	if all && len(rows) > 0 {
		measure(rows)
	}
	c.sort(r, rows)
	shown, pages := paged(r, rows, name)
	if !all && len(shown) > 0 {
		measure(shown)
	}
	pages.costly = all && len(rows) > perPage
	return shown, pages
}

// heading is the head of a column that sorts its table.
type heading struct {
	Label, To string
	Order     string // for aria-sort; empty if the table is not sorted by it
}

// Sort returns a column's heading. A label that ends in # marks a numeric column, which sorts in
// descending order on the first click.
func (f frame) Sort(name, label string) heading {
	h, q := heading{Label: label}, maps.Clone(f.query)
	down := strings.HasSuffix(label, "#")
	switch q.Get("sort") {
	case name:
		h.Order, down = "ascending", true
	case "-" + name:
		h.Order, down = "descending", false
	}
	if down {
		name = "-" + name
	}
	q.Set("sort", name)
	q.Del("from")
	h.To = "?" + q.Encode()
	return h
}

// Sorted returns the parameter sort, which forms pass on.
func (f frame) Sorted() string { return f.query.Get("sort") }
