package bystanders

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// row is one limit, with the load that fills it.
type row struct {
	name  string
	setup setup
	// bystander connects before the load begins, and returns one round of its work.
	bystander func(*rig) round
	// load starts the crowd. The bystander is measured once each member has made progress.
	load func(*rig)
	// reached names a metric of Chronik that is positive if the limit was reached. It is empty if load itself waits
	// for a gauge, or if no metric shows it. The crowd's progress is then the only proof.
	reached string
	// lenient doubles the bounds on the rounds.
	lenient bool
	// sample says that a plain "go test" runs the row.
	sample bool
}

// round is one request of a bystander, or a few that belong together.
type round func(context.Context) error

// latencyBounds says how long a bystander is measured, and how long its rounds may take.
type latencyBounds struct {
	duration   time.Duration
	p90, worst time.Duration
}

var (
	// A round takes milliseconds. The bounds leave room for a crowd that shares two cores with the node.
	fullBounds = latencyBounds{duration: 8 * time.Second, p90: 500 * time.Millisecond, worst: 2 * time.Second}
	// The sample runs beside other packages' tests. Its crowds would block a bystander for far longer than this.
	sampleBounds = latencyBounds{duration: time.Second, p90: 10 * time.Second, worst: 10 * time.Second}
)

const (
	roundPause   = 50 * time.Millisecond
	roundTimeout = 15 * time.Second
	setupTimeout = 2 * time.Minute
)

func TestSample(t *testing.T) {
	server := harness.BuildForTest(t)
	for _, r := range rows {
		if r.sample {
			t.Run(r.name, func(t *testing.T) { r.run(t, server, sampleBounds) })
		}
	}
}

func TestEveryLimit(t *testing.T) {
	server := os.Getenv("CHRONIK_BYSTANDERS")
	switch server {
	case "":
		t.Skip("make suite NAME=bystanders runs this test")
	case "chronik":
		server = harness.BuildForTest(t)
	}

	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) { r.run(t, server, fullBounds) })
	}
}

func TestEveryRowIsInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/shared-limits.md")
	harness.Check(t, err)

	for _, r := range rows {
		if !strings.Contains(string(page), "`"+r.name+"`") {
			t.Errorf("shared-limits.md lacks the row %s", r.name)
		}
	}
}

func (row row) run(t *testing.T, server string, want latencyBounds) {
	if row.lenient {
		want.p90 *= 2
		want.worst *= 2
	}

	r := newRig(t, server, row.setup)
	work := row.bystander(r)
	harness.Within(t, setupTimeout, work)

	row.load(r)
	r.awaitCrowd()

	before := r.crowd.progress()
	took := measure(t, work, want.duration)
	p90 := took[len(took)*9/10]
	worst := took[len(took)-1]
	t.Logf("%d rounds beside %d clients: median %v, p90 %v, worst %v", len(took), len(r.crowd.members), took[len(took)/2], p90, worst)
	if p90 > want.p90 || worst > want.worst {
		t.Errorf("the bystander has suffered: its p90 may be %v, and its worst round %v", want.p90, want.worst)
	}

	poll.Until(t, setupTimeout, "the crowd goes on", func() bool { return r.crowd.progress() > before })
	harness.Check(t, r.crowd.failure())
	if !r.isKafka {
		r.checkNode(row.reached)
	}
}

// measure repeats a round for a duration, and returns how long the rounds took, in ascending order. It stops at the
// first error.
func measure(t *testing.T, work round, duration time.Duration) []time.Duration {
	var took []time.Duration
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(roundPause) {
		ctx, cancel := context.WithTimeout(t.Context(), roundTimeout)
		began := time.Now()
		err := work(ctx)
		cancel()

		took = append(took, time.Since(began).Round(100*time.Microsecond))
		if err != nil {
			t.Errorf("the bystander has failed: %v", err)
			break
		}
	}

	slices.Sort(took)
	return took
}
