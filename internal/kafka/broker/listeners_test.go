package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Clients are told the addresses of their own listener. A node without it is not listed, and a
// partition that it leads has no leader for them: error 72, which versions without it have as 5.
func TestClientsAreToldTheAddressesOfTheirListener(t *testing.T) {
	f := newGroupFleet(t, 3)
	f.topic("text", 3)
	for id, at := range map[int32][]metadata.Endpoint{
		2: {{Listener: "SSL", Host: "two", Port: 2}},
		3: {{Listener: "SSL", Host: "three", Port: 3}, {Listener: metadata.PlaintextListener, Host: "open-three", Port: 4}},
	} {
		n := *f.Node(id)
		n.Endpoints = at
		f.setNode(n)
	}
	c := f.nodes[1].dial(t)
	for v := int16(0); v <= 13; v++ {
		resp := ask[*kmsg.MetadataResponse](c, v, metadataReq(false, "text"))
		if len(resp.Brokers) != 2 || resp.Brokers[0].NodeID != 1 || resp.Brokers[1].Host != "open-three" || resp.Brokers[1].Port != 4 {
			t.Errorf("Metadata v%d: brokers %+v", v, resp.Brokers)
		}
		want := int16(72)
		if v < 6 {
			want = 5
		}
		for _, p := range resp.Topics[0].Partitions {
			leader, code := p.Partition+1, int16(0)
			if leader == 2 {
				leader, code = -1, want
			}
			if p.Leader != leader || p.ErrorCode != code {
				t.Errorf("Metadata v%d: partition %d has leader %d and error %d, want %d and %d", v, p.Partition, p.Leader, p.ErrorCode, leader, code)
			}
		}
	}
	if resp := ask[*kmsg.DescribeClusterResponse](c, 1, kmsg.NewPtrDescribeClusterRequest()); len(resp.Brokers) != 2 || resp.Brokers[1].Host != "open-three" {
		t.Errorf("DescribeCluster: %+v", resp.Brokers)
	}
	for id, want := range map[int32]string{1: f.Node(1).KafkaHost, 2: ""} {
		if got := findCoordinator(c, 4, idOf(id, "g"))[0]; got.Host != want || (got.ErrorCode == 15) != (want == "") {
			t.Errorf("the coordinator on node %d: %+v", id, got)
		}
	}
}
