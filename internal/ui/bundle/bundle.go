// Package bundle collects the archive of chronik debug bundle. It is needed when a cluster is in trouble, so all parts are
// collected independently, and a part that fails is only listed as missing.
package bundle

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/clusterfile"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/base/version"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/node/diagnostics"
)

// Bundle is the content of an archive.
type Bundle struct {
	cluster    *client.Cluster
	cpuProfile time.Duration

	mu    sync.Mutex // guards the following fields during Collect
	files map[string][]byte
	// Missing has a line with the reason for each part that is absent or incomplete.
	Missing []string
}

// Collect asks the cluster and all its nodes. The cluster's Timeout bounds each part, and a cpuProfile of 0 omits the CPU
// profiles. It fails only if the user is no administrator, or if ctx ends.
func Collect(ctx context.Context, cluster *client.Cluster, cpuProfile time.Duration) (*Bundle, error) {
	b := &Bundle{cluster: cluster, cpuProfile: cpuProfile, files: map[string][]byte{}, Missing: []string{}}
	routes, err := b.routes(ctx)
	if err != nil {
		return nil, err
	}
	var all sync.WaitGroup
	for node, addresses := range routes {
		all.Go(func() { b.collectNode(ctx, node, addresses) })
	}
	for name, write := range b.clusterParts() {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, cluster.Timeout)
			defer cancel()
			var out bytes.Buffer
			err := write(ctx, &out)
			b.add(name, diagnostics.Redact(out.Bytes()), err)
		})
	}
	all.Wait()
	if len(b.Missing) > 0 {
		slices.Sort(b.Missing)
		b.files["missing.txt"] = diagnostics.Redact([]byte(strings.Join(b.Missing, "\n") + "\n"))
	}
	return b, ctx.Err()
}

// add records the result of a part. An incomplete part has both content and an error.
func (b *Bundle) add(name string, content []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(content) > 0 {
		b.files[name] = content
	}
	if err != nil {
		b.Missing = append(b.Missing, fmt.Sprintf("%s: %v", name, err))
	}
}

// part writes one file about the whole cluster.
type part func(context.Context, io.Writer) error

// clusterParts omits committed offsets, because applications can store any text with them.
func (b *Bundle) clusterParts() map[string]part {
	return map[string]part{
		"cli-version.json":    asJSON(func(context.Context) (version.Build, error) { return version.This(), nil }),
		"status.json":         asJSON(b.status),
		"broker-configs.json": asJSON(b.brokerConfigs),
		"groups.json":         asJSON(func(ctx context.Context) ([]client.Group, error) { return b.cluster.Groups(ctx, nil, nil) }),
		"clients.json":        asJSON(b.topClients),
		"partitions.txt":      b.writePartitions,
		"cluster.yaml": func(ctx context.Context, out io.Writer) error {
			return (&clusterfile.Cluster{Cluster: b.cluster}).Export(ctx, out, false)
		},
	}
}

// asJSON writes what read returns, even if that is incomplete.
func asJSON[T any](read func(context.Context) (T, error)) part {
	return func(ctx context.Context, out io.Writer) error {
		value, incomplete := read(ctx)
		encoder := json.NewEncoder(printable.NewWriter(out))
		encoder.SetIndent("", "  ")
		if err := encoder.Encode(value); err != nil {
			return err
		}
		return incomplete
	}
}

func (b *Bundle) status(ctx context.Context) (*diagnose.Report, error) {
	view, err := diagnose.Status(ctx, b.cluster)
	if err != nil {
		return nil, err
	}
	return view.Report(), nil
}

// topClientsEach is the number of clients that are listed for each kind of load.
const topClientsEach = 20

// topClients returns the top clients in each sort order.
func (b *Bundle) topClients(ctx context.Context) (map[string]*adminapi.ClientList, error) {
	top := map[string]*adminapi.ClientList{}
	for order := range adminapi.ClientOrders {
		list, err := b.cluster.Clients(ctx, adminapi.ClientQuery{Sort: order, Limit: topClientsEach})
		if err != nil {
			return top, err
		}
		top[order] = list
	}
	return top, client.MissingClients(top["requests"])
}

// brokerConfigs returns the effective configs of each broker. Brokers withhold the values of secret ones.
func (b *Bundle) brokerConfigs(ctx context.Context) (map[string][]client.Config, error) {
	configs := map[string][]client.Config{}
	err := b.cluster.DescribeEachBroker(ctx, func(broker string, all client.Described) {
		for _, c := range all {
			if c.Source != kmsg.ConfigSourceDefaultConfig {
				configs[broker] = append(configs[broker], client.Config{Name: c.Name, Value: c.Value, Source: c.Source.String()})
			}
		}
	})
	return configs, err
}

// writePartitions uses only the metadata, so it needs no leader and wakes no idle partition.
func (b *Bundle) writePartitions(ctx context.Context, out io.Writer) error {
	topics, err := b.cluster.Admin.ListTopicsWithInternal(ctx)
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			fmt.Fprintf(out, "topic=%s partition=%d leader=%d epoch=%d replicas=%s isr=%s\n",
				t.Topic, p.Partition, p.Leader, p.LeaderEpoch, client.List(p.Replicas), client.List(p.ISR))
		}
	}
	return err
}

// WriteZip writes the archive.
func (b *Bundle) WriteZip(out io.Writer) error {
	archive := zip.NewWriter(out)
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		file, err := archive.CreateHeader(&zip.FileHeader{Name: "chronik-debug/" + name, Method: zip.Deflate, Modified: time.Now()})
		if err != nil {
			return err
		}
		if _, err := file.Write(b.files[name]); err != nil {
			return err
		}
	}
	return archive.Close()
}
