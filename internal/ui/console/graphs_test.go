package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
)

// graphed has the nodes take a sample before and after work, until a page's graph shows a text.
// The nodes' own samples may come in between, so it may take several rounds.
func (s *site) graphed(path, text string, work func()) {
	s.t.Helper()
	for end := time.Now().Add(bound); ; {
		at := history.Latest(time.Now())
		for _, n := range s.all {
			node.RecordHistory(n, at.Add(-history.Step))
		}
		work()
		for _, n := range s.all {
			node.RecordHistory(n, at)
		}
		if _, body := s.ask("GET", path, nil); strings.Contains(body, text) {
			return
		} else if time.Now().After(end) {
			s.t.Fatalf("%s lacks %s:\n%s", path, text, body)
		}
	}
}

func TestGraphsAddUpTheNodes(t *testing.T) {
	s := serveOf(t, 3)
	s.placed("t", []int32{1}, []int32{2}, []int32{3})
	s.placed("other", []int32{2})
	write := func() {
		var records []*kgo.Record
		for i := range int32(3 * history.Step.Seconds()) {
			records = append(records, &kgo.Record{Topic: "t", Partition: i % 3}, &kgo.Record{Topic: "other"})
		}
		s.write(records...)
	}
	s.graphed("/topic/traffic?name=t", "Records written <b>3/s", write)
	s.graphed("/", "Records written <b>6/s", write)
	s.graphed("/", `class="line second" d="M`, write) // The latency has values.
}

func TestGraphsTellNothingOfHiddenTopics(t *testing.T) {
	s := serve(t, enforced)
	for _, name := range []string{"hers", "covert"} {
		s.topic(name, 1)
		s.write(&kgo.Record{Topic: name})
		s.commit("g", name, 0)
	}
	s.graphed("/group?name=g", "peak 2<", func() {})
	s.permit(auth.Allow, auth.Describe, auth.Topic, "hers", "*")
	s.permit(auth.Allow, auth.Describe, auth.Group, "g", "*")
	s.permit(auth.Allow, auth.Describe, auth.Cluster, "kafka-cluster", "*")
	s.logIn("ann")
	s.graphed("/group?name=g", "peak 1<", func() {})
	s.shows("/topic/traffic?name=hers", "<svg")
	if status, _ := s.ask("GET", "/topic/traffic?name=covert", nil); status != http.StatusForbidden {
		t.Errorf("the traffic of a hidden topic: %d", status)
	}
	if strings.Contains(s.shows("/", "1 node up"), "<svg") {
		t.Error("the overview has the traffic of all topics")
	}
}

func TestUnknownValuesAreGaps(t *testing.T) {
	g := draw("", []float32{10, 40, history.Unknown, 0}, amount)
	if g.Line != "M0 80.0 1 80.0 2 20.0M3 100.0 4 100.0" || g.Top != "50" || g.Peak != "40" || g.Now != "0" {
		t.Errorf("%+v", g)
	}
}

func TestLatencyHasTwoLinesOnOneScale(t *testing.T) {
	g := latencyGraph([]history.Histogram{nil, {{Low: 0, High: 0.5, Count: 50}, {Low: 1, High: 2, Count: 50}}})
	if g.Now != "1.98 s" || g.Second.Now != "500 ms" || g.Second.Line != "M1 75.0 2 75.0" {
		t.Errorf("%+v with %+v", g, g.Second)
	}
}
