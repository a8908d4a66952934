package history

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"
)

func step(n int) time.Time { return time.Unix(1_800_000_000, 0).Add(time.Duration(n) * Step) }

func endsWith(t *testing.T, line [Points]float32, want ...float32) {
	t.Helper()
	if got := line[Points-len(want):]; !slices.Equal(got, want) {
		t.Errorf("the line ends with %v, want %v", got, want)
	}
}

func TestRatesFollowCountersAcrossGapsAndRestarts(t *testing.T) {
	var r Recorder
	for _, s := range [][2]int{{0, 1000}, {1, 1200}, {3, 1400}, {4, 20}} {
		r.Record(step(s[0]), Sample{Traffic: map[string]Counters{"a": {int64(s[1])}, "b": {int64(s[0]) * 20}}})
	}
	of := func(topic string, end int) [Points]float32 {
		return r.Answer(Query{Topics: []string{topic}, End: step(end)}).Lines[RecordsIn]
	}
	endsWith(t, of("a", 4), Unknown, 10, Unknown, 5, 1)
	endsWith(t, of(AllTopics, 4), 11, Unknown, 6, 2)
	endsWith(t, of("idle", 4), 0, Unknown, 0, 0)
	endsWith(t, of("a", 4+Points), Unknown, Unknown)
}

func TestMemoryIsBoundedAndComesBack(t *testing.T) {
	var r Recorder
	many := map[Reader]int64{}
	for i := range 2 * maxSeries {
		many[Reader{strconv.Itoa(i), "t"}] = 1
	}
	r.Record(step(0), Sample{Lags: many})
	late := func(n int) Answer {
		r.Record(step(n), Sample{Lags: map[Reader]int64{{"late", "t"}: 7}})
		return r.Answer(Query{Group: "late", Topics: []string{"t"}, End: step(n)})
	}
	if a := late(1); len(r.series) != maxSeries || !a.Crowded {
		t.Errorf("%d series, crowded: %v", len(r.series), a.Crowded)
	}
	for n := 2; n < Points; n++ {
		late(n)
	}
	if endsWith(t, late(Points).Lines[Lag], Unknown, 7); len(r.series) != 1 {
		t.Errorf("%d series after an hour", len(r.series))
	}
}

func TestNodesAreAddedUpAndThoseThatLackAreNamed(t *testing.T) {
	nodes := map[int32]*Recorder{1: {}, 2: {}}
	s := Sample{Lags: map[Reader]int64{{"g", "a"}: 1, {"g", "b"}: 2, {"g", "hidden"}: 100, {"other", "a"}: 100}}
	for n := range 3 {
		nodes[1].Record(step(n), s)
	}
	nodes[2].Record(step(2), s)
	all, lacking := Gather(t.Context(), Query{Group: "g", Topics: []string{"a", "b"}, End: step(2)}, []int32{1, 2, 3},
		func(_ context.Context, id int32, body []byte) ([]byte, error) {
			if nodes[id] == nil {
				return nil, errors.New("down")
			}
			return nodes[id].HandleCall(body)
		})
	if endsWith(t, all.Lines[Lag], Unknown, 3, 3, 6); !slices.Equal(lacking, []int32{2, 3}) {
		t.Errorf("lacking: %v", lacking)
	}
}
