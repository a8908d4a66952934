package diagnose

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Only the disks show topics that the user may not describe.
func TestNoNodeIsStoppableWhileADiskIsUnknown(t *testing.T) {
	refusal := func(e *kerr.Error) kgo.ResponseShard {
		return kgo.ResponseShard{Resp: &kmsg.DescribeLogDirsResponse{ErrorCode: e.Code}}
	}
	for name, shard := range map[string]kgo.ResponseShard{
		"no answer": {Err: io.EOF},
		"an error":  refusal(kerr.RequestTimedOut),
	} {
		o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}}}
		shard.Meta.NodeID = 2
		o.addDisks([]kgo.ResponseShard{shard})
		if reason, _, err := o.Stoppable(1); err != nil || reason == "" {
			t.Errorf("%s: reason %q, error %v", name, reason, err)
		}
		if len(o.Report().Findings) == 0 {
			t.Errorf("%s: no findings", name)
		}
	}
}

// A node that does not describe its configs may be drained, and may run any version.
func TestUndescribedConfigsAreNotJudged(t *testing.T) {
	answer := func(node string, code int16, version *string) kgo.ResponseShard {
		return kgo.ResponseShard{Resp: &kmsg.DescribeConfigsResponse{
			Resources: []kmsg.DescribeConfigsResponseResource{{ResourceName: node, ErrorCode: code,
				Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: config.NodeVersion, Value: version}}}}}}
	}
	for want, shards := range map[string][]kgo.ResponseShard{
		"configs of nodes 2 were not checked": {{Err: io.EOF}, answer("2", kerr.RequestTimedOut.Code, nil)},
		"different versions":                  {answer("2", 0, kmsg.StringPtr("1.1"))},
	} {
		for _, shard := range shards {
			o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}}}
			o.addNodeConfigs([]kgo.ResponseShard{answer("1", 0, kmsg.StringPtr("1.0")), shard})
			if found := o.Report().Findings; len(found) != 1 || !strings.Contains(fmt.Sprint(found), want) {
				t.Errorf("findings %v, want %q", found, want)
			}
		}
	}
}

// t-0 is on its way from node 1 to node 2. It relieves the first disk, and fills the second.
func TestAPreviewCountsTheMovesUnderWay(t *testing.T) {
	for name, tc := range map[string]struct{ free1, size2 int64 }{
		"the first disk is relieved": {200, 10_000},
		"the second disk is filled":  {50, 200},
	} {
		o := &Overview{
			nodes: []*Node{{ID: 1, Up: true, DiskSize: 1000, DiskFree: tc.free1},
				{ID: 2, Up: true, DiskSize: tc.size2, DiskFree: tc.size2}, {ID: 3}},
			topics:   []kmsg.MetadataResponseTopic{{Topic: kmsg.StringPtr("t")}},
			Moving:   []client.Move{{Topic: "t", Replicas: []int32{2, 1}, Adding: []int32{2}, Removing: []int32{1}}},
			changing: map[record.TopicPartition][]int32{{Topic: "t", Partition: 0}: {2}},
			bytes:    map[record.TopicPartition]int64{},
		}
		held := kmsg.DescribeLogDirsResponseDirTopic{Topic: "t"}
		for i := range int32(4) {
			p := kmsg.MetadataResponseTopicPartition{Partition: i, Replicas: []int32{1}}
			o.topics[0].Partitions = append(o.topics[0].Partitions, p)
			held.Partitions = append(held.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: i, Size: 100})
			o.bytes[record.TopicPartition{Topic: "t", Partition: i}] = 100
		}
		o.topics[0].Partitions[0].Replicas = o.Moving[0].Replicas
		o.held = map[int32][]kmsg.DescribeLogDirsResponseDirTopic{1: {held}}
		if rows, _, _ := o.Plan(); len(rows) > 0 {
			t.Errorf("%s: %+v", name, rows)
		}
	}
}
