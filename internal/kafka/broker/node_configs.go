package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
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

// nodeConfigs reads the broker configs of this node and of the others. It must ask those, because the metadata lacks the
// configs that a node was started with.
type nodeConfigs struct {
	env *request.Env
}

// staticConfigs is implemented by a Cluster that knows the configs this node was started with, by
// their names in Kafka (config.Node.Static). With another Cluster no config has SourceStatic.
type staticConfigs interface{ StaticConfigs() map[string]string }

// configLayers returns the broker configs that apply on this node where a topic or a group has no
// config of its own.
func (nc *nodeConfigs) configLayers(img *metadata.Image) config.Layers {
	l := config.Layers{Broker: img.BrokerConfigs[nc.env.Cluster.NodeID()], Cluster: img.BrokerConfigs[-1]}
	if s, ok := nc.env.Cluster.(staticConfigs); ok {
		l.Static = s.StaticConfigs()
	}
	return l
}

// placeholders is implemented by a Cluster whose static configs may come from config providers
// (config.Node.Placeholders).
type placeholders interface{ Placeholders() map[string]string }

// shownLayers is configLayers for a broker's description, in which clients see placeholders and not their values.
// Topics and groups show the values in force instead. Those are numbers, fixed words and the names of racks and tags,
// on which clients act: a mirror that could not read its source's retention would delete records.
func (nc *nodeConfigs) shownLayers(img *metadata.Image) config.Layers {
	l := nc.configLayers(img)
	if p, ok := nc.env.Cluster.(placeholders); ok && len(p.Placeholders()) > 0 {
		l.Static = maps.Clone(l.Static)
		maps.Copy(l.Static, p.Placeholders())
	}
	return l
}

// isSuperUsersQuery reports whether the config names of a request are those with which a node asks another for its
// super users (mayChangeUsers). That node needs the resolved value.
func isSuperUsersQuery(names []string) bool { return slices.Equal(names, []string{config.SuperUsers}) }

// configOfNodes returns the values that a broker config has been given on each live node, whether
// they are in force or not. It returns an error as well if a live node does not answer in time.
func (nc *nodeConfigs) configOfNodes(ctx context.Context, img *metadata.Image, name string) (all map[int32][]string, silent error) {
	ctx, cancel := clock.WithTimeout(ctx, nc.env.Clock, configsVisible)
	defer cancel()
	var mu sync.Mutex
	all = map[int32][]string{}
	var asks []func()
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		if id == nc.env.Cluster.NodeID() || !nc.env.Cluster.Live(id) {
			continue
		}
		asks = append(asks, func() {
			values, err := nc.configOfNode(ctx, id, name)
			mu.Lock()
			defer mu.Unlock()
			all[id] = values
			if err != nil && nc.env.Cluster.Live(id) {
				nc.env.Logger.Warn("can't read a config of another node, which an authorization check needs", "node", id, "config", name, "error", err)
				silent = request.Coded(kerr.RequestTimedOut, fmt.Sprintf("Node %d has not reported its config %s, on which this change depends. Try again.", id, name))
			}
		})
	}
	request.InParallel(nc.env.Clock, asks, request.ParallelLookups)
	l := nc.configLayers(img)
	for _, layer := range []map[string]string{l.Broker, l.Cluster, l.Static} {
		if v, ok := layer[name]; ok {
			all[nc.env.Cluster.NodeID()] = append(all[nc.env.Cluster.NodeID()], v)
		}
	}
	return all, silent
}

func (nc *nodeConfigs) configOfNode(ctx context.Context, node int32, name string) (values []string, err error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(4)
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(node)), ConfigNames: []string{name}},
	}
	answer, err := nc.env.AskPeer(ctx, access.OwnPermit, node, req)
	// A node that has just started may be live before this node has connected to it.
	for errors.Is(err, transport.ErrPeerDown) && nc.env.Cluster.Live(node) && ctx.Err() == nil {
		next, stop := clock.After(nc.env.Clock, request.ReachPause)
		clock.Select(nc.env.Clock, next, ctx.Done())
		stop()
		answer, err = nc.env.AskPeer(ctx, access.OwnPermit, node, req)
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

// openNodes returns the ids of the live nodes that accept unauthenticated peers.
func (nc *nodeConfigs) openNodes(ctx context.Context, img *metadata.Image) (open []string, err error) {
	values, err := nc.configOfNodes(ctx, img, config.NodePorts)
	for _, id := range slices.Sorted(maps.Keys(values)) {
		if slices.ContainsFunc(values[id], config.AllowsUnauthenticatedPeers) {
			open = append(open, strconv.Itoa(int(id)))
		}
	}
	return open, err
}
