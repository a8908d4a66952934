package streams

import (
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

func TestPartitionCountsFollowFromTheTopics(t *testing.T) {
	type counts = map[string]int32
	plain := func([]Subtopology) {}
	fix := func(s []Subtopology) { s[1].RepartitionSourceTopics[0].NumPartitions = 7 }
	join := func(s []Subtopology) {
		s[1].SourceTopics, s[1].CopartitionGroups = []string{"table"}, []copartition{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0}}}
	}
	for name, c := range map[string]struct {
		change func([]Subtopology)
		topics counts
		status int8
		create int32 // the partitions of both internal topics
	}{
		"new":              {plain, counts{"in": 3}, StatusMissingInternal, 3},
		"no source":        {plain, nil, StatusMissingSources, 0},
		"wrong changelog":  {plain, counts{"in": 3, "log": 2}, StatusWrongPartitions, 0},
		"too many tasks":   {plain, counts{"in": 50_001, "re": 50_001, "log": 50_001}, StatusWrongPartitions, 0},
		"fixed":            {fix, counts{"in": 3}, StatusMissingInternal, 7},
		"joined":           {join, counts{"in": 3, "table": 2}, StatusMissingInternal, 2},
		"fixed and joined": {func(s []Subtopology) { fix(s); join(s) }, counts{"in": 3, "table": 2}, StatusWrongPartitions, 0},
		"largest input":    {func(s []Subtopology) { s[0].SourceTopics = []string{"a", "b", "c"} }, counts{"a": 1, "b": 5, "c": 2}, StatusMissingInternal, 5},
		"fed cycle":        {func(s []Subtopology) { s[1].RepartitionSinkTopics = []string{"re"} }, counts{"in": 3}, StatusMissingInternal, 3},
	} {
		w := newWorld(t, 1)
		w.setTopics(c.topics)
		c.change(w.topology.Subtopologies)
		a, sum := w.beat(w.add("a")), int32(0)
		for _, topic := range a.Create {
			sum += topic.NumPartitions
		}
		w.want(name, []any{a.Status[0].StatusCode, sum, a.ActiveTasks, a.HeartbeatIntervalMillis}, []any{c.status, 2 * c.create, "[]", 5000})
	}
}

func TestJoinOfRepartitionTopicsKeepsItsPartitionCountWhenASourceGrows(t *testing.T) {
	topology := &Topology{Subtopologies: []Subtopology{
		{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"left", "right"}},
		{SubtopologyID: "1", RepartitionSourceTopics: infos("left", "right"), StateChangelogTopics: infos("log"),
			CopartitionGroups: []copartition{{RepartitionSourceTopics: []int16{0, 1}}}},
	}}
	for name, c := range map[string]struct {
		topics map[string]int32
		status int8 // 0 if the application runs
		joined int32
	}{
		"new":           {map[string]int32{"in": 5}, StatusMissingInternal, 5},
		"source grown":  {map[string]int32{"in": 5, "left": 3, "right": 3, "log": 3}, 0, 3},
		"unequal sides": {map[string]int32{"in": 5, "left": 3, "right": 4, "log": 4}, StatusWrongPartitions, 4},
		"one side lost": {map[string]int32{"in": 5, "left": 3, "log": 3}, StatusWrongPartitions, 5},
	} {
		w := newWorld(t, 1)
		w.setTopics(c.topics)

		l := derive(topology, w.env.Topics, 1)
		var status int8
		if l.problem != nil {
			status = l.problem.StatusCode
		}
		w.want(name, []any{status, l.counts["left"], l.counts["right"]}, []any{c.status, c.joined, c.joined})
	}
}

func TestInvalidTopologiesAreRefused(t *testing.T) {
	for name, change := range map[string]func([]Subtopology){
		"cycle":           func(s []Subtopology) { s[0].RepartitionSinkTopics, s[1].RepartitionSinkTopics = nil, []string{"re"} },
		"no input":        func(s []Subtopology) { s[1].RepartitionSourceTopics = nil },
		"repeated id":     func(s []Subtopology) { s[1].SubtopologyID = "0" },
		"fixed changelog": func(s []Subtopology) { s[1].StateChangelogTopics[0].NumPartitions = 1 },
		"negative count":  func(s []Subtopology) { s[1].RepartitionSourceTopics[0].NumPartitions = -1 },
		"index":           func(s []Subtopology) { s[0].CopartitionGroups = []copartition{{SourceTopics: []int16{1}}} },
		"too large": func(s []Subtopology) {
			s[0].SourceTopicRegex = slices.Repeat([]string{strings.Repeat("t", 1000)}, maxTopology/1000)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			change(w.topology.Subtopologies)
			w.refused(w.request(w.add("a")), ErrInvalidTopology)
		})
	}
}

func TestAStatusFitsIntoAResponse(t *testing.T) {
	w := newWorld(t, 1)
	w.topology.Subtopologies[0].SourceTopics[0] = strings.Repeat("t", math.MaxInt16)
	w.add("a")
	w.rest()

	problem := w.g.layout.problem
	if problem == nil || problem.StatusCode != StatusMissingSources || len(problem.StatusDetail) > math.MaxInt16 {
		t.Errorf("got %.100v", problem)
	}
}

func TestOldMetadataStopNoApplication(t *testing.T) {
	for _, topics := range []map[string]int32{nil, {"in": 2}, {"in": 1, "re": 1, "log": 1}} {
		w := newWorld(t, 2)
		a := w.add("a")
		w.rest()
		w.g = w.load()
		w.setTopics(topics)
		hb := w.request(a)
		hb.Confirmed = false
		w.refused(hb, ErrUnconfirmed)
		w.want("the target", w.g.target["a"], a.owned)
	}
}

func TestTopologyChangesWhenNobodyRuns(t *testing.T) {
	w := newWorld(t, 2)
	a, b, c := w.add("a"), w.add("b"), w.add("c")
	a.instance = &a.id
	w.beat(a)
	s := w.topology.Subtopologies
	s[1].StateChangelogTopics[0].ReplicationFactor = 3
	s[0], s[1] = s[1], s[0]
	w.beat(b)
	w.topology.Subtopologies = s[1:]
	w.leave(a, away)
	w.refused(w.request(c), consumer.ErrInvalidRequest)
	w.leave(b, -1)
	w.beat(c)
	w.want("the tasks", c.owned, tasks{{"0", 0}: active, {"0", 1}: active})
}

func TestLargestGroupTakesTheMemoryThatItCounts(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	w, before := newWorld(t, 100), heap()
	w.topology = &Topology{}
	for i := range maxTasks / 100 {
		w.topology.Subtopologies = append(w.topology.Subtopologies, Subtopology{SubtopologyID: strconv.Itoa(i), SourceTopics: []string{"in"}})
	}
	w.refused(w.request(w.add("a")), nil)
	w.want("tasks", len(w.g.holders), maxTasks)
	if used := heap() - before; used > w.g.Bytes() || w.g.Bytes() > 40<<20 {
		t.Errorf("it takes %d bytes, and counts %d", used, w.g.Bytes())
	}
	w.env.MaxBytes = w.g.Bytes()
	w.refused(w.request(w.add("b")), consumer.ErrNoMemory)
}

func TestMemberWithAnEarlierTopologyEpochIsToldSo(t *testing.T) {
	w := newWorld(t, 2)
	w.topology.Epoch = 2
	current := w.add("a")
	w.rest()

	w.topology = counting()
	w.topology.Epoch = 1
	statuses := w.beat(w.add("b")).Status
	w.want("the number of its statuses", len(statuses), 1)
	w.want("its status", statuses[0].StatusCode, StatusStaleTopology)
	w.want("the statuses of the other member", len(w.beat(current).Status), 0)
	w.want("the group's topology epoch", w.load().topology.Epoch, 2)

	w.topology.Epoch = 3
	w.refused(w.request(w.add("c")), consumer.ErrInvalidRequest)
}

// Such a member would be assigned tasks that it can't run.
func TestMemberWithAnEarlierEpochAndOtherTasksIsRefused(t *testing.T) {
	w := newWorld(t, 4)
	w.topology.Epoch = 2
	w.add("a")
	w.rest()

	w.topology = &Topology{Epoch: 1, Subtopologies: []Subtopology{{SubtopologyID: "0", SourceTopics: []string{"in"}}}}
	w.refused(w.request(w.add("b")), consumer.ErrInvalidRequest)
}
