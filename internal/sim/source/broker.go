package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// conn is a node's connection to a broker, with one fetch session.
type conn struct {
	*Source
	clock   clock.Clock
	broker  int32
	session []*wanted
	epoch   int32 // the epoch that the session's next request must have
}

// wanted is a partition in a fetch session. start and end are the log start offset and high watermark of the last
// response.
type wanted struct {
	kmsg.FetchRequestTopicPartition
	topic      uuid.UUID
	name       string
	start, end int64
}

// Dial connects a node to the broker at addr, which has the form "source:ID". Any other address means the first broker.
// clk is the node's clock, on which the connection waits.
func (s *Source) Dial(clk clock.Clock, addr string) link.Conn {
	c := &conn{Source: s, clock: clk}
	_, _ = fmt.Sscanf(addr, "source:%d", &c.broker)
	return c
}

// Close implements link.Conn.
func (*conn) Close() {}

// troubled decides at random whether to inject the named fault, and counts the fault if so.
func (c *conn) troubled(how string) bool {
	if c.rand.Float64() >= c.Trouble {
		return false
	}
	c.w.Counts["source: "+how]++
	return true
}

// Ask implements link.Conn.
func (c *conn) Ask(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	if c.Down {
		return nil, clock.Sleep(ctx, c.clock, time.Hour)
	}
	switch r := req.(type) {
	case *kmsg.FetchRequest:
		resp = c.fetch(ctx, r)
	case *kmsg.MetadataRequest:
		resp = c.metadata()
	case *kmsg.ListOffsetsRequest:
		resp = c.offsets(r)
	case *kmsg.DescribeConfigsRequest:
		resp = c.configs(r)
	case *kmsg.DescribeACLsRequest:
		resp = c.acls()
	case *kmsg.ListGroupsRequest:
		resp = c.groups()
	case *kmsg.OffsetFetchRequest:
		resp = c.committed(r)
	case *kmsg.DescribeShareGroupOffsetsRequest:
		resp = c.starts(r)
	case *kmsg.ListConfigResourcesRequest:
		listed := &kmsg.ListConfigResourcesResponse{}
		for id := range c.GroupConfigs {
			listed.ConfigResources = append(listed.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: id})
		}
		resp = listed
	case *kmsg.DescribeClusterRequest:
		resp = r.ResponseKind()
	case *kmsg.FindCoordinatorRequest:
		found := &kmsg.FindCoordinatorResponse{}
		for _, key := range r.CoordinatorKeys {
			found.Coordinators = append(found.Coordinators, kmsg.FindCoordinatorResponseCoordinator{Key: key, Host: "source"})
		}
		resp = found
	default:
		c.w.Fail("a link sends its source a %T", req)
		err = errors.ErrUnsupported
	}
	delay := 5 * time.Millisecond
	if c.troubled("late answers") {
		delay = time.Second
	}
	if c.troubled("broken connections") {
		err = io.ErrUnexpectedEOF
	}
	return resp, cmp.Or(clock.Sleep(ctx, c.clock, engine.Between(c.rand, time.Millisecond, delay)), err)
}

func (c *conn) metadata() kmsg.Response {
	resp := &kmsg.MetadataResponse{ClusterID: new(c.ID), Brokers: []kmsg.MetadataResponseBroker{{Host: "source"}, {NodeID: 1, Host: "source", Port: 1}}}
	for name, t := range c.Topics {
		rt := kmsg.MetadataResponseTopic{Topic: &name, TopicID: t.ID}
		for i, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.MetadataResponseTopicPartition{Partition: int32(i), Leader: p.broker, LeaderEpoch: p.epoch()})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// led returns a partition of t if this broker leads it in the given leader epoch, and otherwise an error code. t may be
// nil.
func (c *conn) led(t *Topic, index, epoch int32) (*Partition, int16) {
	switch {
	case t == nil || int(index) >= len(t.Partitions):
		return nil, kerr.UnknownTopicID.Code
	case t.Partitions[index].broker != c.broker:
		return nil, kerr.NotLeaderForPartition.Code
	case t.Partitions[index].epoch() != epoch:
		return nil, kerr.FencedLeaderEpoch.Code
	}
	return t.Partitions[index], 0
}

func (c *conn) offsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := &kmsg.ListOffsetsResponse{}
	for _, t := range req.Topics {
		rt := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, asked := range t.Partitions {
			p, code := c.led(c.Topics[t.Topic], asked.Partition, asked.CurrentLeaderEpoch)
			out := kmsg.ListOffsetsResponseTopicPartition{Partition: asked.Partition, ErrorCode: code}
			switch {
			case p == nil:
			case asked.Timestamp == -2:
				out.Offset = p.Start
			case req.IsolationLevel == 1:
				out.Offset = p.stable()
			default:
				out.Offset = p.End
			}
			rt.Partitions = append(rt.Partitions, out)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func (c *conn) configs(req *kmsg.DescribeConfigsRequest) kmsg.Response {
	resp := &kmsg.DescribeConfigsResponse{}
	for _, r := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceName: r.ResourceName}
		set, from := cmp.Or(c.Topics[r.ResourceName], &Topic{}).Configs, kmsg.ConfigSourceDynamicTopicConfig
		if r.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			set, from = c.GroupConfigs[r.ResourceName], kmsg.ConfigSourceGroupConfig
		}
		for name, value := range set {
			out.Configs = append(out.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: from})
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

func (c *conn) acls() kmsg.Response {
	resp := &kmsg.DescribeACLsResponse{}
	for _, a := range c.ACLs {
		resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
			ResourceType: kmsg.ACLResourceType(a.Resource.Type), ResourceName: a.Resource.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Resource.Pattern),
			ACLs: []kmsg.DescribeACLsResponseResourceACL{
				{Principal: string(a.Principal), Host: a.Host, Operation: kmsg.ACLOperation(a.Operation),
					PermissionType: kmsg.ACLPermissionType(a.Permission)},
			},
		})
	}
	return resp
}

func (c *conn) groups() kmsg.Response {
	resp := &kmsg.ListGroupsResponse{}
	if c.troubled("coordinators loading") {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
	} else if c.broker == 0 {
		for id := range c.Groups {
			g := kmsg.ListGroupsResponseGroup{Group: id, GroupState: "Empty"}
			if c.Shares[id] {
				g.ProtocolType = "share"
			}
			resp.Groups = append(resp.Groups, g)
		}
	}
	return resp
}

func (c *conn) committed(req *kmsg.OffsetFetchRequest) kmsg.Response {
	resp := &kmsg.OffsetFetchResponse{}
	for _, g := range req.Groups {
		out, all := kmsg.OffsetFetchResponseGroup{Group: g.Group}, c.Groups[g.Group]
		if c.troubled("coordinators loading") {
			out.ErrorCode, all = kerr.CoordinatorLoadInProgress.Code, nil
		}
		for _, tp := range slices.SortedFunc(maps.Keys(all), func(a, b record.TopicPartition) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) }) {
			out.Topics = append(out.Topics, kmsg.OffsetFetchResponseGroupTopic{Topic: tp.Topic, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{
				{Partition: tp.Partition, Offset: all[tp], LeaderEpoch: firstEpoch, Metadata: new(fmt.Sprint("at ", all[tp]))},
			}})
		}
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

// starts returns the start offsets of share groups, from the same data that committed uses for consumer groups.
func (c *conn) starts(req *kmsg.DescribeShareGroupOffsetsRequest) kmsg.Response {
	resp := &kmsg.DescribeShareGroupOffsetsResponse{}
	for _, asked := range req.Groups {
		same := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: asked.GroupID}}}
		g := c.committed(same).(*kmsg.OffsetFetchResponse).Groups[0]
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.Group, ErrorCode: g.ErrorCode}
		for _, t := range g.Topics {
			p := t.Partitions[0]
			starts := []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{{Partition: p.Partition, StartOffset: p.Offset}}
			out.Topics = append(out.Topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Topic, Partitions: starts})
		}
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}
