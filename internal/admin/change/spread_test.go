package change

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestSpreadIsEvenAndKeepsWhatMayStay(t *testing.T) {
	var parts []kadm.PartitionDetail
	for i := range int32(12) {
		parts = append(parts, kadm.PartitionDetail{Topic: "t", Partition: i, Replicas: []int32{1, 2, 3}})
	}
	p, err := spreadOver(parts, racks{1: "", 2: "", 3: "", 4: ""}, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	held, led, moved := map[int32]int{}, map[int32]int{}, 0
	for _, e := range p {
		if len(e.Replicas) != 3 || len(slices.Compact(slices.Sorted(slices.Values(e.Replicas)))) != 3 {
			t.Fatalf("%+v", e)
		}
		led[e.Replicas[0]]++
		for _, r := range e.Replicas {
			held[r]++
			if r == 4 {
				moved++
			}
		}
	}
	for b := int32(1); b <= 4; b++ {
		if held[b] != 9 || led[b] != 3 {
			t.Errorf("node %d holds %d and leads %d", b, held[b], led[b])
		}
	}
	if moved != 9 {
		t.Errorf("%d replicas move, 9 are enough", moved)
	}
	if p, err = spreadOver(parts[:1], racks{1: "", 2: "", 3: ""}, 0, false); err != nil || len(p[0].Replicas) != 3 {
		t.Errorf("%+v %v", p, err)
	}
	if _, err := spreadOver(parts, racks{1: "", 2: ""}, 0, false); err == nil {
		t.Error("three replicas on two nodes passed")
	}
	if p, err = spreadOver(parts, racks{1: "", 2: ""}, 1, false); err != nil || len(p[0].Replicas) != 1 {
		t.Errorf("%+v %v", p, err)
	}
}

// Node 1 is being restarted, so the metadata do not list it.
func TestAPinnedReplicaDoesNotLeaveAnUnlistedNode(t *testing.T) {
	parts := []kadm.PartitionDetail{{Topic: "t", Replicas: []int32{1, 2, 3}}}
	if err := (racks{2: "", 3: "", 4: "", 5: ""}).checkHoldsAll(parts); err == nil {
		t.Error("it may be planned on the other nodes")
	}
}

func TestMoreReplicasGoToOtherRacks(t *testing.T) {
	parts := []kadm.PartitionDetail{{Topic: "t", Replicas: []int32{1}}}
	got, err := spreadOver(parts, racks{1: "a", 2: "a", 3: "b", 4: "c"}, 3, true)
	if err != nil || got[0].Replicas[0] != 1 || slices.Contains(got[0].Replicas, 2) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAPlanNamesOnlyPartitionsThatExist(t *testing.T) {
	topics := kadm.TopicDetails{
		"t":      {Partitions: kadm.PartitionDetails{0: {Replicas: []int32{1, 7}}}},
		"typo":   {Err: kerr.UnknownTopicOrPartition},
		"hidden": {Err: kerr.TopicAuthorizationFailed},
	}
	for _, c := range []struct {
		entry Assignment
		want  string
	}{
		{Assignment{"t", 0, []int32{9}}, "<nil>"}, // The nodes are not known.
		{Assignment{"hidden", 4, []int32{1}}, "<nil>"},
		{Assignment{"t", 1, []int32{1}}, "t-1: UNKNOWN_TOPIC_OR_PARTITION"},
		{Assignment{"typo", 0, []int32{1}}, "typo-0: UNKNOWN_TOPIC_OR_PARTITION"},
	} {
		got := fmt.Sprint(Reassign{Partitions: []Assignment{c.entry}}.mistakes(topics, nil))
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
