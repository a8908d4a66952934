package diagnose

import (
	"context"
	"net"
	"strconv"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// RefuseProxyMode returns ErrProxyMode if the cluster shows several nodes as one.
func RefuseProxyMode(ctx context.Context, c *client.Cluster) error {
	nodes, err := Nodes(ctx, c)
	if err != nil || len(nodes) > 1 {
		return err
	}
	o, err := ReadOverview(ctx, c)
	if err == nil && o.ProxyMode() {
		return ErrProxyMode
	}
	return err
}

// SingleEndpoint returns the advertised address of a listener that shows several nodes as one. It returns "" for other
// listeners, if the user may not describe the cluster, and after an error, which the command's own requests will report.
func SingleEndpoint(ctx context.Context, s *client.Cluster) string {
	if len(s.Client.DiscoveredBrokers()) > 1 {
		return ""
	}

	o := &Overview{}
	resp, err := describeCluster().RequestWith(ctx, s.Client)
	if err != nil || len(resp.Brokers) != 1 {
		return ""
	}
	if mayDescribe := adminapi.Has(&resp.UnknownTags, adminapi.HealthTag); !mayDescribe {
		return ""
	}

	front := resp.Brokers[0]
	o.nodes = []*Node{{ID: front.NodeID}}
	if listVoters(ctx, s, o) != nil || !o.ProxyMode() {
		return ""
	}
	return net.JoinHostPort(front.Host, strconv.Itoa(int(front.Port)))
}
