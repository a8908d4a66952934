package timelag

import (
	"testing"
	"time"
	"uuid"
)

const step = 10 * time.Second

var key = Key{"g", "t", 0}

// run samples one partition at every step.
type run struct {
	Tracker
	now time.Time
	// leader responds to probes. By default every offset has a record.
	leader func(from int64) (next int64, found bool)
	probes int
}

func newRun() *run {
	return &run{now: time.Unix(1e9, 0), leader: func(from int64) (int64, bool) { return from, true }}
}

func (r *run) sample(s Sample) Lag {
	s.Key = key
	r.now = r.now.Add(step)
	r.Observe(r.now, []Sample{s})
	for _, p := range r.Probes(r.now) {
		r.probes++
		next, found := r.leader(p.From)
		r.Probed(r.now, p, next, found)
	}
	return r.Lag(r.now, key, s.Committed)
}

// repeat takes n samples, and returns the last lag.
func (r *run) repeat(n int64, at func(i int64) Sample) (lag Lag) {
	for i := range n {
		lag = r.sample(at(i))
	}
	return lag
}

func (r *run) hold(n int64, s Sample) Lag { return r.repeat(n, func(int64) Sample { return s }) }

func expect(t *testing.T, what string, got, want Lag) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

func TestAQuietTopicsNewRecordWaitsFromItsArrival(t *testing.T) {
	r := newRun()
	expect(t, "an hour without records", r.hold(360, Sample{Committed: 5, End: 5}), Lag{})
	expect(t, "a new record", r.sample(Sample{Committed: 5, End: 6}), Lag{})
	expect(t, "a minute later", r.hold(6, Sample{Committed: 5, End: 6}), Lag{Waited: time.Minute, Stalled: time.Minute})
	expect(t, "a commit since the sample", r.Lag(r.now, key, 6), Lag{})
	if r.probes != 1 {
		t.Errorf("%d probes for one stall", r.probes)
	}
}

func TestABusyGroupIsNeitherStalledNorProbed(t *testing.T) {
	r := newRun()
	for i := range int64(360) {
		committed := i / 3 * 3 * 1e6 // It commits every 30 seconds.
		if lag := r.sample(Sample{Committed: committed, End: (i + 1) * 1e6}); lag.Waited > 2*step || lag.Stalled > 0 {
			t.Fatalf("sample %d: %+v", i, lag)
		}
	}
	if r.probes > 0 {
		t.Errorf("%d probes", r.probes)
	}
}

func TestASlowGroupsLagIsCloseAndNeverTooHigh(t *testing.T) {
	r := newRun()
	for i := range int64(10_000) {
		lag := r.sample(Sample{Committed: i * 50, End: i * 100})
		exact := time.Duration(i) * step / 2
		if lag.Waited > exact || lag.Waited < exact*3/4-step || lag.Stalled > 0 {
			t.Fatalf("sample %d: %+v, but the record has waited for %v", i, lag, exact)
		}
	}
	if n := len(r.watches[key].marks); n > maxMarks {
		t.Errorf("%d marks", n)
	}
}

func TestAReplayIsNoStall(t *testing.T) {
	r := newRun()
	r.hold(10, Sample{Committed: 1000, End: 1000})
	lag := r.repeat(7, func(i int64) Sample { return Sample{Committed: i, End: 1000} })
	expect(t, "a minute after the seek", lag, Lag{Waited: time.Minute, AtLeast: true})
}

func TestOffsetsWithoutRecordsDoNotWait(t *testing.T) {
	r := newRun()
	r.leader = func(int64) (int64, bool) { return 6, false }
	expect(t, "a marker", r.hold(100, Sample{Committed: 5, End: 6}), Lag{})

	lag := r.hold(100, Sample{Committed: 5, End: 7})
	expect(t, "an open transaction", lag, Lag{Waited: 99 * step})

	r.leader = func(int64) (int64, bool) { return 6, true }
	expect(t, "its commit", r.sample(Sample{Committed: 5, End: 8}), Lag{Waited: 100 * step})
	expect(t, "a minute later", r.hold(5, Sample{Committed: 5, End: 8}), Lag{Waited: 105 * step, Stalled: time.Minute})
}

func TestRetentionEndsAStallOnlyWithTheLastRecord(t *testing.T) {
	r := newRun()
	lag := r.repeat(101, func(i int64) Sample { return Sample{Start: max(i-5, 0), End: i + 1} })
	expect(t, "a moving log start", lag, Lag{Waited: 5 * step, Stalled: 100 * step})
	expect(t, "an empty log", r.sample(Sample{Start: 101, End: 101}), Lag{})
}

func TestWhatEndsAStall(t *testing.T) {
	stuck := Sample{Committed: 5, End: 9}
	r := newRun()
	r.hold(6, stuck)
	expect(t, "no leader", r.sample(Sample{Committed: 5, End: -1}), Lag{time.Minute, true, time.Minute})
	expect(t, "a commit", r.sample(Sample{Committed: 6, End: 9}), Lag{Waited: 7 * step, AtLeast: true})

	r.hold(6, stuck)
	stuck.TopicID = uuid.UUID{1}
	expect(t, "a new topic of the same name", r.sample(stuck), Lag{AtLeast: true})

	r.Observe(r.now, nil)
	if len(r.watches) > 0 {
		t.Error("a deleted offset is still followed")
	}
}

func TestAFailedProbeGoesLast(t *testing.T) {
	var tracker Tracker
	now := time.Unix(1e9, 0)
	tracker.Observe(now, []Sample{{Key: Key{Group: "a"}, End: 1}, {Key: Key{Group: "b"}, End: 1}})

	now = now.Add(step)
	failed := tracker.Probes(now)[0]
	tracker.Probed(now, failed, -1, false)
	if due := tracker.Probes(now); len(due) != 2 || due[1].Key != failed.Key {
		t.Errorf("%v follow the failure of %v", due, failed.Key)
	}
}
