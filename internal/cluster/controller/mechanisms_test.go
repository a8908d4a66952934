package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// SUBTRACT starts from the default, and a stored GSSAPI needs the newest peer protocol.
func TestDisablingPlainWithoutAKeytabExcludesNoOlderNode(t *testing.T) {
	for _, peers := range []uint32{7, transport.ProtocolVersion} {
		c := newFakeCluster(t, testImage(3), 1, func(c *Config) {
			c.Version = transport.ProtocolVersion
			c.PeerVersion = func(int32) uint32 { return peers }
		}).ctl(1)
		op := config.Op{Kind: config.OpSubtract, Name: config.SASLMechanisms, Value: new("PLAIN")}
		change := ConfigChange{Resource: Resource{Type: ResourceBroker}, Ops: []config.Op{op}}

		err := c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err
		if img := c.machine.Image(); err != nil || img.MinVersion > 7 {
			t.Errorf("beside version %d: %v; the cluster needs version %d, and has %v", peers, err, img.MinVersion, img.BrokerConfigs[-1])
		}
	}
}
