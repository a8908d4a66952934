package disaster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// promise is what a way of coming back keeps, as docs/backup.md lists it. In every way, groups skip no work.
type promise struct {
	// keeps is the time before which all acknowledged writes are kept.
	keeps time.Time
	// whole says that no transaction is torn, and that work in transactions is done exactly once.
	whole bool
	// users says that users and quotas are kept.
	users bool
}

// feature is a part of the application.
type feature interface {
	// setUp creates what the feature needs, in the first cluster only.
	setUp(c *cluster)
	// work uses the feature until ctx ends, and notes the acknowledged writes. The cluster may die meanwhile.
	work(ctx context.Context, c *cluster, l *ledger)
	// check lets the feature finish its work in the cluster that has come back, and checks the outcome.
	check(c *cluster, l *ledger, p promise)
}

// application runs all features together.
type application struct {
	features []feature
	ledgers  []*ledger // of the last run, by feature
	runs     int
	stop     func() // ends the last run
}

func newApplication(c *cluster) *application {
	a := &application{features: []feature{&streams{}, bank{}, queue{}, ordered{}, &schemas{}, tiered{}, compacted{}, access{}}}
	for _, f := range a.features {
		f.setUp(c)
	}
	return a
}

// start begins a run, and returns when all features are at work. They begin one after the other,
// because a JVM is slow to start on a busy machine.
func (a *application) start(c *cluster) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	a.runs++
	a.ledgers = nil
	a.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(a.stop)
	for _, f := range a.features {
		l := &ledger{run: fmt.Sprintf("run%d-", a.runs), acknowledged: map[string]time.Time{}}
		a.ledgers = append(a.ledgers, l)
		running.Go(func() { f.work(ctx, c, l) })
		l.await(c, f, time.Time{}, 1)
	}
	a.awaitWork(c)
}

// awaitWork waits until each feature has done some more work.
func (a *application) awaitWork(c *cluster) {
	c.t.Helper()
	began := time.Now()
	for i, l := range a.ledgers {
		l.await(c, a.features[i], began, 10)
	}
}

// check checks the last run, which has stopped.
func (a *application) check(c *cluster, p promise) {
	for i, f := range a.features {
		f.check(c, a.ledgers[i], p)
	}
}

// ledger has a feature's acknowledged writes in one run.
type ledger struct {
	run string // begins each id

	mu           sync.Mutex
	acknowledged map[string]time.Time // by id
}

func (l *ledger) note(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[id] = time.Now()
}

// before returns the ids of the writes that were acknowledged before a time.
func (l *ledger) before(t time.Time) (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, at := range l.acknowledged {
		if at.Before(t) {
			ids = append(ids, id)
		}
	}
	return ids
}

// await waits until a feature has made so many steps since a time.
func (l *ledger) await(c *cluster, f feature, since time.Time, steps int) {
	c.t.Helper()
	c.until(func() error {
		if n := len(l.before(time.Now())) - len(l.before(since)); n < steps {
			return fmt.Errorf("%T has made only %d steps", f, n)
		}
		return nil
	})
}

func (l *ledger) owns(id string) bool { return strings.HasPrefix(id, l.run) }

// repeat makes writes with pauses between them until ctx ends, and notes those that succeed.
func (l *ledger) repeat(ctx context.Context, every time.Duration, write func(n int, id string) error) {
	for n := 0; pause(ctx, every); n++ {
		if id := fmt.Sprint(l.run, n); write(n, id) == nil {
			l.note(id)
		}
	}
}

// checkKept checks that the promised writes are among the keys of a topic, whose records it returns.
func (l *ledger) checkKept(c *cluster, topic string, p promise) map[string][]string {
	c.t.Helper()
	records := c.read(topic)
	promised := l.before(p.keeps)
	for _, id := range promised {
		if records[id] == nil {
			c.t.Errorf("%s lacks the acknowledged %s", topic, id)
			break
		}
	}
	c.t.Logf("%s has %d keys, and %d were promised", topic, len(records), len(promised))
	return records
}

// pace is the pause between two writes of a feature.
const pace = 50 * time.Millisecond

func produce(ctx context.Context, cl *kgo.Client, topic, key string, value any) error {
	return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte(key), Value: fmt.Append(nil, value)}).FirstErr()
}
