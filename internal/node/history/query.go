package history

import (
	"context"
	"encoding/json"
	"sync"
	"time"
)

const (
	// AllTopics stands for the sum of all topics' traffic in a query.
	AllTopics = ""

	// settle is how long nodes may take for a sample, including the difference of their clocks.
	settle = 5 * time.Second
	// queryTimeout is how long a query waits for a node.
	queryTimeout = 2 * time.Second
)

// Query asks for the sum of some topics' traffic, or for a group's lag in them.
type Query struct {
	Topics []string
	Group  string
	End    time.Time // of the last point; see Latest

	// Latency also asks for the produce latency of all topics, and IOPoints for that many points of each node's I/O.
	Latency  bool `json:",omitempty"`
	IOPoints int  `json:",omitempty"`
	// CurrentLags also asks for each node's largest lags.
	CurrentLags bool `json:",omitempty"`
	// Nodes are the nodes to ask. Nil stands for all.
	Nodes []int32 `json:"-"`
}

// Latest returns the time of the last point that all nodes should have.
func Latest(now time.Time) time.Time { return now.Add(-settle).Truncate(Step) }

// Answer is the result of a Query. It has one time series for each Measure, with the oldest point first.
type Answer struct {
	Lines [measures][Points]float32
	// Samples counts the points at which the node ran.
	Samples int
	// Crowded says that values may be missing, because a node has too many topics or groups.
	Crowded bool

	// Latency is set if the query has asked for it.
	Latency *[Points]Histogram `json:",omitempty"`
	// IO has an element for each node that has recorded I/O.
	IO []NodeIO `json:",omitempty"`
	// CurrentLags come from the newest samples, whatever the query's End. They name groups and topics that the user may not see.
	CurrentLags []ReaderLag `json:",omitempty"`
}

func newAnswer() (a Answer) {
	for m := range a.Lines {
		a.Lines[m] = unknown()
	}
	return a
}

// Answer returns this node's part of the answer to a query.
func (r *Recorder) Answer(q Query) Answer {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, asked := newAnswer(), []Measure{RecordsIn, BytesIn, BytesOut}
	if q.Group != "" {
		asked = []Measure{Lag}
	}
	for _, m := range asked {
		var found []*series
		for _, topic := range q.Topics {
			if of := r.series[key{Reader{q.Group, topic}, m}]; of != nil {
				found = append(found, of)
			}
		}
		a.Samples = 0
		for p := range Points {
			slot := slotOf(q.End) - int64(Points-1-p)
			c, point, known := r.columns[position(slot)], &a.Lines[m][p], 0
			if c.slot != slot || m != Lag && !c.rates {
				continue
			}
			for _, of := range found {
				if v := of.values[position(slot)]; v != Unknown {
					*point, known = sum(*point, v), known+1
				}
			}
			a.Samples++
			if known < len(q.Topics) && (m == Lag && c.moreLags || m != Lag && c.moreTopics) {
				a.Crowded = true
			} else if m != Lag {
				*point = max(*point, 0) // a topic without counters has had no traffic yet
			}
		}
	}

	if q.Latency {
		a.Latency = r.latency(q)
	}
	if q.CurrentLags {
		a.CurrentLags = r.currentLags()
	}
	a.IO = r.io(q)
	return a
}

// HandleCall answers a call of rpc.MethodHistory.
func (r *Recorder) HandleCall(body []byte) ([]byte, error) {
	var q Query
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	return json.Marshal(r.Answer(q))
}

// Gather queries the nodes through call (rpc.MethodHistory) and sums the responses. lacking lists the nodes
// that did not respond, or whose history is shorter than that of the others.
func Gather(ctx context.Context, q Query, nodes []int32, call func(context.Context, int32, []byte) ([]byte, error)) (all Answer, lacking []int32) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	question, _ := json.Marshal(q) // encoding strings and a current time can't fail
	answers := make([]*Answer, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() {
			var a Answer
			if body, err := call(ctx, node, question); err == nil && json.Unmarshal(body, &a) == nil {
				answers[i] = &a
			}
		})
	}
	calls.Wait()
	all = newAnswer()
	if q.Latency {
		all.Latency = new([Points]Histogram)
	}
	for i, a := range answers {
		if a == nil {
			continue
		}

		if q.Latency && a.Latency != nil {
			all.addLatency(a)
		}
		for _, io := range a.IO {
			io.Node = nodes[i]
			all.IO = append(all.IO, io)
		}
		all.CurrentLags = append(all.CurrentLags, a.CurrentLags...)

		all.Samples, all.Crowded = max(all.Samples, a.Samples), all.Crowded || a.Crowded
		for m := range a.Lines {
			for p, v := range a.Lines[m] {
				all.Lines[m][p] = sum(all.Lines[m][p], v)
			}
		}
	}
	for i, a := range answers {
		if a == nil || a.Samples < all.Samples-1 { // nodes that start together may differ by one sample
			lacking = append(lacking, nodes[i])
		}
	}
	return all, lacking
}
