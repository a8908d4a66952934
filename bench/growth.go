package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"strconv"
	"strings"
)

// dimension is something that a cluster can have more or less of.
type dimension struct {
	name      string
	sizes     []int
	kafka     int    // the largest size at which Kafka is measured too
	arguments string // of the workload, with %d for the size
	unit      string
}

var dimensions = []dimension{
	{name: "partitions", sizes: []int{300, 1000, 3000, 10000}, kafka: 1000, arguments: "-partitions %d restart"},
	{name: "data", sizes: []int{1, 3, 10}, kafka: 3, arguments: "-preload %d000 reopen", unit: " GB"},
	{name: "groups that commit offsets", sizes: []int{100, 300, 1000, 1900}, kafka: 1000, arguments: "-committers %d commits"},
}

func (d dimension) row(size int) row {
	r := line(fmt.Sprintf("%s %d", d.name, size),
		number(float64(size))+d.unit+" "+strings.TrimSuffix(d.name, " that commit offsets"), fmt.Sprintf(d.arguments, size))
	if r = r.onlyOnce().onFresh(); size > d.kafka {
		r = r.onlyOurs()
	}
	return r
}

// curve is how a figure grows with the sizes of a dimension. Sizes that were not measured are left
// out.
type curve struct {
	label  string
	unit   string
	sizes  []int
	values []float64
}

// exponent returns how a figure grows from the smallest to the largest size: 1 is in proportion, 0
// not at all.
func (c curve) exponent() float64 {
	last := len(c.sizes) - 1
	if last < 1 || c.values[0] <= 0 || c.values[last] <= 0 {
		return 0
	}
	return math.Log(c.values[last]/c.values[0]) / math.Log(float64(c.sizes[last])/float64(c.sizes[0]))
}

// faster is the exponent from which on a figure counts as growing faster than its dimension.
// Figures vary from run to run.
const faster = 1.1

// growth measures all dimensions on Chronik, and the smaller sizes on Kafka.
func (p *program) growth(ctx context.Context) error {
	c := &comparison{dir: p.dir, set: maps.Clone(p.set), rounds: 1, limit: p.limit}
	for _, d := range dimensions {
		for _, size := range d.sizes {
			c.rows = append(c.rows, d.row(size))
		}
	}
	c.show = func(disk string) error {
		c.conditions(disk)
		var curves [][]curve
		for _, d := range dimensions {
			found := d.curves(c.all)
			curves = append(curves, found)
			writeGrowth(d, found)
		}
		c.failures()
		if p.plot == "" {
			return nil
		}
		return os.WriteFile(p.plot, plot(dimensions, curves), 0o644)
	}
	return c.run(ctx, p.server, strings.Fields(p.serverFlags))
}

// curves puts together the measurements at the sizes of a dimension.
func (d dimension) curves(all map[string]results) (out []curve) {
	for _, column := range []string{ours, theirs} {
		at := map[string]int{} // index in out, by label
		for _, size := range d.sizes {
			rounds := all[d.row(size).name][column]
			if len(rounds) == 0 {
				continue
			}
			for _, f := range rounds[0] {
				label := f.name
				if label == "" {
					label = map[string]string{"GB": "memory", "cores": "CPU"}[f.unit]
				}
				if column != ours {
					label += ", " + column
				}
				i, known := at[label]
				if !known {
					i = len(out)
					at[label] = i
					out = append(out, curve{label: label, unit: f.unit})
				}
				out[i].sizes, out[i].values = append(out[i].sizes, size), append(out[i].values, f.value)
			}
		}
	}
	return out
}

// writeGrowth writes a dimension's table, and names the figures that grow faster than the
// dimension.
func writeGrowth(d dimension, curves []curve) {
	fmt.Printf("| %s |", d.name)
	for _, size := range d.sizes {
		fmt.Printf(" %s%s |", number(float64(size)), d.unit)
	}
	fmt.Printf(" grows with |\n|%s\n", strings.Repeat("---|", len(d.sizes)+2))
	var fast []string
	for _, c := range curves {
		fmt.Printf("| %s |", c.label)
		next := 0
		for _, size := range d.sizes {
			text := ""
			if next < len(c.sizes) && c.sizes[next] == size {
				text = number(c.values[next]) + " " + c.unit
				next++
			}
			fmt.Printf(" %s |", text)
		}
		e, text := c.exponent(), ""
		switch {
		case len(c.sizes) < 2:
		case e >= faster:
			text = "**n^" + strconv.FormatFloat(e, 'f', 1, 64) + "**"
			fast = append(fast, c.label)
		default:
			text = "n^" + strconv.FormatFloat(max(e, 0), 'f', 1, 64)
		}
		fmt.Printf(" %s |\n", text)
	}
	if len(fast) > 0 {
		fmt.Printf("\nFaster than in proportion to %s: %s.\n", d.name, strings.Join(fast, "; "))
	}
	fmt.Println()
}
