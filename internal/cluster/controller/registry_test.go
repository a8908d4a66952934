package controller

import (
	"sync/atomic"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestConfigsThatOlderNodesWouldIgnoreKeepThemOut(t *testing.T) {
	name := config.Guards[1].Validation
	for how, demand := range map[string]func(*Controller) error{
		"a new topic": func(c *Controller) error {
			ask := NewTopic{Name: "new", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{name: "true"}}
			return c.CreateTopics(testContext(t), []NewTopic{ask}, false)[0].Err
		},
		"a group that keeps its jobs": func(c *Controller) error {
			change := ConfigChange{Resource: Resource{Type: ResourceGroup, Name: "g"}, Ops: []config.Op{{Name: config.ShareKeep, Value: new("t:1d")}}}
			return c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err
		},
		"a changed topic": func(c *Controller) error {
			change := ConfigChange{Resource: Resource{Type: ResourceTopic, Name: "t"}, Ops: []config.Op{{Name: name, Value: new("true")}}}
			return c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err
		},
	} {
		var peers atomic.Uint32
		peers.Store(transport.GuardVersion - 1)
		c := newFakeCluster(t, testImage(3), 1, func(c *Config) {
			c.Version = transport.GuardVersion
			c.PeerVersion = func(int32) uint32 { return peers.Load() }
		}).ctl(1)
		mustCreate(t, c, NewTopic{Name: "t", Partitions: 1, ReplicationFactor: 1})
		wantErr(t, how, demand(c), ErrOlderNode)
		peers.Add(1)
		wantErr(t, how, demand(c), nil)
		if got := c.machine.Image().MinVersion; got != transport.GuardVersion {
			t.Errorf("%s: the cluster takes nodes of version %d", how, got)
		}
	}
}
