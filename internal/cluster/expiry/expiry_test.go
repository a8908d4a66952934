package expiry

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func TestWhichNodesGiveWay(t *testing.T) {
	now := time.Unix(2e9, 0)
	past := now.Add(-time.Hour)
	soonAfter := past.Add(time.Second)
	future := now.Add(time.Hour)

	for _, test := range []struct {
		name             string
		kind             string
		nodes            []Times // nil for a node that reports nothing
		expired, avoided []int32
	}{
		{"none expired", "", []Times{{"A": future}, {"A": future}}, nil, nil},
		{"one of three", "", []Times{{"A": future}, {"A": past}, {"A": future}}, []int32{1}, []int32{1}},
		{"a single node", "", []Times{{"A": past}}, []int32{0}, nil},
		{"all together", "", []Times{{"A": past}, {"A": soonAfter}, {"A": past}}, []int32{0, 1, 2}, nil},
		{"the first is renewed", "", []Times{{"A": future}, {"A": past}, {"A": past}}, []int32{1, 2}, []int32{1, 2}},
		{"the last to expire keeps its clients", "", []Times{{"A": past}, {"A": now.Add(-time.Minute)}}, []int32{0, 1}, []int32{0}},
		{"all together, and one is down or older", "", []Times{{"A": past}, {"A": soonAfter}, nil}, []int32{0, 1}, nil},
		{"only the peer port", "", []Times{{"A": future, OtherPorts: past}, {"A": future, OtherPorts: future}}, []int32{0}, nil},
		{"a single endpoint", metadata.ProxyMode, []Times{{"A": past}, {"A": future}}, []int32{0}, nil},
		{"a listener of its own", "", []Times{{"A": future, "B": past}, {"A": future}}, []int32{0}, nil},
		{
			"one of two listeners", "",
			[]Times{{"A": future, "B": past}, {"A": future, "B": future}, {"A": future, "B": future}}, []int32{0}, []int32{0},
		},
		{
			"one of two listeners on most nodes", "",
			[]Times{{"A": future, "B": past}, {"A": future, "B": past}, {"A": future, "B": future}}, []int32{0, 1}, nil,
		},
	} {
		c := cluster{nodes: map[int32]*metadata.Node{}, times: map[int32]Times{}, now: now}
		for i, times := range test.nodes {
			n := &metadata.Node{Endpoints: []metadata.Endpoint{{Listener: "A", Kind: test.kind}}}
			if _, has := times["B"]; has {
				n.Endpoints = append(n.Endpoints, metadata.Endpoint{Listener: "B"})
			}
			c.nodes[int32(i)] = n
			c.times[int32(i)] = times
		}

		var expired, avoided []int32
		for _, e := range c.findExpired() {
			expired = append(expired, e.Node)
			if e.Avoided {
				avoided = append(avoided, e.Node)
			}
		}
		if !slices.Equal(expired, test.expired) || !slices.Equal(avoided, test.avoided) {
			t.Errorf("%s: the nodes %v have expired, and %v are avoided", test.name, expired, avoided)
		}
	}
}
