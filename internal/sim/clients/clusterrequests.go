package clients

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// This file has requests about the cluster itself: its nodes, the quorum of its metadata, and
// replication throttles.

// Unregister asks any node to remove another one from the cluster.
func (c *Client) Unregister(node int32) (*kerr.Error, error) {
	k := c.AnyNode()
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = node
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	return typed(resp.(*kmsg.UnregisterBrokerResponse).ErrorCode), nil
}

// Drain asks any node to drain another one.
func (c *Client) Drain(node int32) (refused *kerr.Error, err error) {
	k := c.AnyNode()
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node))
	rc := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	rc.Name, rc.Value = config.Drain, kmsg.StringPtr("true")
	r.Configs = append(r.Configs, rc)
	req.Resources = append(req.Resources, r)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	return typed(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode), nil
}

// Quorum asks any node for the voters and learners of the metadata quorum.
func (c *Client) Quorum() (voters, learners []int32, err error) {
	k := c.AnyNode()
	if k == nil {
		return nil, nil, errRefused
	}
	defer k.Close()
	t := kmsg.NewDescribeQuorumRequestTopic()
	t.Topic, t.Partitions = metadata.MetadataTopic, append(t.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = append(req.Topics, t)
	got, err := k.Ask(req, nil)
	if err != nil {
		return nil, nil, err
	}
	resp := got.(*kmsg.DescribeQuorumResponse)
	if code := typed(resp.ErrorCode); code != nil {
		return nil, nil, code
	}
	p := resp.Topics[0].Partitions[0]
	if code := typed(p.ErrorCode); code != nil {
		return nil, nil, code
	}
	for _, r := range p.CurrentVoters {
		voters = append(voters, r.ReplicaID)
	}
	for _, r := range p.Observers {
		learners = append(learners, r.ReplicaID)
	}
	slices.Sort(voters)
	slices.Sort(learners)
	return voters, learners, nil
}

// SetThrottle asks a node to set the rate of all nodes, and the throttled replicas of topics as
// leaders and as followers. A rate below 0 removes the throttle. k is nil if there is no
// connection.
func (c *Client) SetThrottle(k *Conn, rate int64, among [2]string, topics []string) error {
	if k == nil {
		return errRefused
	}
	defer k.Close()
	c.w.Throttles.Used = true
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	add := func(kind kmsg.ConfigResourceType, resource, name string, values [2]string) {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kind, resource
		for i, side := range checks.Sides {
			rc := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			if rc.Name = side + ".replication.throttled." + name; values[i] == "" {
				rc.Op = kmsg.IncrementalAlterConfigOpDelete
			} else {
				rc.Value = &values[i]
			}
			r.Configs = append(r.Configs, rc)
		}
		req.Resources = append(req.Resources, r)
	}
	number := ""
	if rate >= 0 {
		number = strconv.FormatInt(rate, 10)
	}
	for _, n := range c.w.Members {
		add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(n.ID)), "rate", [2]string{number, number})
	}
	for _, name := range topics {
		add(kmsg.ConfigResourceTypeTopic, name, "replicas", among)
	}
	resp, err := k.Ask(req, nil)
	if err != nil {
		return err
	}
	for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if code := typed(r.ErrorCode); code != nil {
			return code
		}
	}
	return nil
}
