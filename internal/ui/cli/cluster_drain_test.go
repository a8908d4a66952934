package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

const rackNote = `the loss of rack "a" would stop 4 partitions`

// dependingOnRack returns a cluster that deserves rackNote.
func dependingOnRack() stillCluster {
	racks := &adminapi.Racks{Losses: []adminapi.RackLoss{{Rack: "a", Partitions: 4}, {Rack: "b"}, {Rack: "c"}}}
	c := stillCluster{nodes: []int32{1, 2}, replicas: []int32{1}}
	c.quorum.CurrentVoters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{ReplicaID: 1}}

	c.amend = func(resp kmsg.Response) {
		if described, ok := resp.(*kmsg.DescribeClusterResponse); ok {
			adminapi.Put(&described.UnknownTags, adminapi.HealthTag, adminapi.Health{Racks: racks})
		}
	}
	return c
}

func TestADrainSaysThatPartitionsDependOnARack(t *testing.T) {
	t.Parallel()
	var errs strings.Builder
	cmd := clusterCommand()
	cmd.SetErr(&errs)

	_, err := dependingOnRack().execute(t, cmd, "drain", "2", "--wait")
	if err != nil || !strings.Contains(errs.String(), rackNote) {
		t.Errorf("%v: %s", err, &errs)
	}
}

func TestARejectedDrainNamesBothDiskLimits(t *testing.T) {
	stuck := placement.Stuck(placement.State{
		Nodes: []placement.Node{
			{ID: 1, Up: true, Leaving: true},
			{ID: 2, Up: true, DiskSize: 400 << 20, DiskFree: 300 << 20, DiskReserve: config.DiskReserve},
		},
		Partitions: []placement.Partition{{Topic: "m", Nodes: []int32{1}, Bytes: 100 << 20}},
	})
	c := stillCluster{nodes: []int32{1, 2}, amend: func(resp kmsg.Response) {
		if altered, ok := resp.(*kmsg.IncrementalAlterConfigsResponse); ok {
			altered.Resources = []kmsg.IncrementalAlterConfigsResponseResource{
				{ErrorCode: kerr.PolicyViolation.Code, ErrorMessage: &stuck[0]},
			}
		}
	}}

	_, err := c.execute(t, clusterCommand(), "drain", "1")
	if text := fmt.Sprint(err); !strings.Contains(text, "90% full") || !strings.Contains(text, "256 MiB") {
		t.Error(text)
	}
}
