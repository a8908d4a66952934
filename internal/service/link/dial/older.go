package dial

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These are the first request versions that support several groups at once, or that return group states. Kafka has them
// all from 3.0 on.
const (
	manyCoordinators = 4 // KIP-699
	manyOffsets      = 8 // KIP-709
	listedStates     = 4 // KIP-518
)

// Ask implements link.Conn. It asks an older version of Kafka about groups in several requests, and joins the
// responses. The error matches errors.ErrUnsupported if the broker lacks the request.
func (c *Conn) Ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := c.setVersion(req); err != nil {
		return nil, err
	}
	switch r := req.(type) {
	case *kmsg.FindCoordinatorRequest:
		if r.Version < manyCoordinators {
			return c.findEach(ctx, *r)
		}
	case *kmsg.OffsetFetchRequest:
		if r.Version < manyOffsets {
			return c.fetchEach(ctx, *r)
		}
	case *kmsg.ListGroupsRequest:
		if r.Version < listedStates {
			return c.listWithStates(ctx, r)
		}
	}
	return c.send(ctx, req)
}

// findEach sends one FindCoordinator request per group, and merges the responses.
func (c *Conn) findEach(ctx context.Context, req kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	all := &kmsg.FindCoordinatorResponse{}
	for _, key := range req.CoordinatorKeys {
		req.CoordinatorKey = key
		resp, err := c.send(ctx, &req)
		if err != nil {
			return nil, err
		}
		r := resp.(*kmsg.FindCoordinatorResponse)
		all.Coordinators = append(all.Coordinators, kmsg.FindCoordinatorResponseCoordinator{
			Key: key, NodeID: r.NodeID, Host: r.Host, Port: r.Port, ErrorCode: r.ErrorCode,
		})
	}
	return all, nil
}

// fetchEach returns the offsets of the request's groups in all topics.
func (c *Conn) fetchEach(ctx context.Context, req kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	all := &kmsg.OffsetFetchResponse{}
	for _, g := range req.Groups {
		req.Group = g.Group
		resp, err := c.send(ctx, &req)
		if err != nil {
			return nil, err
		}
		r := resp.(*kmsg.OffsetFetchResponse)
		group := kmsg.OffsetFetchResponseGroup{Group: g.Group, ErrorCode: r.ErrorCode}
		for _, t := range r.Topics {
			topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition(p))
			}
			group.Topics = append(group.Topics, topic)
		}
		all.Groups = append(all.Groups, group)
	}
	return all, nil
}

// listWithStates sends ListGroups, and adds the groups' states from DescribeGroups.
func (c *Conn) listWithStates(ctx context.Context, req *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	resp, err := c.send(ctx, req)
	if err != nil {
		return nil, err
	}
	listed := resp.(*kmsg.ListGroupsResponse)
	if len(listed.Groups) == 0 {
		return listed, nil
	}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	for _, g := range listed.Groups {
		describe.Groups = append(describe.Groups, g.Group)
	}
	resp, err = c.Ask(ctx, describe)
	if err != nil {
		return nil, err
	}
	states := map[string]string{}
	for _, g := range resp.(*kmsg.DescribeGroupsResponse).Groups {
		states[g.Group] = g.State
	}
	for i, g := range listed.Groups {
		listed.Groups[i].GroupState = states[g.Group]
	}
	return listed, nil
}
