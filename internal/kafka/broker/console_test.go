package broker

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// beforeConsole is what a node sees of others that run a release without a console.
type beforeConsole struct{ Forwarder }

func (beforeConsole) PeerVersion(int32) uint32 { return transport.ConsoleVersion - 1 }

func (b beforeConsole) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if method == rpc.MethodConsole {
		return nil, errors.New("no such method")
	}
	return b.Forwarder.Call(ctx, node, method, body)
}

// While a cluster is upgraded, the console of a new node shows what older nodes lead, to those who
// may see it.
func TestTheConsoleAsksNodesOfAnEarlierRelease(t *testing.T) {
	f, _ := governed(t, 2, "root", "alice", "bob")
	f.nodes[1].b.env.Forwarder = beforeConsole{f.nodes[1].b.env.Forwarder}
	topic := f.topic("t", 1, 2)
	f.allow("alice", auth.Read, auth.Topic, "t")
	askOlder := func(user string, version int16, req kmsg.Request) kmsg.Response {
		t.Helper()
		return askConsole(t, f.nodes[1].b, 2, user, version, req)
	}
	if resp := askOlder("root", 9, produceReq(topic, 0, batch(t, "hello", 1), 1)).(*kmsg.ProduceResponse); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	for user, want := range map[string]int16{"alice": 0, "bob": kerr.TopicAuthorizationFailed.Code} {
		got := askOlder(user, 11, fetchReq(topic, 0, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != want || (want == 0) != (len(got.RecordBatches) > 0) {
			t.Errorf("%s fetches: error %d, %d bytes", user, got.ErrorCode, len(got.RecordBatches))
		}
	}
	hello := kmsg.NewPtrApiVersionsRequest() // the first request on each connection names the node that it is for
	hello.ClientSoftwareName, hello.ClientSoftwareVersion, hello.ClusterID, hello.NodeID = "kgo", "1", &f.img.ClusterID, 2
	if got := askOlder("alice", 5, hello).(*kmsg.ApiVersionsResponse); got.ErrorCode != 0 {
		t.Errorf("the client is sent away: error %d", got.ErrorCode)
	}
	if got := askOlder("alice", 9, kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse); len(got.Brokers) != 2 || got.Topics[0].Partitions[0].Leader != 2 {
		t.Errorf("%+v", got)
	}
	if got := askOlder("root", 4, kmsg.NewPtrDescribeLogDirsRequest()).(*kmsg.DescribeLogDirsResponse); got.ErrorCode == 0 {
		t.Errorf("the directory of this node passes for that of another: %+v", got)
	}
}
