package node

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The registration of a node's earlier process may arrive after that of the present one. The
// cluster must not send clients to the earlier address for ever.
func TestALateRegistrationIsCorrected(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	present := nodes[1].image().Nodes[2]
	earlier := *present
	earlier.KafkaPort, earlier.Rack = nodes[0].image().Nodes[1].KafkaPort, "earlier"
	earlier.RaftAddr = freePeers(t, 1)[0].Addr // the node gets no metadata at this address
	c := nodes[0].core.Load().controller
	if err := c.RegisterNode(t.Context(), earlier); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		img, err := c.Read(t.Context())
		if err == nil && img.Nodes[2].KafkaPort != present.KafkaPort {
			return fmt.Errorf("node 2 is registered with port %d, and listens on %d", img.Nodes[2].KafkaPort, present.KafkaPort)
		}
		return err
	})
}
