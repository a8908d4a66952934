package share

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// jobTrial is a queue with an agenda, and its log. All its clocks count milliseconds from 0.
type jobTrial struct {
	t *testing.T
	*Queue
	log        []Job
	end, start int64
	now        time.Duration
}

var orderedAndTimed = Settings{LockDuration: time.Second, DeliveryLimit: 100, MaxLocks: 100, Rules: Rules{Ordered: true, Timed: true}}

func newJobTrial(t *testing.T, set Settings, agenda int64) *jobTrial {
	_, q := newTestQueue(t, Settings{})
	q.Budget = &Budget{Bytes: 1 << 30, RetryBytes: 1 << 29, Jobs: agenda}
	q.Configure(set, 0)
	return &jobTrial{t: t, Queue: q}
}

func (s *jobTrial) write(key []byte, timestamp int64) {
	s.log = append(s.log, NewJob(s.end, timestamp, key))
	s.end++
}

// take makes a leader's calls for a fetch, and returns the offsets that it locks.
func (s *jobTrial) take(member string, via int64) (offsets []int64) {
	t := Acquisition{Member: member, Via: via, Most: 100, Exact: true}
	s.Advance(s.now.Milliseconds(), s.start)
	for r := s.BeginReading(&t, s.end); r != nil; r = s.BeginReading(&t, s.end) {
		r.Jobs = slices.DeleteFunc(slices.Clone(s.log), func(j Job) bool { return j.offset < r.First })
		if r.To = s.end; len(r.Jobs) > r.Most {
			r.Jobs, r.To = r.Jobs[:r.Most], r.Jobs[r.Most].offset
		}
		s.EndReading(r)
	}
	for _, m := range s.Lock(&t, 0, s.end, s.now, s.Relock(&t, s.now)) {
		for at := m.First; at < m.End; at++ {
			offsets = append(offsets, at)
		}
	}
	return offsets
}

func (s *jobTrial) takes(member string, via int64, want ...int64) {
	s.t.Helper()
	if got := s.take(member, via); !slices.Equal(got, want) {
		s.t.Fatalf("at %v, %s gets %v, want %v", s.now, member, got, want)
	}
}

func (s *jobTrial) ack(member string, via, offset int64, kind int8) error {
	return s.Acknowledge(member, via, []Ack{{offset, offset, []int8{kind}}}, s.now, new(Tally))
}

func (s *jobTrial) pass(d time.Duration) {
	s.now += d
	s.Expire(s.now)
	commit(s.t, s.Queue, s.now)
}

// elect replaces the leader, which may hand over.
func (s *jobTrial) elect(planned bool) {
	old, h := s.Queue, &Handover{}
	h.Add(old, s.now)
	s.Queue, _ = NewQueue(old.state, "g")
	s.Budget = old.Budget
	s.Configure(old.Settings, s.now)
	old.Close()
	if !planned {
		s.SetUnknownLocks(UnknownLocks{s.end, s.now}, s.now)
		return
	}
	h, err := DecodeHandover(h.Encode())
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range h.Groups {
		s.Inherit(&h.Groups[i], s.now)
	}
}

// free returns the jobs that the model lets pass, among the first unfinished ones.
func (s *jobTrial) free(among int, held map[int64]bool) (offsets []int64) {
	busy := map[uint64]bool{}
	for _, j := range s.log {
		if recordState, _ := s.group.states.at(j.offset); j.offset < s.group.start || recordState.Status != Available {
			continue
		}
		if among--; among >= 0 && !busy[j.key] && !held[j.offset] && s.Settings.dueAt(j.timestamp) <= s.now.Milliseconds() {
			offsets = append(offsets, j.offset)
		}
		busy[j.key] = j.key != 0
	}
	return offsets
}

func TestJobsAgreeWithAModel(t *testing.T) {
	const agenda = 8
	for seed := range uint64(100) {
		rng, set := rand.New(rand.NewPCG(seed, 0)), orderedAndTimed
		set.LockDuration = time.Hour
		s := newJobTrial(t, set, agenda)
		held := map[int64]bool{} // locked, or answered and not committed
		var locked, answered []int64
		settle := func() {
			for _, at := range answered {
				delete(held, at)
			}
			answered = nil
		}
		for step := range 300 {
			switch k := rng.IntN(30); {
			case k < 6:
				s.end += rng.Int64N(5) / 4 // a gap
				s.write([][]byte{nil, {}, {1}, {2}}[rng.IntN(4)], s.now.Milliseconds()+max(rng.Int64N(40)-30, 0))
			case k < 13:
				must, may := s.free(agenda-s.group.dead.runs, held), s.free(math.MaxInt, held)
				got := s.take("m", 0)
				if len(got) < len(must) || len(got) > len(may) || !slices.Equal(got, may[:len(got)]) {
					t.Fatalf("seed %d, step %d: got %v, want %v and no more than %v", seed, step, got, must, may)
				}
				for _, at := range got {
					held[at] = true
				}
				locked = append(locked, got...)
			case k < 22 && len(locked) > 0:
				i := rng.IntN(len(locked))
				if err := s.ack("m", 0, locked[i], []int8{Accept, Accept, Accept, Accept, Release, Reject}[rng.IntN(6)]); err != nil && locked[i] >= s.start {
					t.Fatalf("seed %d, step %d: %v", seed, step, err)
				}
				answered = append(answered, locked[i])
				locked = slices.Delete(locked, i, i+1)
			case k < 27:
				s.pass(time.Millisecond)
				settle()
			case k == 27:
				s.elect(true)
				settle()
			case k == 28:
				s.start = min(s.start+rng.Int64N(9), s.end)
				s.state.Trim(s.start)
			default:
				set.After = time.Duration(rng.IntN(3)) * time.Millisecond
				s.Configure(set, s.now)
			}
		}
		budget := s.Budget
		if s.Close(); budget.Used() != 0 {
			t.Fatalf("seed %d: %d bytes stay in the budget", seed, budget.Used())
		}
	}
}

func TestAnOrderedGroupWaitsOutTheLocksOfAFailedLeader(t *testing.T) {
	s := newJobTrial(t, orderedAndTimed, 8)
	s.write([]byte("a"), 0)
	s.takes("first", 1, 0)
	s.elect(false)
	s.write([]byte("a"), 0)
	s.write([]byte("b"), 0)
	s.pass(time.Second - 1)
	s.takes("second", 2, 2)
	if s.Limit(s.end) != FailoverLimit || s.Due() != time.Second {
		t.Errorf("the limit is %q until %v", s.Limit(s.end), s.Due())
	}
	s.pass(1)
	s.takes("second", 2, 0)
}

func TestASuccessorTakesLocksAndRetriesOver(t *testing.T) {
	set := orderedAndTimed
	set.Delay = 100 * time.Millisecond
	s := newJobTrial(t, set, 8)
	for _, key := range "abab" {
		s.write([]byte{byte(key)}, 0)
	}
	s.takes("holder", 1, 0, 1)
	_ = s.ack("holder", 1, 1, Release)
	s.pass(0)
	s.pass(60 * time.Millisecond)
	s.elect(true)
	s.takes("other", 2)
	s.takes("holder", 1) // Behind one address its session goes on.
	s.takes("holder", 2, 0)
	if s.ack("holder", 1, 0, Accept) == nil || s.ack("holder", 2, 0, Accept) != nil {
		t.Error("only the session of the second delivery may end it")
	}
	s.pass(39 * time.Millisecond)
	s.takes("other", 2, 2)
	s.pass(time.Millisecond)
	s.takes("other", 2, 1)
}

func TestAFullAgendaSaysWhetherJobsMayBeLate(t *testing.T) {
	for name, c := range map[string]struct {
		key       []byte
		timestamp int64
		after     time.Duration
		want      string
	}{
		"jobs for later":         {nil, 5, 0, "waiting {9 0}"},
		"one key":                {[]byte("k"), 0, 0, "waiting {0 8}"},
		"only the group's delay": {nil, 0, time.Hour, " {9 0}"},
		"the largest timestamp":  {nil, math.MaxInt64, time.Hour, "waiting {9 0}"},
		"no timestamp":           {[]byte("k"), -1, time.Hour, "waiting {0 8}"},
	} {
		set := orderedAndTimed
		set.After = c.after
		s := newJobTrial(t, set, 8)
		for range 20 {
			s.write(c.key, c.timestamp)
		}
		s.take("m", 0)
		if got := fmt.Sprint(s.Limit(s.end), s.Waiting()); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAgendasShrinkWhenTheNodesMemoryIsUsed(t *testing.T) {
	for used, want := range map[int64]int64{99: ScheduleJobs, 100: 1000, 149: 1000, 150: 16} {
		b := Budget{Bytes: 100, Jobs: ScheduleJobs}
		if b.used.Store(used); b.capacity() != want {
			t.Errorf("with %d bytes used: %d jobs, want %d", used, b.capacity(), want)
		}
	}
}

func TestFinishedRangesHaveNeitherDeadNorUncopiedJobs(t *testing.T) {
	s, _ := newTestQueue(t, Settings{})
	done := RecordState{Status: Done}
	s.Apply(&Op{Kind: Settle, Group: "g", Stamp: Stamp{1, 1, 1}, Marks: []Mark{{1, 3, done}, {3, 4, RecordState{Rejected, 1}}, {5, 8, done}, {9, 10, done}}})
	if got := s.Finished("g").Below(7); !slices.Equal(got, []Mark{{1, 3, done}, {5, 7, done}}) {
		t.Errorf("got %v", got)
	}
}
