package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shape describes a cluster with one partition. Nodes 1 to 3 vote on its metadata.
type shape struct {
	nodes                           int32
	replicas, down, behind, drained []int32
}

func (s shape) overview() *Overview {
	o := &Overview{quorum: []int32{1, 2, 3}}
	for id := int32(1); id <= s.nodes; id++ {
		n := &Node{ID: id, Up: !slices.Contains(s.down, id), Draining: slices.Contains(s.drained, id)}
		if slices.Contains(s.replicas, id) {
			n.Replicas = 1
		}
		o.nodes = append(o.nodes, n)
	}
	p := kmsg.MetadataResponseTopicPartition{Replicas: s.replicas, ISR: without(s.replicas, s.behind)}
	o.topics = []kmsg.MetadataResponseTopic{{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{p}}}
	return o
}

func TestANodeIsIndispensableOnlyIfWaitingHelps(t *testing.T) {
	type ids = []int32
	for name, c := range map[string]struct {
		shape
		want string
	}{
		"all is well":           {shape{nodes: 3, replicas: ids{1, 2, 3}}, ""},
		"another is down":       {shape{nodes: 3, replicas: ids{1, 2, 3}, down: ids{1}}, "t-0"},
		"another is behind":     {shape{nodes: 3, replicas: ids{1, 2, 3}, behind: ids{1}}, "t-0"},
		"it is behind itself":   {shape{nodes: 3, replicas: ids{1, 2, 3}, behind: ids{3}}, ""},
		"the majority is lost":  {shape{nodes: 3, replicas: ids{1, 2, 3}, down: ids{1, 2}}, ""},
		"a single replica":      {shape{nodes: 3, replicas: ids{3}}, ""},
		"only the metadata":     {shape{nodes: 3, replicas: ids{3}, down: ids{1}}, "metadata"},
		"one of five is down":   {shape{nodes: 5, replicas: ids{1, 2, 3, 4, 5}, down: ids{5}}, ""},
		"a partition elsewhere": {shape{nodes: 5, replicas: ids{1, 4, 5}, behind: ids{4, 5}}, ""},
	} {
		got := c.overview().Indispensable(3)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRolloutsThatTakeTheMajorityAreRefused(t *testing.T) {
	type ids = []int32
	three := ids{1, 2, 3}
	for name, c := range map[string]struct {
		shape
		Rollout
		want string
	}{
		"a restart":                   {shape{nodes: 3, replicas: three}, Rollout{3, true}, ""},
		"the first is down":           {shape{nodes: 3, replicas: three, down: ids{1}}, Rollout{3, true}, "node 1 is down"},
		"the last is repaired":        {shape{nodes: 3, replicas: three, down: ids{3}}, Rollout{3, true}, ""},
		"a replica is behind":         {shape{nodes: 3, replicas: three, behind: ids{2}}, Rollout{3, true}, "restart-ready"},
		"growth while one is down":    {shape{nodes: 3, replicas: three, down: ids{1}}, Rollout{4, false}, ""},
		"no drain":                    {shape{nodes: 4, replicas: three}, Rollout{1, false}, "drain 4"},
		"an unfinished drain":         {shape{nodes: 4, replicas: ids{2, 3, 4}, drained: ids{4}}, Rollout{3, false}, "drain 4"},
		"a finished drain":            {shape{nodes: 4, replicas: three, drained: ids{4}}, Rollout{3, false}, ""},
		"two of three voters leave":   {shape{nodes: 3, replicas: ids{1}, drained: ids{2, 3}}, Rollout{1, false}, "one node at a time"},
		"one leaves and one restarts": {shape{nodes: 3, replicas: ids{1}, drained: ids{3}}, Rollout{2, true}, "step of its own"},
		"a forgotten removal":         {shape{nodes: 4, replicas: three, down: ids{4}}, Rollout{3, true}, "remove 4"},
	} {
		got := c.overview().Against(c.Rollout)
		if (got == nil) != (c.want == "") || got != nil && !strings.Contains(got.Text, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestWithoutALoginNoSecondNodeIsStopped(t *testing.T) {
	for nodes, refused := range map[string]bool{"+++": false, "+-+": true, "-++--": true, "++-": false, "--+": false, "---": false} {
		var up []bool
		for _, sign := range nodes {
			up = append(up, sign == '+')
		}
		if got := (Rollout{Restarts: true}).AgainstBlindly(up); (got != nil) != refused {
			t.Errorf("%s: got %+v", nodes, got)
		}
		if got := (Rollout{}).AgainstBlindly(up); got != nil {
			t.Errorf("%s without a restart: got %+v", nodes, got)
		}
	}
}
