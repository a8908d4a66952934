package partition

import (
	"fmt"
	"slices"
	"testing"
)

// Topics have counters of their own up to a limit. The others are counted together, and nothing is
// counted twice or lost.
func TestTrafficIsCountedByTopicUpToALimit(t *testing.T) {
	m := &Manager{}
	m.traffic = traffic{most: 3, topics: map[string]*topicCounters{}}
	open := func(topic string) *trafficMeter { return &trafficMeter{node: &m.traffic, topic: topic} }
	var all []*trafficMeter
	for i := range 5 {
		for range 2 {
			p := open(fmt.Sprint("t", i))
			p.noteProduced(100, 2)
			p.noteFetched(10)
			all = append(all, p)
		}
	}
	if want := []Traffic{{otherTopics, 400, 8, 40}, {"t0", 200, 4, 20}, {"t1", 200, 4, 20}, {"t2", 200, 4, 20}}; !equalTraffic(m, want) {
		t.Errorf("five topics: %+v, want %+v", m.Traffic(), want)
	}
	// A topic that has left this node makes room for the next.
	all[0].leave()
	if got := m.Traffic(); len(got) != 4 {
		t.Errorf("one of two partitions left: %+v", got)
	}
	all[1].leave()
	open("t9").noteProduced(1, 1)
	if want := []Traffic{{otherTopics, 400, 8, 40}, {"t1", 200, 4, 20}, {"t2", 200, 4, 20}, {"t9", 1, 1, 0}}; !equalTraffic(m, want) {
		t.Errorf("after another topic: %+v, want %+v", m.Traffic(), want)
	}
}

func equalTraffic(m *Manager, want []Traffic) bool {
	got := m.Traffic()
	slices.SortFunc(got, func(a, b Traffic) int { return slices.Compare([]byte(a.Topic), []byte(b.Topic)) })
	return slices.Equal(got, want)
}
