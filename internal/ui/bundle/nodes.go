package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// nodeFiles follow a node's VersionFile. The metrics come last, because they need locks that a stuck node may never release.
var nodeFiles = []string{
	adminapi.SettingsFile, adminapi.LogFile, adminapi.GoroutinesFile, adminapi.HeapFile, adminapi.CPUFile, adminapi.MetricsFile,
}

// routes returns the addresses to try for each node. Its own comes first, which works even if the node is partitioned from
// its peers. Then comes the bootstrap server, which forwards queries to the nodes that this client can't reach.
func (b *Bundle) routes(ctx context.Context) (map[int32][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, b.cluster.Timeout)
	defer cancel()
	bootstrap := b.cluster.Client.OptValue(kgo.SeedBrokers).([]string)[0]
	routes := map[int32][]string{}
	members, err := client.Diagnostics(ctx, b.cluster.Client.SeedBrokers()[0], adminapi.DiagnosticsQuery{})
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, fmt.Errorf("a debug bundle needs an administrator: %w", err)
	}
	b.add("the bootstrap server's list of nodes", nil, err)
	if members != nil {
		for _, node := range members.Nodes {
			routes[node] = []string{bootstrap}
		}
	}
	brokers, err := diagnose.Nodes(ctx, b.cluster)
	b.add("the addresses of the nodes", nil, err)
	for _, broker := range brokers {
		// The broker of single-endpoint mode may have an id that no node has.
		if members == nil || routes[broker.ID] != nil {
			routes[broker.ID] = slices.Compact([]string{broker.Address, bootstrap})
		}
	}
	return routes, nil
}

func (b *Bundle) collectNode(ctx context.Context, node int32, addresses []string) {
	var first error
	for _, address := range addresses {
		err := b.collectThrough(ctx, node, address)
		if err == nil {
			return
		}
		first = cmp.Or(first, err)
	}
	b.add(fmt.Sprint("node-", node), nil, first)
}

// collectThrough returns an error if the node does not respond through the address. It opens its own connection, because
// the requests on one connection are answered in order, and all CPU profiles should cover the same time.
func (b *Bundle) collectThrough(ctx context.Context, node int32, address string) error {
	timeout := b.cluster.Timeout + b.cpuProfile
	overhead := kgo.RequestTimeoutOverhead(min(max(timeout, time.Second), 15*time.Minute)) // The client accepts only this range.
	cl, err := kgo.NewClient(append(slices.Clone(b.cluster.Client.Opts()), kgo.SeedBrokers(address), overhead)...)
	if err != nil {
		return err
	}
	defer cl.Close()
	dir := fmt.Sprintf("node-%d/", node)
	fetch := func(file string) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		q := adminapi.DiagnosticsQuery{Node: node, File: file, ProfileMs: int32(b.cpuProfile.Milliseconds())}
		result, err := client.Diagnostics(ctx, cl.SeedBrokers()[0], q)
		if err == nil {
			b.add(dir+file, result.Content, nil)
		}
		return err
	}
	if err := fetch(adminapi.VersionFile); err != nil {
		return err
	}
	for _, file := range nodeFiles {
		if file == adminapi.CPUFile && b.cpuProfile == 0 {
			continue
		}
		if err := fetch(file); err != nil {
			b.add(dir+file, nil, err)
		}
	}
	return nil
}
