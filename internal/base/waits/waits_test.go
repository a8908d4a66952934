package waits

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

func newTestMonitor() (*Monitor, *clock.Sim) {
	clk := clock.NewSim(time.Unix(1_800_000_000, 0))
	return NewMonitor(clk), clk
}

func hold(m *Monitor, id string, limit Limit, n int64) *Holder {
	h := m.Open("10.0.0.1")
	h.Identify("alice", id)
	h.Add(limit, n)
	return h
}

func TestShortWaitIsNotReported(t *testing.T) {
	m, clk := newTestMonitor()
	q := m.Queue(RequestMemory)

	w := q.Begin()
	clk.Advance(Long - time.Millisecond)
	w.End()
	clk.Advance(time.Minute)

	if got := q.Status(); got != (Status{}) {
		t.Errorf("the status is %+v", got)
	}
}

func TestLongWaitIsReportedWhileItLastsAndForAWhileAfter(t *testing.T) {
	m, clk := newTestMonitor()
	q := m.Queue(RequestMemory)
	holder := hold(m, "bulk", RequestMemory, 100)
	bulk := Share{Client: Client{User: "alice", ID: "bulk", Address: "10.0.0.1"}, Percent: 100, Holders: 1}

	w := q.Begin()
	clk.Advance(2 * Remembered)
	once := Counts{Waits: 1}
	want := Status{Totals: once, Waiting: 1, Recent: Episode{Counts: once, Longest: 2 * Remembered, Largest: bulk}}
	if got := q.Status(); got != want {
		t.Errorf("during the wait: got %+v, want %+v", got, want)
	}

	w.End()
	holder.Close()
	clk.Advance(Remembered)
	want.Waiting = 0
	if got := q.Status(); got != want {
		t.Errorf("after the wait: got %+v, want %+v", got, want)
	}

	clk.Advance(time.Second)
	if got := q.Status(); got != (Status{Totals: once}) {
		t.Errorf("after the episode: got %+v", got)
	}

	q.Reject()
	if got := q.Status().Recent; got != (Episode{Counts: Counts{Rejections: 1}}) {
		t.Errorf("the next episode has inherited something: %+v", got)
	}
}

func TestLargestHolderIsAClientWithAllItsConnections(t *testing.T) {
	m, _ := newTestMonitor()
	hold(m, "one connection", FetchMemory, 40)
	hold(m, "two connections", FetchMemory, 30)
	hold(m, "two connections", FetchMemory, 30)
	hold(m, "another limit", RequestMemory, 1000)
	hold(m, "has released", FetchMemory, 1000).Add(FetchMemory, -1000)
	hold(m, "has left", FetchMemory, 1000).Close()

	m.Queue(FetchMemory).Reject()

	got := m.Queue(FetchMemory).Status().Recent.Largest
	if got.Client.ID != "two connections" || got.Percent != 60 || got.Holders != 2 {
		t.Errorf("the largest holder is %+v", got)
	}
}

func TestRequestThatDoesNotWaitAllocatesNothing(t *testing.T) {
	m, _ := newTestMonitor()
	id := strings.Repeat("x", 2*maxIDBytes)
	h := hold(m, id, RequestMemory, 0)

	allocations := testing.AllocsPerRun(100, func() {
		h.Identify("alice", id)
		h.Add(RequestMemory, 1)
		h.Add(RequestMemory, -1)
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestEveryLimitIsDescribed(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/internals/shared-limits.md")
	if err != nil {
		t.Fatal(err)
	}

	labels := map[string]bool{}
	for limit := range Count {
		d := limit.Describe()
		if d.Label == "" || d.What == "" || d.Advice == "" || labels[d.Label] {
			t.Errorf("limit %d: %+v", limit, d)
		}
		if !strings.Contains(string(manual), "`"+d.Label+"`") {
			t.Errorf("docs/internals/shared-limits.md lacks the label %s", d.Label)
		}
		labels[d.Label] = true
	}
}
