package controller

import (
	"sync/atomic"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestGroupsExcludeOlderNodesAlsoAfterARestore(t *testing.T) {
	var peers atomic.Uint32
	peers.Store(transport.TokenGroupsVersion - 1)
	c := newFakeCluster(t, testImage(3), 1, func(c *Config) {
		c.Version = transport.TokenGroupsVersion
		c.PeerVersion = func(int32) uint32 { return peers.Load() }
	}).ctl(1)
	enable := func(value string) error {
		change := ConfigChange{Resource: Resource{Type: ResourceBroker}, Ops: []config.Op{set(config.AuthorizerGroups, value)}}
		return c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err
	}
	wantErr(t, "no groups beside older nodes", enable("false"), nil)
	wantErr(t, "groups beside older nodes", enable(" TRUE"), ErrOlderNode)
	peers.Add(1)
	wantErr(t, "groups", enable("true"), nil)

	saved, err := EncodeImage(c.machine.Image())
	wantErr(t, "saving", err, nil)
	restored := metadata.NewBuilder(testImage(3))
	wantErr(t, "restoring", applyUseBucket(restored, &controllerpb.UseBucket{Image: saved}), nil)
	for what, img := range map[string]*metadata.Image{"original": c.machine.Image(), "restored": restored.Build()} {
		if !img.GroupsEnabled() || img.MinVersion != transport.TokenGroupsVersion {
			t.Errorf("the %s cluster: groups %v, nodes from version %d", what, img.GroupsEnabled(), img.MinVersion)
		}
	}
}
