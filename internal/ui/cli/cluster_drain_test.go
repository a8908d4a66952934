package cli

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

const rackNote = `the loss of rack "a" would stop 4 partitions`

// dependingOnRack returns a cluster that deserves rackNote. Its first oldAnswers descriptions lack the racks, like
// those of release 0.6.0.
func dependingOnRack(oldAnswers int32) stillCluster {
	racks := &adminapi.Racks{Losses: []adminapi.RackLoss{{Rack: "a", Partitions: 4}, {Rack: "b"}, {Rack: "c"}}}
	c := stillCluster{nodes: []int32{1, 2}, replicas: []int32{1}}
	c.quorum.CurrentVoters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{ReplicaID: 1}}

	var answers atomic.Int32
	c.amend = func(resp kmsg.Response) {
		described, ok := resp.(*kmsg.DescribeClusterResponse)
		if !ok {
			return
		}
		if count := answers.Add(1); count > oldAnswers {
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

	_, err := dependingOnRack(0).execute(t, cmd, "drain", "2", "--wait")
	if err != nil || !strings.Contains(errs.String(), rackNote) {
		t.Errorf("%v: %s", err, &errs)
	}
}

func TestAnUpgradedNodeIsAskedAboutRacks(t *testing.T) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(dependingOnRack(2).listen(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	cluster := client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}
	o, err := diagnose.ReadOverview(t.Context(), &cluster)
	if err != nil {
		t.Fatal(err)
	}
	if found := fmt.Sprint(o.Report().Findings); !strings.Contains(found, rackNote) {
		t.Errorf("the findings are %s", found)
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
