package diagnose

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// A drain advises to give up records of stuck partitions. So a move to a dead node must not make
// a working partition seem lost, and a move to running nodes must not hide a lost one.
func TestOnlyPartitionsWithoutAMajorityAreStuck(t *testing.T) {
	type ids = []int32
	nodes := []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3, Up: true}, {ID: 8}, {ID: 9}}
	for name, c := range map[string]struct {
		leader                     int32
		replicas, adding, removing ids
		stuck                      bool
	}{
		"an election":                            {-1, ids{1, 2, 8}, nil, nil, false},
		"one of two is dead":                     {-1, ids{1, 8}, nil, nil, true},
		"the only replica moves to a dead node":  {1, ids{8, 1}, ids{8}, ids{1}, false},
		"the replacement of a dead node is dead": {-1, ids{1, 2, 9, 8}, ids{9}, ids{8}, false},
		"the target has taken over":              {1, ids{1, 8}, ids{1}, ids{8}, false},
		"the target has taken over and died":     {-1, ids{8, 1}, ids{8}, ids{1}, true},
		"most previous replicas are dead":        {-1, ids{1, 2, 3, 8, 9}, ids{2, 3}, ids{8, 9}, true},
	} {
		o := &Overview{nodes: nodes, Moving: []client.Move{{Topic: "t", Adding: c.adding, Removing: c.removing}}}
		o.topics = []kmsg.MetadataResponseTopic{{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: c.leader, Replicas: c.replicas}}}}
		if _, got := o.Obstacles(8); got != c.stuck {
			t.Errorf("%s: stuck is %t", name, got)
		}
	}
}
