package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// checkPeerAuthentication refuses a change that begins to enforce ACLs while a node accepts
// unauthenticated peers (config.AllowsUnauthenticatedPeers): requests from peers bypass authorization. A cluster
// that enforces ACLs already keeps running, and its nodes log an error.
func (b *Broker) checkPeerAuthentication(ctx context.Context, img *metadata.Image, a alteration) error {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || b.guard.Settings(img).Mode == config.AuthorizerEnforce {
		return nil
	}
	if next, err := b.accessAfter(img, a); err != nil || next.Mode != config.AuthorizerEnforce {
		return err
	}
	open, err := b.openNodes(ctx, img)
	if len(open) == 0 {
		return err
	}
	return request.Coded(kerr.InvalidRequest, fmt.Sprintf("ACLs would protect nothing: "+
		"any program that reaches the port for other nodes (--raft-addr) of node %s can join the cluster "+
		"without a certificate, and read everything. "+
		"Start every node with --certs-dir (chronik cert node makes certificates), and without --peer-tls=optional. Then try again.", strings.Join(open, ", ")))
}

// openNodes returns the ids of the live nodes that accept unauthenticated peers. Nodes of earlier
// releases do not report this.
func (b *Broker) openNodes(ctx context.Context, img *metadata.Image) (open []string, err error) {
	values, err := b.configOfNodes(ctx, img, config.NodePorts)
	for _, id := range slices.Sorted(maps.Keys(values)) {
		if slices.ContainsFunc(values[id], config.AllowsUnauthenticatedPeers) {
			open = append(open, strconv.Itoa(int(id)))
		}
	}
	return open, err
}

// configOfNodes returns the values that a broker config has been given on each live node, whether
// they are in force or not. It returns an error as well if a live node does not answer in time.
func (b *Broker) configOfNodes(ctx context.Context, img *metadata.Image, name string) (all map[int32][]string, silent error) {
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, configsVisible)
	defer cancel()
	var mu sync.Mutex
	all = map[int32][]string{}
	var asks []func()
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		if id == b.env.Cluster.NodeID() || !b.env.Cluster.Live(id) {
			continue
		}
		asks = append(asks, func() {
			values, err := b.configOfNode(ctx, id, name)
			mu.Lock()
			defer mu.Unlock()
			all[id] = values
			if err != nil && b.env.Cluster.Live(id) {
				b.env.Logger.Warn("can't read a config of another node, which an authorization check needs", "node", id, "config", name, "error", err)
				silent = request.Coded(kerr.RequestTimedOut, fmt.Sprintf("Node %d has not reported its config %s, on which this change depends. Try again.", id, name))
			}
		})
	}
	request.InParallel(b.env.Clock, asks, request.ParallelLookups)
	l := b.configLayers(img)
	for _, layer := range []map[string]string{l.Broker, l.Cluster, l.Static} {
		if v, ok := layer[name]; ok {
			all[b.env.Cluster.NodeID()] = append(all[b.env.Cluster.NodeID()], v)
		}
	}
	return all, silent
}

func (b *Broker) configOfNode(ctx context.Context, node int32, name string) (values []string, err error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(4)
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(node)), ConfigNames: []string{name}},
	}
	answer, err := b.env.AskPeer(ctx, access.OwnPermit, node, req)
	// A node that has just started may be live before this node has connected to it.
	for errors.Is(err, transport.ErrPeerDown) && b.env.Cluster.Live(node) && ctx.Err() == nil {
		next, stop := clock.After(b.env.Clock, request.ReachPause)
		clock.Select(b.env.Clock, next, ctx.Done())
		stop()
		answer, err = b.env.AskPeer(ctx, access.OwnPermit, node, req)
	}
	if _, refused := errors.AsType[*transport.RemoteError](err); refused && b.env.Forwarder.PeerVersion(node) < transport.ConsoleVersion {
		return nil, nil // nodes of an earlier release answer such a request only to clients
	}
	if err != nil {
		return nil, err
	}
	for _, r := range answer.(*kmsg.DescribeConfigsResponse).Resources {
		for _, c := range r.Configs {
			for _, s := range c.ConfigSynonyms {
				if s.Value != nil {
					values = append(values, *s.Value)
				}
			}
		}
	}
	return values, nil
}
