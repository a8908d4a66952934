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

// withEmptyNode returns a cluster whose fourth node has none of ten partitions, and space for seven.
func withEmptyNode(inputs adminapi.Placement) *Overview {
	o := &Overview{topics: []kmsg.MetadataResponseTopic{{Topic: new("t")}}, bytes: map[record.TopicPartition]int64{}}
	for i, rack := range []string{"a", "b", "c", "a"} {
		o.nodes = append(o.nodes, &Node{ID: int32(i + 1), Rack: rack, Up: true, DiskSize: 1000, DiskFree: 370})
	}
	for i := range int32(10) {
		p := kmsg.MetadataResponseTopicPartition{Partition: i, Replicas: []int32{1 + i%3, 1 + (i+1)%3, 1 + (i+2)%3}}
		o.topics[0].Partitions = append(o.topics[0].Partitions, p)
		o.bytes[record.TopicPartition{Topic: "t", Partition: i}] = 10
	}

	var resp kmsg.DescribeLogDirsResponse
	adminapi.Put(&resp.UnknownTags, adminapi.PlacementTag, inputs)
	o.addPlacement(&resp)
	return o
}

func TestAPreviewKnowsPinsAndMemory(t *testing.T) {
	for want, inputs := range map[int]adminapi.Placement{
		5: {},
		3: {Nodes: map[int32]adminapi.NodeCapacity{4: {ReplicaCapacity: 4}}},
		0: {Topics: map[string]adminapi.TopicPlacement{"t": {Pinned: true}}},
	} {
		if rows, _, _ := withEmptyNode(inputs).Plan(); len(rows) != want {
			t.Errorf("%+v: %d moves, want %d", inputs, len(rows), want)
		}
	}
}

func TestTheStatusCountsTheReplicasThatWaitForARack(t *testing.T) {
	o := withEmptyNode(adminapi.Placement{Nodes: map[int32]adminapi.NodeCapacity{3: {Absent: true}}})
	o.node(3).Up = false

	if found := fmt.Sprint(o.Report().Findings); !strings.Contains(found, "3 partitions stay under-replicated") {
		t.Error(found)
	}
}

func TestAForecastSaysWhatWaitsAndWhy(t *testing.T) {
	waiting := map[int32]adminapi.NodeCapacity{}
	for id := range int32(4) {
		waiting[id+1] = adminapi.NodeCapacity{WaitMillis: 5_430_000}
	}

	for _, c := range []struct {
		inputs             adminapi.Placement
		planned, postponed int
		note               string
	}{
		{adminapi.Placement{}, 5, 0, ""},
		{adminapi.Placement{Nodes: waiting}, 0, 5, "copying 5.0 GiB is postponed until the imbalance has lasted long enough, for at least another 1h30m"},
		{adminapi.Placement{RackWaitMillis: 8000}, 0, 5,
			"copying 5.0 GiB is postponed until the rack labels have stopped changing, for at least another 8s"},
		{adminapi.Placement{ManualPauseMillis: 9000}, 5, 0,
			"after a manual reassignment, replicas move only off draining or offline nodes for another 9s"},
	} {
		o := withEmptyNode(c.inputs)
		for _, n := range o.nodes {
			n.DiskSize = 0
		}
		for p := range o.bytes {
			o.bytes[p] = 1 << 30
		}

		rows, bytes, _ := o.Plan()
		f := o.Forecast(bytes, client.Size)
		if len(rows) != c.planned || len(f.Postponed) != c.postponed || strings.Join(f.Notes, "\n") != c.note {
			t.Errorf("%+v: %d moves are planned and %d postponed: %q", c.inputs, len(rows), len(f.Postponed), f.Notes)
		}
	}
}
