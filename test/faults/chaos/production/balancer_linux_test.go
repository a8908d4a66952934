package production

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/test/support/harness"
)

// balancerState is what shows the balancer's work at one time.
type balancerState struct {
	// replicas has the nodes of each TOPIC-PARTITION, with its preferred leader first. The scratch topic is left out.
	replicas map[string][]int32
	// logged has the balancer's log lines so far, which also cover the scratch topic and moves that were undone.
	logged []string
}

func (p *profile) listTopics() (topics kadm.TopicDetails) {
	p.await(func() error {
		client, err := p.operator.newClient(p.t.Context(), "metadata")
		if err != nil {
			return err
		}
		defer client.Close()

		topics, err = kadm.NewClient(client).ListTopicsWithInternal(p.t.Context())
		return err
	})
	return topics
}

func (p *profile) observeBalancer() balancerState {
	state := balancerState{replicas: map[string][]int32{}}
	p.listTopics().EachPartition(func(d kadm.PartitionDetail) {
		if d.Topic != scratchTopic {
			state.replicas[fmt.Sprint(d.Topic, "-", d.Partition)] = d.Replicas
		}
	})

	for _, line := range p.linesOfNodes("log") {
		if strings.Contains(line, `msg="reassigning partitions automatically"`) {
			state.logged = append(state.logged, line)
		}
	}
	return state
}

// checkBalancerRested checks that no replica has moved since the last check, or since awaitBalanced.
func (p *profile) checkBalancerRested(step string) {
	before := p.balancer
	p.balancer = p.observeBalancer()

	for partition, was := range before.replicas {
		if is := p.balancer.replicas[partition]; !sameNodes(was, is) {
			p.t.Errorf("%s: %s has moved from %v to %v", step, partition, was, is)
		}
	}

	for _, line := range p.balancer.logged {
		// A change of the preferred leader copies no data. A scratch topic that was created while a rack was down
		// must move into that rack later, and the comparison above finds any other topic that does.
		onlyLeaders := strings.Contains(line, string(placement.Leaders))
		repairsRacks := strings.Contains(line, string(placement.Racks))

		switch {
		case slices.Contains(before.logged, line):
			continue
		case onlyLeaders || repairsRacks:
			p.t.Logf("%s: %s", step, line)
		default:
			p.t.Errorf("%s: the balancer has not rested: %s", step, line)
		}
	}
}

func sameNodes(a, b []int32) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// awaitBalanced ends a step that calls for moves. It waits until none is planned or in progress.
func (p *profile) awaitBalanced() {
	p.await(func() error {
		// In this order, a move that begins between two questions is not missed.
		return errors.Join(p.checkNoNodeIsDue(), p.checkNoMoveIsPlanned(), p.checkNoMoveIsInProgress())
	})
	p.balancer = p.observeBalancer()
}

// checkNoNodeIsDue asks whether the controller has finished with the added nodes. Until then, an empty plan says little,
// because each nightly job changes the nodes' shares.
func (p *profile) checkNoNodeIsDue() error {
	client, err := p.operator.newClient(p.t.Context(), "placement")
	if err != nil {
		return err
	}
	defer client.Close()

	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(adminapi.PlacementTag, nil)
	for _, shard := range client.RequestSharded(p.t.Context(), req) {
		if shard.Err != nil {
			continue
		}
		inputs, err := adminapi.Get[adminapi.Placement](&shard.Resp.(*kmsg.DescribeLogDirsResponse).UnknownTags, adminapi.PlacementTag)
		if err != nil {
			continue
		}

		for id, node := range inputs.Nodes {
			if node.WaitMillis == 0 {
				return fmt.Errorf("node %d is still to get its share", id)
			}
		}
		return nil
	}
	return errors.New("the controller has not responded")
}

func (p *profile) checkNoMoveIsPlanned() error {
	out, err := p.run(admin, "cluster", "balance", "-o", "json")
	if err != nil {
		return err
	}

	var plan []struct {
		Topic, Why string
		From, To   []int32
	}
	harness.Check(p.t, json.Unmarshal([]byte(out), &plan))

	for _, move := range plan {
		if !sameNodes(move.From, move.To) {
			return fmt.Errorf("the balancer plans %+v", move)
		}
	}
	return nil
}

func (p *profile) checkNoMoveIsInProgress() error {
	client, err := p.operator.newClient(p.t.Context(), "reassignments")
	if err != nil {
		return err
	}
	defer client.Close()

	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(p.t.Context(), client)
	if err != nil {
		return err
	}
	if len(resp.Topics) > 0 {
		return fmt.Errorf("%s is being reassigned", resp.Topics[0].Topic)
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
