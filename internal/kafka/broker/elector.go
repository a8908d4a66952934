package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// elector runs the preferred and unclean leader elections that clients request.
type elector struct {
	env         *request.Env
	view        *clusterView
	nodeConfigs *nodeConfigs

	actions        Elections
	attemptTimeout time.Duration   // bounds one attempt to transfer leadership
	clusterWide    *capacity.Limit // the running requests for all partitions, up to maxElections
}

// transferAttempts is how often a leader is asked to transfer leadership, with Config.LeaderWait for
// each attempt. Raft gives a transfer up after an election timeout, and does not report that.
const transferAttempts = 3

// maxElections limits concurrent requests for all partitions, each of which holds memory for every
// partition. That memory is not counted as response memory, because an election may take minutes.
const maxElections = 4

// everyPartition returns a request for all partitions.
func (el *elector) everyPartition(img *metadata.Image) []kmsg.ElectLeadersRequestTopic {
	var out []kmsg.ElectLeadersRequestTopic
	for _, name := range el.view.sortedTopics(img) {
		t := kmsg.NewElectLeadersRequestTopic()
		t.Topic = name
		for _, p := range img.Topics.At(name).Partitions {
			t.Partitions = append(t.Partitions, p.Index)
		}
		out = append(out, t)
	}
	return out
}

// elect makes the preferred replica of a partition its leader. It returns nil once that replica
// leads.
func (el *elector) elect(ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image, topic string, index int32, kind int8) error {
	t := img.Topics.At(topic)
	if t == nil {
		return request.Coded(kerr.UnknownTopicOrPartition, "No such topic as "+request.ShortName(topic))
	}
	if index < 0 || int(index) >= len(t.Partitions) {
		return request.Coded(kerr.UnknownTopicOrPartition, fmt.Sprintf("No such partition as %s-%d", topic, index))
	}
	p := t.Partitions[index]
	racks := el.nodeConfigs.configLayers(img).Topic(t.Configs).List(config.LeaderRacks)
	preferred := img.PreferredLeader(p, racks, func(node int32) bool { return request.Healthy(el.env.Cluster, node) })
	liveLeader := func() int32 {
		node, _ := el.env.Cluster.Leader(p.Group)
		if node >= 0 && !el.env.Cluster.Live(node) {
			return -1
		}
		return node
	}
	leader := liveLeader()
	switch {
	case kind == electUnclean && leader >= 0:
		return request.Coded(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	case kind == electUnclean:
		return request.Coded(kerr.EligibleLeadersNotAvailable, "A leader is elected as soon as a majority "+
			"of the partition's replicas can be reached. Bring their nodes back, or give them up with chronik cluster elect --unclean.")
	case leader == preferred:
		return request.Coded(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	case !el.env.Cluster.Live(preferred):
		return preferredUnavailable("Broker %d can't be reached.", preferred)
	case el.env.Cluster.Health().IsDegraded(preferred):
		return preferredUnavailable("Broker %d is degraded: see chronik cluster status.", preferred)
	case slices.Contains(img.Avoided(), preferred):
		return preferredUnavailable("Broker %d lacks a listener that the other brokers have.", preferred)
	case leader < 0:
		return preferredUnavailable("The partition has no leader to transfer leadership from. Try again when one is elected.")
	}
	for range transferAttempts {
		if leader >= 0 {
			if err := el.transferLeadership(ctx, rc, may, leader, topic, p, preferred); err != nil {
				return err
			}
		}
		if rc.FromPeer {
			return nil // the node that asked waits for the new leader
		}
		attempt, cancel := clock.WithTimeout(ctx, el.env.Clock, el.attemptTimeout)
		err := el.env.Cluster.Await(attempt, func() bool { return liveLeader() == preferred })
		cancel()
		if leader = liveLeader(); err == nil || leader == preferred {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
	}
	return preferredUnavailable("Broker %d did not become the leader in time; it may lag behind.", preferred)
}

// preferredUnavailable returns the error of a failed preferred election, with Kafka's text and then the cause.
func preferredUnavailable(format string, args ...any) error {
	cause := fmt.Sprintf(format, args...)
	return request.Coded(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available. "+cause)
}

// transferLeadership makes the current leader's node begin the transfer.
func (el *elector) transferLeadership(
	ctx context.Context, rc *request.Context, may access.Permit, leader int32, topic string, p *metadata.Partition, to int32,
) error {
	if leader == el.env.Cluster.NodeID() {
		if el.actions.TransferLeadership != nil {
			el.actions.TransferLeadership(p.Group, to)
		}
		return nil
	}
	if rc.FromPeer {
		return request.Coded(kerr.NotLeaderForPartition, "The leadership has moved to another node. Try again.")
	}
	ask := kmsg.NewPtrElectLeadersRequest()
	ask.Version = 2
	ask.TimeoutMillis = 5000
	ask.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{p.Index}}}
	answer, err := el.env.AskPeer(ctx, may, leader, ask)
	if err != nil {
		return preferredUnavailable("%v", err)
	}
	for _, t := range answer.(*kmsg.ElectLeadersResponse).Topics {
		for _, r := range t.Partitions {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil && err != kerr.ElectionNotNeeded {
				return err
			}
		}
	}
	return nil
}
