package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// twoDown returns a cluster in which topic a is on node 4 alone, and b on node 5. Both are down.
func twoDown() *Overview {
	on := func(name string, node int32) kmsg.MetadataResponseTopic {
		return kmsg.MetadataResponseTopic{Topic: &name, Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: -1, Replicas: []int32{node}}}}
	}
	return &Overview{
		nodes:         []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3, Up: true}, {ID: 4, Replicas: 1}, {ID: 5, Replicas: 1}},
		topics:        []kmsg.MetadataResponseTopic{on("a", 4), on("b", 5)},
		replicaFaults: replicaFaults{byNode: map[int32][]adminapi.Trouble{1: nil, 2: nil, 3: nil}},
	}
}

// One node may be lost while the other only restarts.
func TestGivingUpOneNodeSparesTheRecordsOfAnother(t *testing.T) {
	var commands []Action
	for _, f := range twoDown().Report().Findings {
		if slices.Contains(f.Action, "--unclean") {
			commands = append(commands, f.Action)
		}
	}
	if len(commands) != 2 || slices.Contains(commands[0], "b") || slices.Contains(commands[1], "a") {
		t.Errorf("the commands are %q", commands)
	}
}

// An empty node whose --peers names no other founds a second cluster, which takes writes.
func TestAnEmptyDirectoryIsAdvisedOnlyWithPeers(t *testing.T) {
	o := twoDown()
	o.topics = nil
	if do := o.Report().Findings[0].Do; !strings.Contains(do, "empty data directory") || !strings.Contains(do, "--peers") {
		t.Error(do)
	}
}

func TestAClaimIsShownWithThePartitionsThatTheUserSees(t *testing.T) {
	o := twoDown()
	o.claims = claims{{Node: 4, Why: "two are needed", Needed: 2}}
	if c, _ := o.Claim(4); c.Why != "two are needed; without a leader: a-0" {
		t.Error(c.Why)
	}
}

func TestEachReasonOfWaitingLettersHasItsOwnPartitions(t *testing.T) {
	o := twoDown()
	for i, topic := range strings.Fields("a b a a a b b") {
		o.replicaFaults.byNode[1] = append(o.replicaFaults.byNode[1],
			adminapi.Trouble{Cause: adminapi.DeadLettersBlocked, Topic: topic, Partitions: []int32{0}, Detail: fmt.Sprint("reason ", i)})
	}
	got := fmt.Sprint(o.Report().Findings)
	for _, want := range []string{"of a-0 (reason 0)", "of b-0 (reason 1)", "of a-0 (reason 4)", "of b-0 (for further reasons"} {
		if !strings.Contains(got, want) || strings.Contains(got, "reason 5") {
			t.Errorf("want %q, and five reasons: %s", want, got)
		}
	}
}
