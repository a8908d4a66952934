package share

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"
)

func newTestQueue(t *testing.T, set Settings) (*State, *Queue) {
	s := &State{}
	s.Apply(&Op{Kind: Create, Group: "g", Stamp: Stamp{1, 1, 1}})
	q, err := NewQueue(s, "g")
	if err != nil {
		t.Fatal(err)
	}
	q.Settings = set
	return s, q
}

// commit passes the changes of a queue through their encoding, and applies them twice.
func commit(t *testing.T, q *Queue, now time.Duration) {
	op := q.Changes()
	ops, err := DecodeOps(op.Append(op.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	q.state.Apply(&ops[0])
	q.state.Apply(&ops[1])
	q.Settled(&op)
	q.Applied(&op, now)
}

// modelRecord is one record in a model that knows no ranges.
type modelRecord struct {
	RecordState
	next   *RecordState // on its way into the log
	holder string
	until  time.Duration
}

func (r *modelRecord) end(s Status, limit int16) {
	r.next, r.holder, r.until = &RecordState{s, r.Count + 1}, "", 0
	if s == Done {
		r.next.Count = 0
	} else if s == Available && r.next.Count == limit {
		r.next.Status = Exhausted
	}
}

func (r *modelRecord) free() bool { return r.Status == Available && r.next == nil && r.until == 0 }

func TestQueueAgreesWithAModel(t *testing.T) {
	const n = 60
	set := Settings{LockDuration: 20, DeliveryLimit: 4, MaxLocks: 25, Delay: 3}
	for seed := range uint64(60) {
		rng, now := rand.New(rand.NewPCG(seed, 0)), time.Duration(0)
		s, q := newTestQueue(t, set)
		model, start := make([]modelRecord, n), int64(0)
		each := func(f func(r *modelRecord)) {
			for i := range model {
				f(&model[i])
			}
		}
		for step := range 400 {
			member, at := string(rune('a'+rng.IntN(2))), rng.Int64N(n-2)
			switch k := rng.IntN(40); {
			case k < 8:
				for _, m := range q.Lock(&Acquisition{Member: member, Most: 1 + rng.Int64N(12), Exact: true}, at/2, n, now, nil) {
					for i := m.First; i < m.End; i++ {
						if r := &model[i]; !r.free() || m.Count != r.Count+1 {
							t.Fatalf("seed %d, step %d: delivered %+v of %+v", seed, step, m, r)
						}
						model[i].holder, model[i].until = member, now+set.LockDuration
					}
				}
			case k < 26:
				types := []int8{int8(rng.IntN(5)), int8(rng.IntN(5))}
				ok := (at < start || model[at].holder == member) && (at+1 < start || model[at+1].holder == member)
				if err := q.Acknowledge(member, 0, []Ack{{at, at + 1, types}}, now, &Tally{}); ok != (err == nil) {
					t.Fatalf("seed %d, step %d: ack of %d: %v", seed, step, at, err)
				}
				for i, kind := range types {
					switch r := &model[at+int64(i)]; {
					case !ok || r.holder != member:
					case kind == Renew:
						r.until = now + set.LockDuration
					default:
						r.end([]Status{Done, Done, Available, Rejected}[kind], set.DeliveryLimit)
					}
				}
			case k < 32:
				commit(t, q, now)
				each(func(r *modelRecord) {
					if r.next != nil {
						if r.RecordState, r.next = *r.next, nil; r.Status == Available {
							r.until = now + set.Delay<<(r.Count-1)
						}
					}
				})
			case k < 39:
				now += 3
				if q.Expire(now); k == 38 {
					q.Release(member, 0)
				}
				each(func(r *modelRecord) {
					if r.holder != "" && (r.until <= now || k == 38 && r.holder == member) {
						r.end(Available, set.DeliveryLimit)
					} else if r.until <= now {
						r.until = 0
					}
				})
			default: // A replica that has installed a snapshot takes over.
				next, err := DecodeState(s.Encode())
				if err != nil || next.Bytes() != s.Bytes() {
					t.Fatalf("seed %d: %d bytes of %d, %v", seed, next.Bytes(), s.Bytes(), err)
				}
				s = &next
				q, _ = NewQueue(s, "g")
				q.Settings = set
				each(func(r *modelRecord) { *r = modelRecord{RecordState: r.RecordState} })
			}
			start = compare(t, q, model)
		}
	}
}

// compare checks a queue against the model, and returns the start.
func compare(t *testing.T, q *Queue, model []modelRecord) int64 {
	var want Progress
	var locks, free, dead int64
	for i, r := range model {
		for to, counts := range map[*int64]bool{&want.Start: r.Status == Done && want.Start == int64(i), &want.Lag: r.Status == Available,
			&dead: r.Status.Dead(), &locks: r.holder != "", &free: r.free()} {
			if counts {
				*to++
			}
		}
	}
	if _, got := q.state.Waiting(); got != dead {
		t.Fatalf("%d dead records; the model has %d", got, dead)
	}
	n := int64(len(model))
	if got, _ := q.state.Progress("g", 0, n); got != want || q.Locks() != locks || q.Ready(n, n) != min(free, q.Settings.MaxLocks-locks) {
		t.Fatalf("%+v, %d locks, %d ready; the model has %+v, %d locks, %d free", got, q.Locks(), q.Ready(n, n), want, locks, free)
	}
	var due time.Duration
	var taken int64
	for _, r := range model {
		if r.until > 0 && (due == 0 || r.until < due) {
			due = r.until
		}
		if r.holder != "" || r.next != nil {
			taken++
		}
	}
	if bytes := taken*takenBytes + int64(len(q.delays))*delayBytes; q.Due() != due || *q.total != bytes {
		t.Fatalf("due at %d, %d bytes; the model has %d and %d", q.Due(), *q.total, due, bytes)
	}
	return want.Start
}

func TestPoisonousRecordDiesAlone(t *testing.T) {
	for limit := int16(2); limit <= 25; limit++ {
		s, q := newTestQueue(t, Settings{LockDuration: 1, DeliveryLimit: limit, MaxLocks: 2000})
		for q.Ready(500, 1) > 0 {
			got := q.Lock(&Acquisition{Member: "m", Most: 500}, 0, 500, 0, nil)
			if !slices.ContainsFunc(got, func(m Mark) bool { return m.First <= 77 && 77 < m.End }) {
				for _, m := range got {
					_ = q.Acknowledge("m", 0, []Ack{{m.First, m.End - 1, []int8{Accept}}}, 0, &Tally{})
				}
			}
			q.Release("m", 0)
			commit(t, q, 0)
		}
		s.Trim(200)
		if dead := s.Dead("g", 500).Marks; !slices.Equal(dead, []Mark{{77, 78, RecordState{Exhausted, limit}}}) {
			t.Errorf("limit %d: dead are %+v", limit, dead)
		}
	}
}

func TestLateOperationsOfCoordinatorsHaveNoEffect(t *testing.T) {
	var s State
	for i, c := range []struct {
		kind            Kind
		term, sequence  uint64
		start, expected int64 // 0: no state
	}{
		{Create, 1, 1, 10, 10}, {Create, 2, 1, 20, 10}, {Reset, 1, 9, 5, 10}, {Delete, 1, 9, 0, 10}, {Reset, 2, 2, 5, 5},
		{Settle, 1, 1, 0, 5}, {Settle, 2, 2, 0, 50}, {Reset, 2, 2, 5, 50}, {Delete, 2, 4, 0, 0}, {Create, 2, 3, 7, 0}, {Create, 3, 1, 8, 8},
	} {
		s.Apply(&Op{c.kind, "g", Stamp{1, c.term, c.sequence}, c.start, []Mark{{0, 50, RecordState{Status: Done}}}})
		s, _ = DecodeState(s.Encode())
		if p, _ := s.Progress("g", 0, 100); p.Start != c.expected {
			t.Fatalf("step %d: start %d, want %d", i, p.Start, c.expected)
		}
	}
}

func TestStateIsBounded(t *testing.T) {
	s, q := newTestQueue(t, Settings{LockDuration: 1, DeliveryLimit: 5, MaxLocks: 100})
	const end = 10 * maxRanges
	for q.Ready(end, 1) > 0 {
		m := q.Lock(&Acquisition{Member: "m", Most: 100, Exact: true}, 0, end, 0, nil)[0]
		_ = q.Acknowledge("m", 0, []Ack{{m.First, m.End - 1, slices.Repeat([]int8{Reject, Accept}, 50)}}, 0, &Tally{})
		commit(t, q, 0)
	}
	op := Op{Kind: Create}
	for i := range MaxGroups {
		op.Group = strconv.Itoa(i)
		s.Apply(&op)
	}
	if q.group.states.runs != maxRanges || len(s.Groups()) != MaxGroups || s.Check(&op) != ErrFull || len(s.Encode()) > s.Bytes() {
		t.Errorf("%d ranges, %d groups, %v, %d bytes of %d", q.group.states.runs, len(s.Groups()), s.Check(&op), len(s.Encode()), s.Bytes())
	}
	if s.Limit(op.Group) != GroupLimit || s.Limit("g") != NoLimit {
		t.Errorf("the refused group has the limit %q, and one with state %q", s.Limit(op.Group), s.Limit("g"))
	}
}

func TestDeadRecordsOutliveTheirGroup(t *testing.T) {
	for _, kind := range []Kind{Reset, Delete} {
		s, _ := newTestQueue(t, Settings{})
		without, _ := newTestQueue(t, Settings{})
		dead := Mark{3, 5, RecordState{Rejected, 1}}
		s.Apply(&Op{Kind: Settle, Group: "g", Stamp: Stamp{1, 1, 1}, Marks: []Mark{dead, {7, 8, RecordState{Count: 1}}}})
		end := &Op{Kind: kind, Group: "g", Stamp: Stamp{1, 1, 2}}
		s.Apply(end)
		without.Apply(end)
		next, err := DecodeState(s.Encode())
		op := next.Dead("g", 9)
		if groups, n := next.Waiting(); err != nil || len(groups) != 1 || n != 2 || !slices.Equal(op.Marks, []Mark{dead}) {
			t.Fatalf("kind %d: %d records of %v wait: %+v, %v", kind, n, groups, op, err)
		}
		op.Marks[0].RecordState = RecordState{Status: Done}
		if next.Apply(&op); !slices.Equal(next.Encode(), without.Encode()) || next.Bytes() != without.Bytes() {
			t.Errorf("kind %d: the letters leave %+v, want %+v", kind, next, without)
		}
	}
}

func TestFetchDoesNotReviveADeletedGroup(t *testing.T) {
	s, q := newTestQueue(t, Settings{})
	s.Apply(&Op{Kind: Delete, Group: "g", Stamp: Stamp{1, 1, 2}})
	if _, err := NewQueue(s, "g"); err != ErrNoState || q.Valid() || len(s.Groups()) > 0 {
		t.Errorf("%v, with the groups %v", err, s.Groups())
	}
}
