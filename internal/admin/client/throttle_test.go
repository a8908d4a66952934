package client

import (
	"fmt"
	"testing"
)

// A string in Kafka's protocol has at most 32,767 bytes. If the list of replicas is longer, the
// throttle applies to all replicas of the topic.
func TestManyThrottledReplicasAreAll(t *testing.T) {
	set := map[string]bool{}
	for i := range 10_000 {
		set[fmt.Sprintf("%d:%d", i, i%3)] = true
		if len(set) == 2 {
			if got := joined(set); got != "0:0,1:1" {
				t.Errorf("%q", got)
			}
		}
	}
	if got := joined(set); got != "*" {
		t.Errorf("%d bytes", len(got))
	}
}
