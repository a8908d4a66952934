package node

import (
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request names a topic once, and each partition with a few bytes. Its cost must not be their product. The test
// measures the whole process, so it does not run in parallel with others.
func TestAReassignmentDoesNotCopyALongTopicNameForEachPartition(t *testing.T) {
	n := newTestNode(t, 1)
	n.start()
	c := client(t, []*testNode{n})

	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "x" + strings.Repeat("é", 16_000)}}
	for i := range int32(3000) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: i, Replicas: []int32{1}})
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	resp, err := req.RequestWith(testContext(t), c)
	runtime.ReadMemStats(&after)

	if err != nil {
		t.Fatal(err)
	}
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("the error is %v", kerr.ErrorForCode(code))
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 40<<20 {
		t.Errorf("a request of %d bytes allocates %d MiB", len(req.AppendTo(nil)), allocated>>20)
	}
}
