package admission

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// bench has flows that are named by their topic's letter and a number.
type bench struct {
	Queue[string]
	now   time.Time
	flows map[string]*Flow[string]
	sizes map[string]int64
}

func newBench() *bench {
	return &bench{now: time.Unix(1000, 0), flows: map[string]*Flow[string]{}, sizes: map[string]int64{}}
}

func (b *bench) offer(name string, size int64) (admitted bool) {
	if b.flows[name] == nil {
		b.flows[name] = &Flow[string]{Owner: name, Topic: name[:1]}
	}
	b.sizes[name] = size
	if admitted = b.Admit(b.flows[name], size); admitted {
		b.Proposed(b.flows[name], size, b.now)
	}
	return admitted
}

func (b *bench) expectTurns(t *testing.T, want string) {
	t.Helper()
	var turns []string
	b.Serve(func(name string) {
		if b.offer(name, b.sizes[name]) {
			turns = append(turns, name)
		}
	})
	if got := strings.Join(turns, " "); got != want {
		t.Fatalf("the turns are %q, want %q", got, want)
	}
}

// saturated has a1 in flight, while a2 and a3 wait.
func saturated(t *testing.T) *bench {
	b := newBench()
	for _, name := range []string{"a1", "a2", "a3"} {
		b.offer(name, mostWindow)
	}
	b.expectTurns(t, "a1")
	return b
}

func TestAQuietTopicDoesNotWait(t *testing.T) {
	if !saturated(t).offer("q1", 1000) {
		t.Error("it waits")
	}
}

func TestTopicsAndTheirPartitionsTakeTurns(t *testing.T) {
	b := saturated(t)
	b.offer("a1", mostWindow)
	b.offer("b1", mostWindow)
	last := "a1"
	for _, next := range []string{"a2", "b1", "a3", "a1"} {
		b.Applied(b.flows[last], 0, b.now)
		b.expectTurns(t, next)
		last = next
	}
}

func TestSmallEntriesGoFirstButStarveNoLargeOne(t *testing.T) {
	b := newBench()
	b.offer("a1", mostWindow)
	for i := range 200 {
		b.offer(fmt.Sprint("s", i), 100)
	}
	for _, f := range b.flows {
		b.Applied(f, 0, b.now)
	}
	var turns []string
	b.Serve(func(name string) { turns = append(turns, name) })
	if at := slices.Index(turns, "a1"); at <= 0 || at == len(turns)-1 {
		t.Errorf("the large entry has turn %d of %d", at, len(turns))
	}
}

func TestAPartitionThatCommitsNothingBlocksNoOther(t *testing.T) {
	b := saturated(t)
	b.now = b.now.Add(stuckAfter)
	b.Tick(b.now, 0)
	b.expectTurns(t, "a2")
	b.Abandon(b.flows["a2"])
	b.expectTurns(t, "a3")
	b.Applied(b.flows["a1"], 0, b.now)
	b.Applied(b.flows["a3"], 0, b.now)
	b.Tick(b.now, 0)
	if b.inFlight != 0 || b.bulk != 0 || len(b.topics)+len(b.active)+b.waiting.Len() != 0 {
		t.Errorf("an idle queue keeps %+v", b.Queue)
	}
}

func TestResize(t *testing.T) {
	const size = 4 << 20
	const target = 50 * ms
	for _, c := range []struct {
		name  string
		size  int64
		least time.Duration
		full  bool
		want  int64
	}{
		{"an unused window stays", size, ms, false, size},
		{"a full one doubles at most", size, ms, true, 2*size + increment},
		{"at the target it creeps up", size, target, true, size + increment},
		{"a standing queue shrinks it", size, 2 * target, false, size*3/4 + increment},
		{"it has a minimum", leastWindow, time.Hour, true, leastWindow},
		{"and a maximum", mostWindow, ms, true, mostWindow},
	} {
		if got := resize(c.size, c.least, target, c.full); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

// turnTime returns the least time of 100 turns while so many topics wait.
func turnTime(topics int) time.Duration {
	var q Queue[int]
	flows := make([]Flow[int], topics)
	for i := range flows {
		flows[i] = Flow[int]{Owner: i, Topic: fmt.Sprint(i)}
		q.Admit(&flows[i], mostWindow)
	}
	least := time.Hour
	for range 20 {
		began := time.Now()
		for range 100 {
			q.Admit(q.next(), mostWindow)
		}
		least = min(least, time.Since(began))
	}
	return least
}

func TestATurnStaysCheapWithManyTopics(t *testing.T) {
	few, many := turnTime(30), turnTime(10_000)
	t.Logf("a turn takes %v with 30 topics, and %v with 10,000", few/100, many/100)
	if many > 30*max(few, 10*time.Microsecond) {
		t.Error("its cost grows with the number of topics")
	}
}

func TestTheOrderFollowsChangesWhileTopicsWait(t *testing.T) {
	b := saturated(t)
	b.offer("b1", 200<<10)
	b.offer("c1", 210<<10)
	b.offer("b1", mostWindow)
	b.Applied(b.flows["a1"], 0, b.now)
	b.expectTurns(t, "c1 a2")
}

func TestStuckAge(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ backlog, latency, want time.Duration }{
		"an ordinary load": {0, 60 * ms, 300 * ms},
		"a saturated disk": {500 * ms, 560 * ms, 1800 * ms},
		"a saturated link": {0, 550 * ms, 1100 * ms},
		"after an outage":  {0, time.Minute, 2000 * ms},
	} {
		if got := stuckAge(c.backlog, c.latency); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
