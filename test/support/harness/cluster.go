package harness

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// Cluster is a set of server processes on the loopback interface.
type Cluster struct {
	Nodes []*Node
	// TLS is nil unless clients can log in over TLS.
	TLS *TLS

	// The arguments of New, for Add.
	bin, dir, peers string
	flags           []string
}

// New returns a cluster of n nodes with free ports and directories below dir, which is not started
// yet. All servers get the flags.
func New(bin, dir string, n int, flags ...string) (*Cluster, error) {
	ports, err := freeport.Ports(3 * n)
	if err != nil {
		return nil, err
	}
	var peers []string
	for i := range n {
		peers = append(peers, fmt.Sprintf("%d@%s", i+1, addr(ports[3*i+1])))
	}
	c := &Cluster{bin: bin, dir: dir, peers: strings.Join(peers, ","), flags: flags}
	for i := range n {
		cfg := Config{Bin: bin, ID: i + 1, Kafka: addr(ports[3*i]), Admin: addr(ports[3*i+2]),
			Dir: filepath.Join(dir, fmt.Sprintf("node-%d", i+1)), LogFile: filepath.Join(dir, fmt.Sprintf("node-%d.log", i+1))}
		if n > 1 {
			cfg.Raft = addr(ports[3*i+1])
			cfg.Flags = []string{"--peers", c.peers}
		}
		cfg.Flags = append(cfg.Flags, flags...)
		c.Nodes = append(c.Nodes, NewNode(cfg))
	}
	return c, nil
}

// Add returns one more node, which is not started yet and joins the others. New has made the
// cluster, with two nodes or more.
func (c *Cluster) Add() (*Node, error) {
	ports, err := freeport.Ports(3)
	if err != nil {
		return nil, err
	}
	id := len(c.Nodes) + 1
	n := NewNode(Config{Bin: c.bin, ID: id, Kafka: addr(ports[0]), Raft: addr(ports[1]), Admin: addr(ports[2]),
		Dir: filepath.Join(c.dir, fmt.Sprintf("node-%d", id)), LogFile: filepath.Join(c.dir, fmt.Sprintf("node-%d.log", id)),
		Flags: append([]string{"--peers", fmt.Sprintf("%s,%d@%s", c.peers, id, addr(ports[1]))}, c.flags...)})
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

func addr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// Start starts all nodes and waits until they are ready.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Brokers returns the Kafka addresses.
func (c *Cluster) Brokers() []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.Kafka)
	}
	return out
}

// NewClient returns a Kafka client of the cluster that soon notices new leaders. The options override
// its defaults.
func (c *Cluster) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	defaults := []kgo.Opt{kgo.SeedBrokers(c.Brokers()...), kgo.MetadataMinAge(50 * time.Millisecond)}
	return kgo.NewClient(append(defaults, opts...)...)
}

// Stop kills all nodes that still run, and waits for them.
func (c *Cluster) Stop() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Node returns the node with an id, or nil.
func (c *Cluster) Node(id int32) *Node {
	for _, n := range c.Nodes {
		if n.ID == int(id) {
			return n
		}
	}
	return nil
}

// FreeAddrs reserves n loopback addresses until this process exits.
func FreeAddrs(n int) ([]string, error) {
	ports, err := freeport.Ports(n)
	if err != nil {
		return nil, err
	}

	var addrs []string
	for _, port := range ports {
		addrs = append(addrs, addr(port))
	}
	return addrs, nil
}

// ConfigFlags returns the server flags that set broker configs of the form NAME=VALUE.
func ConfigFlags(configs ...string) []string {
	var flags []string
	for _, config := range configs {
		flags = append(flags, "--kafka-config", config)
	}
	return flags
}
