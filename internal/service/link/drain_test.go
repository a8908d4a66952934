package link

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

// quietSource is a source whose partitions end at 10 and 20, and that is asked in second 2.
func quietSource() drainObservation {
	return drainObservation{
		ends: []int64{10, 20}, stable: []int64{10, 20}, here: reportsWith(nil), asked: second(2), answered: second(2),
	}
}

func TestAPlannedPromotionWaitsForAllRecordsOfAQuietSource(t *testing.T) {
	type change = func(*drainObservation)
	here := func(edit func(*report)) change {
		return func(o *drainObservation) { o.here = reportsWith(edit) }
	}
	for _, c := range []struct {
		name     string
		change   change
		obstacle string
	}{
		{"all is copied", here(nil), ""},
		{"an end is not known", func(o *drainObservation) { o.ends = nil }, "no leader at the source"},
		{"a stable offset is not known", func(o *drainObservation) { o.stable = nil }, "no leader at the source"},
		{"the source has grown", func(o *drainObservation) { o.ends[1]++ }, "permanent: goes on writing"},
		{"a transaction is open", func(o *drainObservation) { o.stable[1]-- }, "a transaction is open"},
		{"asked too early", func(o *drainObservation) { o.asked = time.UnixMilli(999) }, "not been quiet"},
		{"the mirror lacks a record", here(func(r *report) { r.End-- }), "partition 1 is not level"},
		{"the mirror has more", here(func(r *report) { r.End++ }), "partition 1 is not level"},
		{"a transaction is open here", here(func(r *report) { r.Open = 1 }), "partition 1 is not level"},
		{"no fetch has confirmed the end", here(func(r *report) { r.LagMs = 2001 }), "not been quiet"},
		{"a fetch has just confirmed it", here(func(r *report) { r.LagMs = 2000 }), ""},
		{"fetching has stopped", here(func(r *report) { r.Waits = "timeout" }), "partition 1: timeout"},
		{"the report is of another round", here(earlierRound), "partition 1 has no leader"},
		{"a partition has failed", here(func(r *report) { r.Failed = true }), "permanent: partition 1 has failed"},
	} {
		st := drain{ends: []int64{10, 20}, quietSince: second(0)}
		o := quietSource()
		c.change(&o)
		checkError(t, c.name, st.observe(topicWith("t", mirrorIn(metadata.Draining)), o, time.Second), c.obstacle)
	}
}

func TestTheQuietTimeBeginsOnceNoTransactionIsOpen(t *testing.T) {
	for _, c := range []struct {
		name         string
		ends, stable []int64
		obstacle     string
		begins       bool
	}{
		{"quiet", []int64{10, 20}, []int64{10, 20}, "not been quiet", true},
		{"a transaction is open", []int64{10, 20}, []int64{10, 19}, "a transaction is open", false},
		{"a new partition", []int64{10, 20, 0}, []int64{10, 20, 0}, "another number of partitions", false},
	} {
		var st drain
		o := drainObservation{ends: c.ends, stable: c.stable, asked: second(2), answered: second(3)}
		checkError(t, c.name, st.observe(topicWith("t", mirrorIn(metadata.Draining)), o, time.Second), c.obstacle)
		if begun := st.ends != nil && st.quietSince.Equal(o.answered); begun != c.begins {
			t.Errorf("%s: the state is %+v", c.name, st)
		}
	}
}

func TestAPlannedPromotionGoesOnWaitsOrIsGivenUp(t *testing.T) {
	const givenUp = "its promotion was given up: why"
	for _, c := range []struct {
		name     string
		obstacle error
		now      time.Time
		stage    metadata.MirrorStage // empty if it waits
		note     string
		skip     int64
	}{
		{"no obstacle", nil, second(1), metadata.Promoting, "warning", 0},
		{"no obstacle after the timeout", nil, second(99), metadata.Promoting, "warning", 0},
		{"an obstacle", errors.New("why"), second(90), "", "", 0},
		{"an obstacle after the timeout", errors.New("why"), second(91), metadata.Copying, givenUp, 7},
		{"a permanent obstacle", permanentf("why"), second(1), metadata.Copying, givenUp, 7},
	} {
		adopted := mirrorIn(metadata.Draining)
		adopted.Skip = 7
		st := drain{began: second(0), obstacle: c.obstacle}
		got := cmp.Or(st.decide(adopted, "warning", c.now, 90*time.Second), &metadata.Mirror{})
		if got.Stage != c.stage || got.Note != c.note || got.Skip != c.skip {
			t.Errorf("%s: %+v, want the stage %q, the note %q and the skip %d", c.name, got, c.stage, c.note, c.skip)
		}
	}
}
