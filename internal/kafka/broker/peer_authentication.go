package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// checkPeerAuthentication refuses a change that begins to enforce ACLs while a node accepts
// unauthenticated peers (config.AllowsUnauthenticatedPeers): requests from peers bypass authorization. A cluster
// that enforces ACLs already keeps running, and its nodes log an error.
func (ce *configEditor) checkPeerAuthentication(ctx context.Context, img *metadata.Image, a alteration) error {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || ce.guard.Settings(img).Mode == config.AuthorizerEnforce {
		return nil
	}
	if next, err := ce.accessAfter(img, a); err != nil || next.Mode != config.AuthorizerEnforce {
		return err
	}
	open, err := ce.nodeConfigs.openNodes(ctx, img)
	if len(open) == 0 {
		return err
	}
	return request.Coded(kerr.InvalidRequest, fmt.Sprintf("ACLs would protect nothing: "+
		"any program that reaches the port for other nodes (--raft-addr) of node %s can join the cluster "+
		"without a certificate, and read everything. "+
		"Start every node with --certs-dir (chronik cert node makes certificates), and without --peer-tls=optional. Then try again.", strings.Join(open, ", ")))
}

// OthersEnforceACLs reports whether another node that answers enforces ACLs because of its own configs.
func (b *Broker) OthersEnforceACLs(ctx context.Context) bool {
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, configsVisible)
	defer cancel()

	var enforces atomic.Bool
	var asks []func()
	for _, id := range slices.Sorted(maps.Keys(b.env.Cluster.Image().Nodes)) {
		if id == b.env.Cluster.NodeID() {
			continue
		}
		asks = append(asks, func() {
			modes, _ := b.nodeConfigs.configOfNode(ctx, id, config.AuthorizerMode)
			classes, _ := b.nodeConfigs.configOfNode(ctx, id, config.AuthorizerClass)
			byClass := len(modes) == 0 && slices.Contains(classes, config.StandardAuthorizer)
			if byClass || slices.Contains(modes, config.AuthorizerEnforce) {
				enforces.Store(true)
			}
		})
	}
	request.InParallel(b.env.Clock, asks, request.ParallelLookups)
	return enforces.Load()
}
