package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

// results holds the figures of each round of a row, by column.
type results map[string][][]figure

// The columns of the table, in its order.
const (
	ours    = "Chronik"
	cached  = "Chronik, `write.caching`"
	theirs  = "Kafka"
	flushed = "Kafka, `flush.messages=1`"
	jet     = "NATS JetStream"
)

var columns = []string{ours, cached, theirs, flushed, jet}

// ratios are the columns that divide one system by another. The last two compare like with like.
var ratios = []struct{ head, ours, theirs string }{
	{"÷ Kafka", ours, theirs}, {"both cached", cached, theirs}, {"both synced", ours, flushed},
}

// writeTable writes rows as Markdown. Columns of systems that were not measured are left out.
func writeTable(w io.Writer, rows []row, all map[string]results) {
	var shown []string
	for _, c := range columns {
		if slices.ContainsFunc(rows, func(r row) bool { return len(all[r.name][c]) > 0 }) {
			shown = append(shown, c)
		}
	}
	head := append([]string{"workload"}, shown...)
	var pairs [][2]string
	for _, c := range ratios {
		if slices.Contains(shown, c.ours) && slices.Contains(shown, c.theirs) {
			pairs = append(pairs, [2]string{c.ours, c.theirs})
			head = append(head, c.head)
		}
	}
	writes := slices.ContainsFunc(rows, func(r row) bool { return written(all[r.name], shown) != "" })
	if writes {
		head = append(head, writtenUnit)
	}
	fmt.Fprintf(w, "| %s |\n|%s\n", strings.Join(head, " | "), strings.Repeat("---|", len(head)))
	for _, r := range rows {
		res := all[r.name]
		if len(res) == 0 {
			continue
		}
		cells := []string{r.title}
		for _, c := range shown {
			cells = append(cells, cell(res[c]))
		}
		for _, c := range pairs {
			cells = append(cells, ratio(res[c[0]], res[c[1]]))
		}
		if writes {
			cells = append(cells, written(res, shown))
		}
		fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | "))
	}
}

// written shows the figure with writtenUnit of each system that has one, in the order of columns.
func written(res results, shown []string) string {
	var out []string
	for _, c := range shown {
		if len(res[c]) == 0 {
			continue
		}
		if i := slices.IndexFunc(res[c][0], func(f figure) bool { return f.unit == writtenUnit }); i >= 0 {
			out = append(out, fmt.Sprintf("%.2f", median(valuesAt(res[c], i))))
		}
	}
	return strings.Join(out, " / ")
}

// cell shows the medians of the rounds, those of main figures with the least and the largest.
func cell(rounds [][]figure) string {
	if len(rounds) == 0 {
		return ""
	}
	var out []string
	for i, f := range rounds[0] {
		if f.unit == writtenUnit {
			continue
		}
		values := valuesAt(rounds, i)
		text := number(median(values)) + " " + f.unit
		if f.name != "" {
			text = f.name + " " + text
		}
		if low, high := number(slices.Min(values)), number(slices.Max(values)); f.main && low != high {
			text += fmt.Sprintf(" (%s–%s)", low, high)
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// ratio divides the main figures of one system by those of another. It is the median of the rounds'
// ratios: two runs of a round follow each other, and a disturbance that slows the machine for
// longer slows both. Bold ratios are those at which the first system is better.
func ratio(a, b [][]figure) string {
	n := min(len(a), len(b))
	if n == 0 {
		return ""
	}
	var out []string
	for i, f := range a[0] {
		if !f.main {
			continue
		}
		var each []float64
		for round := range n {
			each = append(each, a[round][i].value/b[round][i].value)
		}
		m := median(each)
		text := strconv.FormatFloat(m, 'f', 2, 64)
		if m >= 9.95 {
			text = number(m)
		}
		if f.less == (m < 1) && m != 1 {
			text = "**" + text + "**"
		}
		out = append(out, text)
	}
	return strings.Join(out, " / ")
}

func valuesAt(rounds [][]figure, i int) []float64 {
	var out []float64
	for _, r := range rounds {
		out = append(out, r[i].value)
	}
	return out
}

func median(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	if len(v)%2 == 1 {
		return v[len(v)/2]
	}
	return (v[len(v)/2-1] + v[len(v)/2]) / 2
}

// number writes about three digits, and commas between thousands.
func number(v float64) string {
	switch {
	case v < 1:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case v < 99.95:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	s := strconv.FormatFloat(math.Round(v), 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
