package gateway

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// ledger has what the clients of a test were told.
type ledger struct {
	mu       sync.Mutex
	stored   map[string]string // the places of the values with status 200
	refused  map[string]bool   // the values of which a status says that they were not written
	accepted map[string]time.Time
	taken    map[string]bool
	read     []job
}

func (l *ledger) locked(f func() bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return f()
}

func (l *ledger) write(s site, name string) {
	values := []string{name + "a", name + "b"}
	a := s.ask("POST /topics/t/records?input=json", fmt.Sprintf(`{"key":%q,"value":%[1]q}{"key":%q,"value":%[2]q}`, values[0], values[1]))
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, v := range values {
		switch a.status {
		case 200:
			l.stored[v] = fmt.Sprint(a.Offsets[i].Partition, a.Offsets[i].Offset)
		case 503:
			l.refused[v] = true
		case 0, 504:
		default:
			s.t.Error(a.text)
		}
	}
}

func (l *ledger) work(s site) {
	asked := time.Now()
	a := s.ask("POST /groups/g/take?topic=t&max=20&wait=1s", "")
	done := s.ask("POST /groups/g/accept", receipts(a.Jobs...))
	for try := 0; done.status == 0 && try < 3; try++ {
		done = s.ask("POST /groups/g/accept", receipts(a.Jobs...))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range a.values() {
		if at, ok := l.accepted[v]; ok && (at.Before(asked) || done.status == 200) {
			s.t.Errorf("the accepted job %s has come again", v)
		}
		l.taken[v] = true
		if done.status == 200 {
			l.accepted[v] = time.Now()
		}
	}
}

// repeat calls step again and again, until stop is called or the test ends.
func repeat(t *testing.T, step func(i int)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; clock.Sleep(ctx, clock.System{}, 10*time.Millisecond) == nil; i++ {
			step(i)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func TestStatusesAreTrueWhileNodesAreKilled(t *testing.T) {
	long.Test(t)
	s, c := processes(t)
	s.create("t", 6)
	s.queue("g", "share.record.lock.duration.ms=15000", "share.delivery.count.limit=10")
	l := &ledger{stored: map[string]string{}, refused: map[string]bool{}, accepted: map[string]time.Time{}, taken: map[string]bool{}}
	var writers []func()
	for w := range 3 {
		writers = append(writers, repeat(t, func(i int) { l.write(s, fmt.Sprint(w, "-", i)) }))
		repeat(t, func(int) { l.work(s) })
	}
	cursor := ""
	repeat(t, func(int) {
		a := s.ask("GET /topics/t/records?from=start&wait=1s&cursor="+cursor, "")
		if a.status != 200 && a.status != 503 && a.status != 0 {
			t.Error(a.text)
		}
		cursor = cmp.Or(a.Cursor, cursor)
		l.locked(func() bool { l.read = append(l.read, a.Records...); return true })
	})
	progress := func() {
		goal := 0
		poll.Until(s.t, bound, "more jobs are done", func() bool {
			return l.locked(func() bool { goal = cmp.Or(goal, len(l.accepted)+100); return len(l.accepted) >= goal })
		})
	}
	for round := range 6 {
		n := c.Nodes[round%3]
		progress()
		if round == 4 {
			s.must(n.Terminate(t.Context()))
		}
		n.Kill()
		progress()
		s.must(n.StartAndAwait(t.Context()))
	}
	for _, stop := range writers {
		stop()
	}
	log := s.all("t")
	poll.Until(s.t, bound, "all is read and taken", func() bool {
		return l.locked(func() bool { return len(l.read) >= len(log) && len(l.taken) >= len(log) })
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	places, next := map[string]string{}, map[int32]int64{}
	for _, r := range l.read {
		if r.Offset != next[r.Partition] || places[*r.Value] != "" || l.refused[*r.Value] {
			t.Fatalf("%s at %d/%d is out of order, doubled, or was refused", *r.Value, r.Partition, r.Offset)
		}
		places[*r.Value] = fmt.Sprint(r.Partition, r.Offset)
		next[r.Partition]++
	}
	for value, at := range l.stored {
		if places[value] != at {
			t.Errorf("%s was acknowledged at %s, and is at %q", value, at, places[value])
		}
	}
	t.Logf("%d records, %d acknowledged, %d refused, %d accepted", len(log), len(l.stored), len(l.refused), len(l.accepted))
}

func TestAStreamOutlastsALostMajority(t *testing.T) {
	long.Test(t)
	s, c := processes(t)
	s = s.at(0)
	s.create("t", 3)
	cursor := s.gets("GET /topics/t/records").Cursor
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	poll.Until(s.t, bound, "reads fail", func() bool { return s.ask("GET /topics/t/records?cursor="+cursor, "").status == 503 })
	if name, a := s.follow("/topics/t/records?cursor=" + cursor)(); name != "unavailable" {
		t.Fatal(name, a.text)
	}
	s.want("POST /topics/t/records", "refused", 503, "nothing was written")
	s.must(c.Nodes[1].Start())
	// The cursor's epochs have ended without a record.
	poll.Until(s.t, bound, "reads succeed", func() bool { return s.ask("GET /topics/t/records", "").status == 200 })
	s.want("POST /topics/t/records", "later", 200)
	s.gets("GET /topics/t/records?cursor="+cursor, "later")
}
