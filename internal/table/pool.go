package table

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

const (
	// concurrentTurns is how many tables are written at a time. Together with turnBytes, it bounds the memory.
	concurrentTurns = 4
	// listEvery is how soon a new topic is noticed, unless commits are more frequent.
	listEvery = 10 * time.Second
	// maxFailurePause is the longest pause before a failing table is tried again.
	maxFailurePause = time.Minute
)

// PoolConfig says what a Pool does.
type PoolConfig struct {
	// Writer is the template for all writers. The pool sets the names of the topic and the table and the observer, and
	// clones the catalog.
	Writer Config
	Topics Selection
	// Observe returns the observer of one table.
	Observe func(iceberg.Name) Observer
	// Note reports what concerns no single table.
	Note func(text string)
}

// Pool writes each of many topics to a table of its own. Records wait in their topics and not in memory: when a commit
// is due, the table's writer queues for a turn, in which it reads and commits one batch. So the number of topics changes
// neither the memory nor the size of the files.
type Pool struct {
	cfg PoolConfig
	// turns has an element for each running turn. Tables whose last turn has failed also need the only place in
	// retries, so their timeouts can't hold up the others.
	turns, retries chan struct{}
	writers        sync.WaitGroup
	leftOut        []string // the internal topics that were reported

	mu       sync.Mutex
	selected []string
	listed   bool              // the last listing of topics has succeeded
	reports  map[string]Report // by topic, for each writer
}

// Report is the state of one of a Pool's tables.
type Report struct {
	Topic string `json:"topic"`
	Table string `json:"table"`
	Progress
	// CaughtUp is a time up to which the table has all committed records, or zero.
	CaughtUp time.Time `json:"caught_up,omitzero"`
	// Problem is the error of the last turn.
	Problem string `json:"problem,omitempty"`
}

// NewPool returns a pool that is not running yet.
func NewPool(cfg PoolConfig) *Pool {
	return &Pool{cfg: cfg, turns: make(chan struct{}, concurrentTurns), retries: make(chan struct{}, 1), reports: map[string]Report{}}
}

// Reports returns the tables in the order of their topics, and whether the cluster's topics could be listed. It may be
// called at any time.
func (p *Pool) Reports() (reports []Report, listed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	reports = []Report{}
	for _, topic := range slices.Sorted(maps.Keys(p.reports)) {
		reports = append(reports, p.reports[topic])
	}
	return reports, p.listed
}

// Run writes the tables until reading ends, and waits for the running turns. The contexts are those of Write. With
// UntilEnd it writes the topics that exist now, and returns an error unless all their tables are complete.
func (p *Pool) Run(reading, committing context.Context) error {
	untilEnd := p.cfg.Writer.UntilEnd
	problem := ""
	for {
		err := p.discover(reading, committing)
		if err != nil && reading.Err() == nil && err.Error() != problem {
			p.cfg.Note(fmt.Sprintf("looking for topics: %v", err))
		}
		problem = errorText(err)

		if untilEnd && !isOutage(err) {
			p.writers.Wait()
			return errors.Join(err, p.outcome())
		}
		if clock.Sleep(reading, clock.System{}, min(listEvery, p.cfg.Writer.Every)) != nil {
			break
		}
	}

	p.writers.Wait()
	if untilEnd {
		return ErrStopped
	}
	return nil
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// outcome returns an error if a table has not reached the end of its topic.
func (p *Pool) outcome() error {
	reports, _ := p.Reports()
	var incomplete []string
	for _, r := range reports {
		if r.CaughtUp.IsZero() {
			incomplete = append(incomplete, r.Topic)
		}
	}

	if len(incomplete) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d topics were not written to their end: %s", len(incomplete), len(reports), strings.Join(incomplete, ", "))
}

var errNoMatch = errors.New("no topic matches the patterns: chronik topic list shows the topics that the user may see")

// discover starts a writer for each selected topic that has none.
func (p *Pool) discover(reading, committing context.Context) error {
	selected, err := p.list(reading)

	p.mu.Lock()
	defer p.mu.Unlock()

	p.listed = err == nil
	if err != nil {
		return err
	}
	p.selected = selected
	if len(selected) == 0 {
		return errNoMatch
	}

	for _, topic := range selected {
		if _, running := p.reports[topic]; running {
			continue
		}

		w := p.newWriter(topic)
		report := Report{Topic: topic, Table: w.Table.String()}
		p.reports[topic] = report
		p.writers.Go(func() { p.follow(reading, committing, w, report) })
	}
	return nil
}

// list returns the selected topics.
func (p *Pool) list(ctx context.Context) (selected []string, err error) {
	topics, err := p.cfg.Writer.Topic.Cluster.Admin.ListTopics(ctx)
	if err != nil {
		return nil, ClusterError("", err)
	}

	var leftOut []string
	for _, topic := range topics.Names() {
		switch {
		case !p.cfg.Topics.matches(topic):
		case !p.cfg.Topics.isInternal(topic):
			selected = append(selected, topic)
		case !strings.HasPrefix(topic, "_"):
			leftOut = append(leftOut, topic)
		}
	}

	for _, topic := range leftOut {
		if !slices.Contains(p.leftOut, topic) {
			p.cfg.Note(fmt.Sprintf("leaving out %s as an internal topic: to write it, add its exact name to the patterns", topic))
		}
	}
	p.leftOut = leftOut
	return selected, nil
}

func (p *Pool) newWriter(topic string) *writer {
	cfg := p.cfg.Writer
	cfg.Catalog = cfg.Catalog.Clone()
	cfg.Topic.Name = topic
	cfg.Table.Table = tableFor(topic)
	cfg.Observer = p.cfg.Observe(cfg.Table)

	claim := func(owner string) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		return checkClaim(topic, owner, p.selected)
	}
	return newTurnWriter(cfg, claim)
}

// follow gives a writer its turns, until its topic is deleted or reading ends.
func (p *Pool) follow(reading, committing context.Context, w *writer, report Report) {
	since := time.Now() // of the start, or of the last change between failing and working
	for {
		wasFailing := report.Problem != ""
		release, granted := p.awaitTurn(reading, wasFailing)
		if !granted {
			return
		}
		began := time.Now()
		caughtUp, err := w.turn(reading, committing)
		release()

		needsOperator := err != nil && !isOutage(err)
		if needsOperator && !w.UntilEnd && w.Topic.IsMissing(reading) {
			w.Observer.Note(fmt.Sprintf("the topic %s was deleted, and its table stays as it is", w.Topic.Name))
			p.forget(w.Topic.Name)
			return
		}

		report.Progress = w.progress
		if caughtUp {
			report.CaughtUp = began
		}
		if err != nil || reading.Err() == nil { // An interrupted turn says nothing about an earlier problem.
			report.setProblem(err, w.Observer)
		}
		p.publish(report)
		if w.UntilEnd && (caughtUp || needsOperator) {
			return
		}

		failing := err != nil
		if failing != wasFailing {
			since = time.Now()
		}
		state := turnResult{failed: failing, caughtUp: caughtUp, empty: report.TableRows == 0, lasted: time.Since(since)}
		_ = clock.Sleep(reading, clock.System{}, time.Until(began.Add(state.interval(p.cfg.Writer.Every))))
	}
}

// awaitTurn waits in the order of arrival. Unless ctx ends first, the caller must call release after the turn.
func (p *Pool) awaitTurn(ctx context.Context, isRetry bool) (release func(), granted bool) {
	needed := []chan struct{}{p.turns}
	if isRetry {
		needed = []chan struct{}{p.retries, p.turns}
	}

	var held []chan struct{}
	release = func() {
		for _, places := range held {
			<-places
		}
	}
	for _, places := range needed {
		select {
		case places <- struct{}{}:
			held = append(held, places)
		case <-ctx.Done():
		}
	}

	if ctx.Err() != nil {
		release()
		return nil, false
	}
	return release, true
}

// setProblem records the error of a turn, which may be nil, and tells the user of a change.
func (r *Report) setProblem(err error, observer Observer) {
	switch {
	case errorText(err) == r.Problem:
	case err == nil:
		observer.Note("the table is being written again")
	default:
		observer.Note("error: " + err.Error())
	}
	r.Problem = errorText(err)
}

func (p *Pool) publish(r Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reports[r.Topic] = r
}

func (p *Pool) forget(topic string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reports, topic)
}

// turnResult is what decides when a table gets its next turn.
type turnResult struct {
	failed, caughtUp bool
	empty            bool          // the table has no rows
	lasted           time.Duration // for how long the table has been failing, or working
}

// interval returns the time from the beginning of a turn to the next. every is the usual time between commits.
func (r turnResult) interval(every time.Duration) time.Duration {
	growing := max(r.lasted/2, firstCommitAfter)
	switch {
	case r.failed:
		return min(growing, maxFailurePause)
	case !r.caughtUp:
		return 0
	case r.empty: // A new topic's first records follow soon, and somebody is waiting to see them.
		return min(growing, every)
	}
	return every
}
