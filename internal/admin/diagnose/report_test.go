package diagnose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// troubled returns a cluster of five nodes with many problems.
func troubled() *Overview {
	topic := func(name string, leader int32, replicas, isr []int32) kmsg.MetadataResponseTopic {
		return kmsg.MetadataResponseTopic{Topic: &name,
			Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: leader, Replicas: replicas, ISR: isr}}}
	}
	held := func(name string, size int64) kmsg.DescribeLogDirsResponseDirTopic {
		return kmsg.DescribeLogDirsResponseDirTopic{Topic: name,
			Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{Size: size}}}
	}
	return &Overview{
		nodes: []*Node{{ID: 1, Up: true, Rack: "a", DiskSize: 100 << 30, DiskFree: 5 << 30}, {ID: 2, Up: true, Rack: "a"},
			{ID: 3, Up: true, Rack: "b", Replicas: 9}, {ID: 4, Up: true, Rack: "b", Version: "2"}, {ID: 5}},
		topics: []kmsg.MetadataResponseTopic{topic("dead-1", -1, []int32{5, 1, 2}, []int32{5, 1, 2}),
			topic("short", 1, []int32{1, 2, 5}, []int32{1, 2}), topic("single", 1, []int32{1}, []int32{1})},
		held:   map[int32][]kmsg.DescribeLogDirsResponseDirTopic{1: {held("hidden", 9), held("short", 5), held("single", 1)}},
		Paused: true,
	}
}

func TestFindingsNameTheirNextStep(t *testing.T) {
	var got []string
	for _, f := range troubled().Report().Findings {
		got = append(got, fmt.Sprint(f.Step, ":", f.Of))
	}
	want := "[remove node:5 partitions:dead-1 partitions:short retention:short nodes: replicas:single resume:]"
	if fmt.Sprint(got) != want {
		t.Errorf("the steps are\n%v, want\n%s", got, want)
	}
}

// Behind one address, the drained node seems to hold everything and to be the only one.
func TestADrainInProxyModeIsNoFault(t *testing.T) {
	o := troubled()
	o.nodes, o.topics = []*Node{{ID: 1, Up: true, Draining: true, Replicas: 1}}, o.topics[2:]
	for _, proxyMode := range []bool{false, true} {
		o.unlisted = proxyMode
		if r := o.Report(); r.Healthy != proxyMode {
			t.Errorf("one address %v: %+v", proxyMode, r.Findings)
		}
	}
}

// Behind one address, a move names nodes that the list of nodes lacks.
func TestAPreviewTakesAMoveBetweenUnlistedNodes(t *testing.T) {
	o := troubled()
	o.nodes, o.topics = []*Node{{ID: 1, Up: true, Draining: true}}, o.topics[2:]
	o.unlisted, o.topics[0].IsInternal = true, true
	o.Moving = []client.Move{{Topic: "single", Replicas: []int32{1, 2, 4, 3}, Adding: []int32{4}, Removing: []int32{3}}}
	o.changing = map[record.TopicPartition][]int32{{Topic: "single"}: {4}}
	if rows, _, _ := o.Plan(); len(rows) > 1 {
		t.Errorf("one partition has the moves %+v", rows)
	}
}

// A removed node keeps its vote for a moment, and DescribeQuorum lists it as node -1.
func TestTheVoteOfARemovedNodeIsNoFault(t *testing.T) {
	o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3, Up: true}},
		quorum: []int32{-1, 1, 2, 3}, lagging: []int32{-1}}
	if r := o.Report(); !r.Healthy || len(r.Findings) != 1 {
		t.Errorf("%+v", r.Findings)
	}
	if reason, _, err := o.Stoppable(-1); reason == "" {
		t.Errorf("a node may stop although two of four votes would be left (%v)", err)
	}
	o.lagging = []int32{-1, 2}
	if r := o.Report(); r.Healthy || strings.Contains(fmt.Sprint(r.Findings), "-1") {
		t.Errorf("with a lagging node: %+v", r.Findings)
	}
}

func TestNoNodeStopsWhileTheMetadataHasNoLeader(t *testing.T) {
	o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}}, headless: true}
	for _, node := range []int32{-1, 2} {
		if reason, _, _ := o.Stoppable(node); reason == "" {
			t.Errorf("node %d may stop", node)
		}
	}
	o.nodes[1].Up = false
	if reason, _, _ := o.Stoppable(2); reason != "" {
		t.Errorf("the node that is down must wait: %s", reason)
	}
}

func TestDamageOfHiddenTopicsIsNotNamed(t *testing.T) {
	o := troubled()
	for _, held := range o.held[1] {
		held.Partitions[0].UnknownTags.Set(adminapi.DamagedTag, nil)
	}
	if got := o.damage(); got != "2 replicas have corrupt records: short-0 on node 1, single-0 on node 1" {
		t.Error(got)
	}
}

func TestAdvisedCommandsReachTheSameCluster(t *testing.T) {
	f := Finding{Advice: "Run:", Action: Action{"a"}.then("b", "|", "chronik", "c")}.WithFlags([]string{"-b", client.Quoted("[::1]:1")})
	if want := "Run: chronik a -b '[::1]:1' && chronik b -b '[::1]:1' | chronik c -b '[::1]:1'"; f.Do != want {
		t.Error(f.Do)
	}
}

func TestTheOnlyCopyDoesNotStopWhileItGetsReplicas(t *testing.T) {
	o := troubled()
	o.nodes, o.topics = o.nodes[:3], o.topics[2:]
	o.replicaFaults.causes = map[replicaOn]adminapi.Cause{{1, "single", 0}: adminapi.Regrowing}
	for node, waits := range map[int32]bool{-1: true, 1: true, 2: false} {
		if reason, _, _ := o.Stoppable(node); (reason != "") != waits {
			t.Errorf("node %d: %q", node, reason)
		}
	}
}

func TestADrainNamesOnlyItsOwnPartitions(t *testing.T) {
	if found, _ := troubled().Obstacles(3); len(found) > 0 {
		t.Errorf("%+v", found)
	}
}
