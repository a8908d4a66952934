package balancer

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// roundOf returns a round of node 2, in a cluster whose nodes 1 to 4 are in the racks a to d. Each word of a topic is a
// partition: the digits of its replicas' nodes, a colon, and its leader. The second topic is internal.
func roundOf(down int32, topics ...string) *round {
	b := metadata.NewBuilder(metadata.Empty())
	for id := range int32(4) {
		b.PutNode(&metadata.Node{ID: id + 1, Rack: string('a' + id)})
	}

	leaders := map[uint64]int32{}
	for i, words := range topics {
		t := &metadata.Topic{Name: string(rune('t' + i)), Internal: i == 1}
		for j, word := range strings.Fields(words) {
			p := &metadata.Partition{Index: int32(j), Group: b.TakeGroup()}
			nodes, leader, _ := strings.Cut(word, ":")
			for _, digit := range nodes {
				p.Replicas = append(p.Replicas, metadata.Replica{ID: b.TakeReplica(), Node: digit - '0'})
			}
			leaders[p.Group] = int32(leader[0] - '0')
			t.Partitions = append(t.Partitions, p)
		}
		b.PutTopic(t)
	}

	return &round{
		img: b.Build(), self: 2,
		serves: func(node int32) bool { return node != down },
		lags:   func(uint64, int32) bool { return false },
		share:  func(int32) (int, bool) { return 100, false },
		leader: func(raftGroup uint64) int32 { return leaders[raftGroup] },
	}
}

// digits lists the nodes in ascending order.
func digits(leaders map[uint64]int32) string {
	var nodes []rune
	for _, node := range leaders {
		nodes = append(nodes, '0'+node)
	}
	slices.Sort(nodes)
	return string(nodes)
}

func TestWhoStandsInForNode1(t *testing.T) {
	const skewed = "123:2 123:2 231:2 312:3"
	lags := func(r *round) { r.lags = func(_ uint64, node int32) bool { return node == 3 } }
	returned := func(r *round) { r.serves = func(int32) bool { return true } }
	degraded := func(r *round) {
		returned(r)
		r.share = func(node int32) (int, bool) { return 100 * int(min(node-1, 1)), false }
	}
	inRackB := func(r *round) { r.racks = map[string][]string{"t": {"a", "b"}} }

	for _, c := range []struct {
		name   string
		topics []string
		change func(*round)
		want   string // the leaders of the partitions that node 2 leads now
	}{
		{"a node with too many gives some away", []string{skewed}, nil, "223"},
		{"an even result stays", []string{"123:2 123:3 231:2 312:3"}, nil, "22"},
		{"preferred leaders keep theirs", []string{"231:2 231:2 231:2"}, nil, "222"},
		{"topics count together", []string{"123:2 123:2", "312:3", "312:3 312:3"}, nil, "22"},
		{"an internal topic counts alone", []string{"312:3 312:3", "123:2 123:2"}, nil, "23"},
		{"what other nodes give counts too", []string{"124:2 124:2 134:3 134:3 134:3 134:3"}, nil, "22"},
		{"a replica that lags gets none", []string{skewed}, lags, "222"},
		{"nor does a worse rack", []string{skewed}, inRackB, "222"},
		{"nothing moves once the node is back", []string{skewed}, returned, "222"},
		{"a degraded node counts as unavailable", []string{skewed}, degraded, "223"},
	} {
		r := roundOf(1, c.topics...)
		if c.change != nil {
			c.change(r)
		}
		if got := digits(r.standIns()); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestWhoTakesOverFromAStoppingNode(t *testing.T) {
	for _, c := range []struct {
		name, topic, racks string
		down               int32
		want               string
	}{
		{name: "the followers share", topic: "123:1 231:2 231:2 312:3", want: "13"},
		{name: "a node that has just restarted gets more", topic: "123:3 231:2 231:2 312:3", want: "11"},
		{name: "a preferred leader gets its own back", topic: "123:2 123:2 123:1", want: "11"},
		{name: "a node that is down gets none", topic: "123:2 231:2", down: 1, want: "33"},
		{name: "the next preferred rack gets all", topic: "231:2 231:2", racks: "b a", want: "11"},
		{name: "without a follower there is no plan", topic: "2:2 21:2", down: 1, want: ""},
	} {
		r := roundOf(c.down, c.topic)
		r.racks = map[string][]string{"t": strings.Fields(c.racks)}
		if got := digits(r.handOver()); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestWhenLeadershipsAreLeveled(t *testing.T) {
	var w outageWatch
	for _, c := range []struct {
		name           string
		unavailable    []int32
		due            bool
		ledByPreferred int
		want           string // for this round and the next five: L if it levels
	}{
		{"not without an outage", nil, true, 60, "------"},
		{"once the elections are over", []int32{1}, true, 40, "-LLLL-"},
		{"after another failure", []int32{1, 3}, false, 20, "-LLLL-"},
		{"not when a node returns", []int32{1}, false, 20, "------"},
		{"but when it gets leaderships back", []int32{1}, false, 30, "LLLL--"},
		{"not when it loses some", []int32{1}, false, 25, "------"},
		{"and at a rebalance", []int32{1}, true, 25, "LLLL--"},
	} {
		got := []byte("------")
		for i := range got {
			if w.spreadsNow(c.unavailable, c.due && i == 0, func() int { return c.ledByPreferred }) {
				got[i] = 'L'
			}
		}
		if string(got) != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
