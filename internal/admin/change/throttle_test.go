package change

import (
	"fmt"
	"testing"
)

// A string in Kafka's protocol has at most 32,767 bytes. If the list of replicas is longer, the
// throttle applies to all replicas of the topic.
func TestManyThrottledReplicasAreAll(t *testing.T) {
	var set []string
	for i := range 10_000 {
		set = append(set, fmt.Sprintf("%d:%d", i, i%3))
		if len(set) == 2 {
			if got := replicaList(set); got != "0:0,1:1" {
				t.Errorf("%q", got)
			}
		}
	}
	if got := replicaList(set); got != "*" {
		t.Errorf("%d bytes", len(got))
	}
}
