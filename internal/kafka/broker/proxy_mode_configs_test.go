package broker

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// starting stands for connections to nodes that refuse all calls, because they are still starting.
type starting struct{ Forwarder }

func (starting) Call(context.Context, int32, uint16, []byte) ([]byte, error) {
	return nil, &transport.RemoteError{}
}

// In one-address mode clients see one broker. While the node with that broker's id is down, or is
// starting, any node describes the broker's configs.
func TestAnyNodeDescribesTheConfigsOfTheOneBroker(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		f := newFleet(t, 2, func(_ int32, c *Config) {
			if refuses {
				c.Forwarder = starting{c.Forwarder}
			}
		})
		f.edit(func() { f.dead[1] = !refuses })
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = append(req.Resources, describeResource(kmsg.ConfigResourceTypeBroker, "1"))
		if got := ask[*kmsg.DescribeConfigsResponse](f.nodes[2].dial(t, "one"), 4, req).Resources[0]; got.ErrorCode != 0 {
			t.Errorf("starting %t: error %d", refuses, got.ErrorCode)
		}
	}
}

// After node 1 was removed, the one broker stands for node 2. A drain of node 1 that is repeated
// must not empty that node.
func TestADrainOfTheRemovedFirstNodeIsRefused(t *testing.T) {
	f := newFleet(t, 3)
	f.edit(func() { delete(f.img.Nodes, 1) })
	for name, refused := range map[string]bool{config.Drain: true, config.PartitionBalance: false} {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.ValidateOnly = true
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: kmsg.StringPtr("true")}}}}
		got := ask[*kmsg.IncrementalAlterConfigsResponse](f.nodes[3].dial(t, "one"), 1, req).Resources[0]
		if (got.ErrorCode == kerr.InvalidRequest.Code) != refused {
			t.Errorf("%s: error %d", name, got.ErrorCode)
		}
	}
}
