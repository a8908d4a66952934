package share

import (
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// retrying returns a queue in which released records wait for ten minutes.
func retrying(s *State, id string) *Queue {
	s.Apply(&Op{Kind: Create, Group: id, Stamp: Stamp{1, 1, 1}})
	q, _ := NewQueue(s, id)
	q.Settings = Settings{LockDuration: 30 * time.Second, DeliveryLimit: 5, MaxLocks: 2000, Delay: 10 * time.Minute}
	return q
}

// work makes the calls of a leader for one fetch of up to most records, and for its answer. It
// returns how many records were delivered.
func work(q *Queue, most, end int64, now time.Duration, answer func(offset int64) int8) int64 {
	take := Acquisition{Member: "m", Most: most, Exact: true}
	at, ok := q.Reserve(&take, 0, end)
	if !ok {
		return 0
	}
	q.Unreserve(at)
	var acks []Ack
	for _, m := range q.Lock(&take, at.First, end, now, nil) {
		a := Ack{First: m.First, Last: m.End - 1}
		for offset := m.First; offset < m.End; offset++ {
			a.Types = append(a.Types, answer(offset))
		}
		acks = append(acks, a)
	}
	q.Due()
	if err := q.Acknowledge("m", 0, acks, now, new(Tally)); err != nil {
		panic(err)
	}
	op := q.Changes()
	q.Due()
	q.state.Apply(&op)
	q.Applied(&op, now)
	q.Ready(end, 1)
	q.Due()
	return take.Taken
}

// drain works until the queue delivers nothing, and returns how many records it has delivered.
func drain(q *Queue, end int64, now time.Duration, answer func(int64) int8) (n int64) {
	for {
		got := work(q, 500, end, now, answer)
		if got == 0 {
			return n
		}
		n += got
	}
}

func acceptAll(int64) int8 { return Accept }

// everyTenth answers every tenth record with a type, and accepts the others.
func everyTenth(kind int8) func(int64) int8 {
	return func(offset int64) int8 {
		if offset%10 == 0 {
			return kind
		}
		return Accept
	}
}

func TestJobsPassScatteredRetries(t *testing.T) {
	long.TestOrRace(t)
	const jobs = 990_000
	var s State
	q := retrying(&s, "g")
	if n := drain(q, jobs, 0, everyTenth(Release)); n != jobs {
		t.Fatalf("%d of %d jobs were delivered", n, jobs)
	}
	encoded := s.Encode()
	if read, err := DecodeState(encoded); err != nil || read.Bytes() != s.Bytes() || !slices.Equal(read.Encode(), encoded) {
		t.Errorf("the state of %d bytes is read as one of %d: %v", s.Bytes(), read.Bytes(), err)
	}
	q.Expire(q.Due())
	if n := drain(q, jobs, time.Hour, acceptAll); n != jobs/10 {
		t.Errorf("%d of %d jobs came again", n, jobs/10)
	}
	if p, _ := s.Progress("g", 0, jobs); p != (Progress{Start: jobs}) {
		t.Errorf("at the end: %+v", p)
	}
}

func TestANewDelayAppliesToJobsThatWait(t *testing.T) {
	const now = 3 * time.Minute
	for name, c := range map[string]struct {
		delays []time.Duration
		ready  int64
		due    time.Duration
	}{
		"the same":         {[]time.Duration{10 * time.Minute}, 0, 10 * time.Minute},
		"none":             {[]time.Duration{0}, 20, 0},
		"lower":            {[]time.Duration{4 * time.Minute}, 0, 4 * time.Minute},
		"over for some":    {[]time.Duration{2 * time.Minute}, 10, 4 * time.Minute},
		"higher":           {[]time.Duration{time.Hour}, 0, time.Hour},
		"higher and lower": {[]time.Duration{time.Hour, 2 * time.Minute}, 10, 4 * time.Minute},
	} {
		// Since the time 0, ten jobs wait after their second delivery, and ten after their first.
		q := retrying(&State{}, "g")
		drain(q, 100, -time.Hour, everyTenth(Release))
		q.Expire(0)
		drain(q, 200, 0, everyTenth(Release))
		for _, delay := range c.delays {
			settings := q.Settings
			settings.Delay = delay
			q.Configure(settings, now)
		}
		if ready := q.Ready(200, 200); ready != c.ready || q.Due() != c.due {
			t.Errorf("%s: %d are ready and more at %v, want %d and %v", name, ready, q.Due(), c.ready, c.due)
		}
	}
}

// BenchmarkWorkBesideRetries measures a fetch of one record with its answer, while retries wait.
func BenchmarkWorkBesideRetries(b *testing.B) {
	for _, waiting := range []int64{0, 4000, 90_000} {
		b.Run("new job/"+strconv.FormatInt(waiting, 10), func(b *testing.B) {
			q := retrying(&State{}, "g")
			drain(q, 10*waiting, 0, everyTenth(Release))
			for b.Loop() {
				if work(q, 1, math.MaxInt32, 0, acceptAll) != 1 {
					b.Fatal("the queue has stopped")
				}
			}
		})
	}
	for _, waiting := range []int64{4000, 90_000} {
		b.Run("retry/"+strconv.FormatInt(waiting, 10), func(b *testing.B) {
			var q *Queue
			for b.Loop() {
				if q == nil || q.group.start > waiting { // A tenth of the retries is done.
					b.StopTimer()
					q = retrying(&State{}, "g")
					drain(q, 10*waiting, 0, everyTenth(Release))
					q.Expire(time.Hour)
					b.StartTimer()
				}
				if work(q, 1, 10*waiting, time.Hour, acceptAll) != 1 {
					b.Fatal("the queue has stopped")
				}
			}
		})
	}
}

func TestAKeptRecordOutlastsItsLastAttempt(t *testing.T) {
	q := retrying(&State{}, "g")
	q.Settings.Delay = 0
	q.Settings.DeliveryLimit = 2
	deliveries := func(keeps bool, now time.Duration) (count int16) {
		q.Expire(now)
		for _, m := range q.Lock(&Acquisition{Member: "m", Most: 1, Keeps: keeps}, 0, 1, now, nil) {
			count = m.Count
		}

		q.Release("m", 0) // as when the worker crashes
		op := q.Changes()
		q.state.Apply(&op)
		q.Applied(&op, now)
		return count
	}

	for i, step := range []struct {
		keeps bool
		now   time.Duration
		want  int16
	}{
		{true, 0, 1},
		{true, 0, 2},
		{true, keptWait - 1, 0},
		{true, keptWait, 2},
		{false, 2 * keptWait, 2},
		{true, time.Hour, 0},
	} {
		if got := deliveries(step.keeps, step.now); got != step.want {
			t.Errorf("step %d: the delivery count is %d, want %d", i, got, step.want)
		}
	}
}
