package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// The other nodes are down, and have last registered with the first release.
func TestOnlyAVersionAboveTheOldestWaitsForOtherNodes(t *testing.T) {
	const next = transport.MinProtocolVersion + 1
	img := testImage(3)
	c := newFakeCluster(t, img, 1, func(c *Config) { c.Version = next }).ctl(1)
	ctx := testContext(t)

	wantErr(t, "the first ACL", c.CreateACLs(ctx, []auth.ACL{readACL("t")})[0].Err, nil)
	if got := c.machine.Image().MinVersion; got != transport.MinProtocolVersion {
		t.Errorf("after the first change the cluster takes nodes of version %d", got)
	}
	wantErr(t, "the next version", c.RequireVersion(ctx, next), ErrOlderNode)

	alone := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Version = next }).ctl(1)
	wantErr(t, "the next version on a single node", alone.RequireVersion(ctx, next), nil)
	if got := alone.machine.Image().MinVersion; got != next {
		t.Errorf("the single node takes nodes of version %d", got)
	}
}
