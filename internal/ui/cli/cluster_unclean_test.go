package cli

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const uncleanTag = adminapi.UncleanTag

// The node that has died with the order may be the survivor. A second order would give it up.
func TestAnUncleanElectionIsOrderedOnlyOnce(t *testing.T) {
	var requests atomic.Int32 // the first is the probe
	c := stillCluster{nodes: []int32{1}, replicas: []int32{1}, hangsUp: func(key kmsg.Key) bool {
		return key == kmsg.ElectLeaders && requests.Add(1) == 2
	}}
	_, err := c.execute(t, clusterCommand(), "elect", "--unclean", "m", "--execute")
	if orders := requests.Load() - 1; orders != 1 || err == nil {
		t.Fatalf("the order was sent %d times, and the command ends with %v", orders, err)
	}
}
