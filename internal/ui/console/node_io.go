package console

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/node/history"
)

// ioClass is a class of the I/O scheduler. Name is its label in the metrics.
type ioClass struct {
	Name  string `json:"class"`
	Title string `json:"-"`
}

var ioClasses = []ioClass{
	{"commit", "Commits"}, {"cold_read", "Cold reads"}, {"catch_up", "Catch-up"}, {"flush", "Flushes"},
	{"compaction", "Compaction"}, {"object_store", "Object storage"}, {"scrub", "Scrubbing"}, {"housekeeping", "Housekeeping"},
}

// classesOf returns ioClasses, followed by any others that the nodes report.
func classesOf(nodes ...history.NodeIO) []ioClass {
	others := map[string]history.IO{}
	for _, n := range nodes {
		for _, point := range n.Points {
			maps.Copy(others, point)
		}
	}
	for _, class := range ioClasses {
		delete(others, class.Name)
	}

	all := slices.Clone(ioClasses)
	for _, name := range slices.Sorted(maps.Keys(others)) {
		all = append(all, ioClass{name, name})
	}
	return all
}

// ioMeasures are the figures that are shown for each class.
var ioMeasures = []struct {
	title string
	value func(history.IO) float32
	label func(float64) string
}{
	{"Bytes", func(io history.IO) float32 { return float32(io.Bytes) }, bytesPerSecond},
	{"Operations", func(io history.IO) float32 { return float32(io.Operations) }, amountPerSecond},
	{"Wait per operation", func(io history.IO) float32 { return inMilliseconds(io.MeanWait()) }, milliseconds},
}

// ioTable has a column for each class, and a row for each node and measure.
type ioTable struct {
	Classes []ioClass
	Rows    []ioRow
	// Replication has a row for each node that leads topics with remote replication.
	Replication []replicationRow
}

type replicationRow struct {
	Node                  int32
	Bucket, Direct, Share string
}

func newReplicationRow(n history.NodeIO) replicationRow {
	r := n.Replication
	share := "none: the bucket fails, or is missing"
	if !r.Failing {
		share = fmt.Sprintf("%.0f %%", 100*r.Bucket/(r.Bucket+r.Direct))
	} else if r.Bucket > 0 {
		share = "less than usual: the bucket fails"
	}
	return replicationRow{Node: n.Node, Bucket: bytesPerSecond(r.Bucket), Direct: bytesPerSecond(r.Direct), Share: share}
}

type ioRow struct {
	Node    int32
	First   bool // of the node's rows
	Measure string
	Cells   []ioCell
}

type ioCell struct {
	Class, Text string
	Idle        bool
}

// recentIO returns the last minute's I/O of those nodes that report any. It reveals the traffic of all topics, so the
// cluster must have described them all to the user.
func recentIO(r *request, nodes []*diagnose.Node) ioTable {
	q := history.Query{End: history.Latest(r.Clock.Now()), IOPoints: int(time.Minute / history.Step)}
	for _, n := range nodes {
		if n.Up {
			q.Nodes = append(q.Nodes, n.ID)
		}
	}
	answer, _ := r.console.node.History(r.ctx, q) // Nothing is summed, so a missing node falsifies no figure.

	table := ioTable{Classes: classesOf(answer.IO...)}
	for _, n := range answer.IO {
		if n.Replication != (history.Replication{}) {
			table.Replication = append(table.Replication, newReplicationRow(n))
		}

		for i, measure := range ioMeasures {
			row := ioRow{Node: n.Node, First: i == 0, Measure: measure.title}
			for _, class := range table.Classes {
				mean := n.Mean(class.Name)
				text := measure.label(float64(measure.value(mean)))
				row.Cells = append(row.Cells, ioCell{Class: class.Title, Text: text, Idle: mean == history.IO{}})
			}
			table.Rows = append(table.Rows, row)
		}
	}
	return table
}

type nodeIOPage struct {
	Node    int32         `json:"node"`
	Classes []classGraphs `json:"classes"`
}

type classGraphs struct {
	ioClass
	graphs
	Idle bool `json:"-"`
}

// nodeIO shows the last hour of a node's I/O, by class.
func nodeIO(r *request) (view, error) {
	id, err := change.ParseNode(r.FormValue("node"))
	if err != nil {
		return view{}, err
	}

	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	if o.Partial { // The figures would reveal the traffic of hidden topics.
		return view{}, topicError{"describe", "*", kerr.TopicAuthorizationFailed}
	}
	exists := slices.ContainsFunc(o.Report().Nodes, func(n *diagnose.Node) bool { return n.ID == id })
	if !exists {
		return view{}, notFound("the cluster has no node %d", id)
	}

	end := history.Latest(r.Clock.Now())
	answer, _ := r.console.node.History(r.ctx, history.Query{End: end, IOPoints: history.Points, Nodes: []int32{id}})

	p := nodeIOPage{Node: id, Classes: []classGraphs{}}
	for _, n := range answer.IO {
		for _, class := range classesOf(n) {
			p.Classes = append(p.Classes, drawClass(n, class, end))
		}
	}
	return view{Title: fmt.Sprintf("Disk I/O of node %d", id), Nav: "Nodes", Live: true, Data: p}, nil
}

func drawClass(n history.NodeIO, class ioClass, end time.Time) classGraphs {
	g := graphs{End: end, Step: history.Step.Seconds()}
	for _, measure := range ioMeasures {
		line := slices.Repeat([]float32{history.Unknown}, len(n.Points))
		for i, point := range n.Points {
			if point != nil {
				line[i] = measure.value(point[class.Name])
			}
		}
		g.All = append(g.All, draw(measure.title, line, measure.label))
	}
	return classGraphs{ioClass: class, graphs: g, Idle: n.Mean(class.Name) == history.IO{}}
}
