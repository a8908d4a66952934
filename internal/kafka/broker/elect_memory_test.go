package broker

import (
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request names a topic once, and each partition with four bytes. Its cost must not be their product.
func TestElectLeadersDoesNotCopyALongTopicNameForEachPartition(t *testing.T) {
	_, b := newMoving(t)
	partitions := make([]int32, 3000)
	for i := range partitions {
		partitions[i] = int32(i)
	}
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: strings.Repeat("x", 32_000), Partitions: partitions}}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	resp := callAdmin[*kmsg.ElectLeadersResponse](t, b, 2, req)
	runtime.ReadMemStats(&after)

	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 20<<20 {
		t.Errorf("a request of %d bytes allocates %d MiB, and its response has %d bytes",
			len(req.AppendTo(nil)), allocated>>20, len(resp.AppendTo(nil)))
	}
}
