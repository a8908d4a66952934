package console

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/node/history"
)

// graphs are the graphs of a page, with what is missing from them.
type graphs struct {
	All     []graph   `json:"graphs"`
	End     time.Time `json:"end"` // of the last values
	Step    float64   `json:"step_seconds"`
	Remarks []string  `json:"remarks,omitempty"`
}

// graph is one line over the last hour. Its paths fit a box of history.Points by 100.
type graph struct {
	Title          string    `json:"title"`
	Values         []float32 `json:"values"` // -1: unknown
	Now, Peak, Top string    `json:"-"`
	Line, Area     string    `json:"-"`
	Second         *graph    `json:"-"` // an optional lower line on the same scale
}

// Times returns the labels of the horizontal axis.
func (g graphs) Times() []time.Time {
	return []time.Time{g.End.Add(-time.Hour), g.End.Add(-time.Hour / 2), g.End}
}

// graphsOf draws the traffic of topics, or a group's lag in them. The history does not check ACLs, so the
// cluster must have described all of them to the user during this request.
func graphsOf(r *request, group string, topics ...string) *graphs {
	return graphsFor(r, history.Query{Group: group, Topics: topics})
}

// graphsFor is graphsOf for any query. It sets the query's End.
func graphsFor(r *request, q history.Query) *graphs {
	g := &graphs{End: history.Latest(r.Clock.Now()), Step: history.Step.Seconds()}
	q.End = g.End
	a, lacking := r.console.node.History(r.ctx, q)

	if q.Group != "" {
		g.All = []graph{draw("Records behind", a.Lines[history.Lag][:], amount)}
	} else {
		g.All = []graph{
			draw("Records written", a.Lines[history.RecordsIn][:], amountPerSecond),
			draw("Bytes written", a.Lines[history.BytesIn][:], bytesPerSecond),
			draw("Bytes read", a.Lines[history.BytesOut][:], bytesPerSecond),
		}
	}
	if a.Latency != nil {
		g.All = append(g.All, latencyGraph(a.Latency[:]))
	}

	if len(lacking) > 0 {
		g.Remarks = append(g.Remarks,
			fmt.Sprintf("Values may be too low: %s (%s) did not answer, or did not run all the time.",
				times(len(lacking), "node", "nodes"), client.List(lacking)))
	}
	if a.Crowded {
		g.Remarks = append(g.Remarks, "Values may be missing: a node tracks only 1,000 topics, and the 1,000 largest lags.")
	}
	return g
}

func amountPerSecond(v float64) string { return amount(v) + "/s" }

func bytesPerSecond(v float64) string { return size(int64(math.Ceil(v))) + "/s" }

// amount writes a number, with a fraction only if it is small.
func amount(v float64) string {
	if v < 10 {
		return strconv.FormatFloat(math.Round(v*100)/100, 'f', -1, 64)
	}
	return count(int64(math.Round(v)))
}

// roundUp returns the first of 1, 2, 5, 10, 20 and so on that is at least v.
func roundUp(v float64) float64 {
	power := math.Pow(10, math.Floor(math.Log10(max(v, 1))))
	for _, factor := range []float64{1, 2, 5} {
		if v <= factor*power {
			return factor * power
		}
	}
	return 10 * power
}

// draw makes a graph, in which unknown values are gaps.
func draw(title string, values []float32, label func(float64) string) graph {
	return drawUpTo(topOf(values), title, values, label)
}

// topOf returns the upper end of a vertical axis that fits the values.
func topOf(values []float32) float64 { return roundUp(float64(slices.Max(values))) }

// drawUpTo is draw with a given vertical axis.
func drawUpTo(top float64, title string, values []float32, label func(float64) string) graph {
	peak := float64(slices.Max(values))
	g := graph{Title: title, Values: values, Now: "–", Peak: label(max(peak, 0)), Top: label(top)}
	if now := values[len(values)-1]; now != history.Unknown {
		g.Now = label(float64(now))
	}
	y := func(i int) float64 { return 100 - 100*float64(values[i])/top }
	for i := 0; i < len(values); i++ {
		if values[i] == history.Unknown {
			continue
		}
		from, run := i, fmt.Appendf(nil, "M%d %.1f", i, y(i))
		for ; i < len(values) && values[i] != history.Unknown; i++ {
			run = fmt.Appendf(run, " %d %.1f", i+1, y(i))
		}
		g.Line += string(run)
		g.Area += fmt.Sprintf("%sV100H%dZ", run, from)
	}
	return g
}

type trafficPage struct {
	Topic  client.Topic
	Tab    string
	Graphs *graphs
}

// traffic shows the last hour of a topic.
func traffic(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	if t.Internal {
		return view{}, notFound("the traffic of internal topics is not recorded")
	}
	g := graphsOf(r, "", t.Name)
	if wantsJSON(r.Request) {
		return view{Data: g}, nil
	}
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: trafficPage{t, "traffic", g}}, nil
}

// lagGraph draws a group's lag in the topics whose offsets the user may see, or returns nil. The
// assignments of members may name other topics too.
func lagGraph(r *request, g *client.GroupDetail) *graphs {
	var topics []string
	for _, p := range g.Partitions {
		if p.Committed >= 0 || p.End >= 0 {
			topics = append(topics, p.Topic)
		}
	}
	if len(topics) == 0 || g.Group == "" {
		return nil
	}
	slices.Sort(topics)
	drawn := graphsOf(r, g.Group, slices.Compact(topics)...)

	// The newest sample is some seconds old, and would be a second figure for the lag. So the line ends in the page's own.
	sampled := drawn.All[0]
	current := draw(sampled.Title, append(sampled.Values[1:], float32(g.TotalLag)), amount)
	current.Now = ""
	if slices.Max(current.Values) == float32(g.TotalLag) {
		current.Peak = count(g.TotalLag) // A float32 has only seven digits.
	}
	drawn.All[0] = current
	return drawn
}
