package streams

import (
	"maps"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestStatefulTaskMovesWhenItsWarmUpHasCaughtUp(t *testing.T) {
	w := newWorld(t, 6)
	a, b := w.add("a"), w.add("b")
	b.behind = true
	w.rest()
	w.want("stateless, stateful and warming tasks", []int{count("0", active, b), count("1", active, b), count("1", warmup, b)}, "[3 0 2]")
	b.behind, b.sent = false, nil
	w.want("the interval of a member that waits", w.beat(b).HeartbeatIntervalMillis, 100)
	w.want("copies that wait for their promotion", count("1", warmup, b), 3)
	w.beat(b)
	w.g = w.load()
	w.refused(w.request(b), ErrOffsetsWanted)
	b.sent = nil
	w.rest()
	w.want("stateful tasks", []int{count("1", active, a), count("1", active, b)}, "[3 3]")
	w.want("the interval at rest", w.beat(b).HeartbeatIntervalMillis, 1000)

	old := w.add("c")
	old.version, old.behind = 0, true
	w.rest()
	w.want("stateful tasks of a client without warm-ups", count("1", active, old), 2)
}

func TestWarmUpEndsThoughItsMemberKnowsNoEnd(t *testing.T) {
	w := newWorld(t, 2)
	b := w.add("a", "b")
	b.behind = true
	w.rest()
	at := func(offset int64) []kmsg.TaskOffset {
		return []kmsg.TaskOffset{{SubtopologyID: "1", Partition: 1, Offset: offset}}
	}
	hb := w.request(b)
	hb.TaskEndOffsets = at(math.MaxInt64)
	answer, _ := w.send(hb)
	w.want("what to measure, and when to report", []any{answer.Measure, answer.TaskOffsetIntervalMillis}, "[[{1 1 [log]}] 500]")
	for moved, end := range []int64{100, 99} {
		w.g.Measured("b", at(end))
		w.rest()
		w.want("tasks that have moved", count("1", active, b), moved)
	}
}

func TestStandbysAreInOtherZonesAndTakeOver(t *testing.T) {
	w := newWorld(t, 12)
	w.env.Standbys, w.env.Tags = 2, []string{"zone"}
	for i, id := range []string{"a", "b", "c", "d", "e", "f"} {
		w.add(id).zone = "xxxyyz"[i : i+1]
	}
	w.rest()
	zones, had := map[[2]any]bool{}, map[*thread]tasks{}
	for _, m := range w.threads {
		had[m], m.behind = m.owned, true
		for t := range m.owned {
			zones[[2]any{t, m.zone}] = true
		}
	}
	w.want("pairs of a task and a zone", len(zones), 12+3*12)
	w.leave(w.threads[0], -1)
	w.threads = w.threads[1:]
	w.rest()
	for _, m := range w.threads {
		w.want("a task that is active without state",
			m.owned.some(func(t task, r role) bool { return t.sub == "1" && r == active && had[m][t] == none }), false)
	}
}

func TestTasksReturnToTheirStateOnDisk(t *testing.T) {
	w := newWorld(t, 2)
	w.env.InitialDelay = time.Second
	a, b := w.add("a"), w.add("b")
	for i, m := range []*thread{b, a} {
		hb := w.request(m)
		hb.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "1", Partition: int32(i), Offset: 9}, {SubtopologyID: "1", Partition: int32(1 - i), Offset: 5}}
		answer, _ := w.send(hb)
		m.epoch = answer.MemberEpoch
		w.want("the status", answer.Status[0].StatusCode, StatusDelayed)
	}
	w.env.Now += time.Second
	w.rest()
	w.want("the roles", []role{b.owned[task{"1", 0}], a.owned[task{"1", 1}]}, []role{active, active})
}

func TestStaticRestartMovesNothing(t *testing.T) {
	w := newWorld(t, 4)
	a := w.add("b", "a1", "a2")
	a.instance = kmsg.StringPtr("i")
	w.rest()
	epoch, had := w.g.epoch, a.owned
	w.leave(a, away)
	a.id = "a3"
	answer := w.beat(a)
	w.want("the same epoch and tasks", w.g.epoch == epoch && maps.Equal(a.owned, had), true)
	w.want("endpoints of three members in two processes", len(answer.PartitionsByUserEndpoint), 2)
	w.g = w.load()
	w.want("their epoch at a new coordinator", w.beat(a).EndpointInformationEpoch, answer.EndpointInformationEpoch)
}

func TestStaticMemberInANewProcessGetsItsTasksBack(t *testing.T) {
	w := newWorld(t, 6)
	a := w.add("b", "c", "a1")
	a.instance = kmsg.StringPtr("i")
	w.rest()
	had := a.owned

	w.leave(a, away)
	a.id = "d1"
	a.process = "d"
	a.epoch = 0
	w.beat(a)
	w.want("its tasks", a.owned, had)
}
