// Package nodetest starts clusters for tests, in the test's process and with their data in memory.
package nodetest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// bound is how long a busy machine may take to start or to stop a node.
const bound = 90 * time.Second

// Start returns the nodes 1 to size of a cluster once all are ready. They stop with the test.
// console makes the console of a node, and may be nil; each edit changes the configuration of each
// node.
func Start(t testing.TB, size int, console func(*node.Node) node.Console, edit ...func(*config.Node)) []*node.Node {
	t.Helper()
	var disks []*vfs.Mem
	for i := range uint64(size) {
		disks = append(disks, vfs.NewMem(i+1))
	}
	return StartOn(t, disks, console, edit...)
}

// StartOn is Start with a node on each of the disks.
func StartOn(t testing.TB, disks []*vfs.Mem, console func(*node.Node) node.Console, edit ...func(*config.Node)) []*node.Node {
	t.Helper()
	size := len(disks)
	ports, err := freeport.Ports(size)
	if err != nil {
		t.Fatal(err)
	}
	var peers config.Peers
	for i, p := range ports {
		peers = append(peers, config.Peer{ID: int32(i + 1), Addr: fmt.Sprintf("127.0.0.1:%d", p)})
	}
	var nodes []*node.Node
	t.Cleanup(func() {
		var all sync.WaitGroup
		for _, n := range nodes {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), bound)
				defer cancel()
				if err := n.Close(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
	for _, p := range peers {
		cfg := config.Default()
		if size > 1 {
			cfg.NodeID, cfg.Peers, cfg.RaftAddr = p.ID, slices.Clone(peers), p.Addr
		}
		cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "127.0.0.1:0", "/data"
		cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 2*config.MaxBatchBytes, 4*config.MaxBatchBytes
		cfg.TrustLocal = new(true)
		for _, e := range edit {
			e(cfg)
		}
		if cfg.RaftAddr != "" && cfg.CertsDir == "" {
			cfg.PeerTLS = config.PeerTLSOff
		}
		if cfg.ExpectsACLs() { // A test turns them on when it needs them.
			configs := map[string]string{config.AuthorizerClass: ""}
			maps.Copy(configs, cfg.Kafka)
			cfg.Kafka = configs
		}
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		n, err := node.Open(node.Options{Config: cfg, FS: disks[p.ID-1], Logger: slog.New(slog.DiscardHandler), Console: console})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case <-time.After(bound):
			t.Fatal("a node is not ready")
		}
	}
	return nodes
}
