package history

import (
	"context"
	"math"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// meteredNode has the metrics and the history of a node.
type meteredNode struct {
	Recorder
	registry *Registry
	requests *prometheus.HistogramVec
	io       []*prometheus.CounterVec
}

func newMeteredNode(t *testing.T) *meteredNode {
	n := &meteredNode{registry: NewRegistry()}
	n.requests = prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: requestSeconds, Buckets: []float64{1, 2, 4}}, []string{"api"})
	costly := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "costly"}, func() float64 {
		t.Error("a sample has run an unrelated collector")
		return 0
	})
	n.registry.MustRegister(n.requests, costly)

	for _, name := range []string{"chronik_io_bytes_total", "chronik_io_operations_total", "chronik_io_wait_seconds_total"} {
		counter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name}, []string{"class"})
		n.registry.MustRegister(counter)
		n.io = append(n.io, counter)
	}
	return n
}

func (n *meteredNode) sample(at int) {
	var s Sample
	n.registry.Fill(&s)
	n.Record(step(at), s)
}

// gatherFrom numbers the nodes from 0.
func gatherFrom(t *testing.T, q Query, a, b *meteredNode) Answer {
	all, _ := Gather(t.Context(), q, []int32{0, 1}, func(_ context.Context, id int32, body []byte) ([]byte, error) {
		return []*meteredNode{a, b}[id].HandleCall(body)
	})
	return all
}

func TestLatencyWeighsNodesByTheirRecentRequests(t *testing.T) {
	busy := newMeteredNode(t)
	slow := newMeteredNode(t)
	busy.requests.WithLabelValues("Produce").Observe(3)
	busy.sample(0)
	slow.sample(0)

	for range 8 {
		busy.requests.WithLabelValues("Produce").Observe(0.5)
		busy.requests.WithLabelValues("Fetch").Observe(3)
	}
	slow.requests.WithLabelValues("Produce").Observe(0.5)
	slow.requests.WithLabelValues("Produce").Observe(60)
	busy.sample(1)
	slow.sample(1)
	busy.sample(2)

	got := gatherFrom(t, Query{Latency: true, End: step(2)}, busy, slow)
	want := []Histogram{nil, {{0, 1, 9}, {4, 4, 1}}, nil}
	if last := got.Latency[Points-3:]; !slices.EqualFunc(last, want, slices.Equal) {
		t.Errorf("the last histograms are %v, want %v", last, want)
	}
}

func TestQuantile(t *testing.T) {
	h := Histogram{{0, 1, 50}, {2, 4, 40}, {4, 4, 10}}
	for q, want := range map[float64]float64{0.25: 0.5, 0.5: 1, 0.7: 3, 0.99: 4} {
		if got := h.Quantile(q); math.Abs(got-want) > 1e-9 {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}

	if got := Histogram(nil).Quantile(0.5); got != Unknown {
		t.Errorf("the median of nothing is %v", got)
	}
}

func TestIOComesFromTheCountersOfEachNodeThatHasThem(t *testing.T) {
	without := newMeteredNode(t)
	with := newMeteredNode(t)
	for at := range 3 {
		for i, rate := range []float64{4096, 4, 1} {
			with.io[i].WithLabelValues("flush").Add(rate * Step.Seconds())
		}
		with.sample(at)
		without.sample(at)
	}

	got := gatherFrom(t, Query{IOPoints: 3, End: step(2)}, without, with).IO
	if len(got) != 1 || got[0].Node != 1 || got[0].Points[0] != nil {
		t.Fatalf("got %v, want only node 1, without rates for its first sample", got)
	}
	if mean := got[0].Mean("flush"); mean != (IO{4096, 4, 1}) || mean.MeanWait() != 0.25 {
		t.Errorf("the mean is %+v", mean)
	}

	if old := with.Answer(Query{IOPoints: 3, End: step(2 + Points)}).IO; old != nil {
		t.Errorf("an hour later, the answer still has %v", old)
	}
}
