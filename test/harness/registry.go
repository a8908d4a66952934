package harness

import "github.com/chronik-go/chronik/internal/testutil/freeport"

// ServeRegistry makes the nodes, which are not started yet, serve the schema registry to users.
func (c *Cluster) ServeRegistry() error {
	ports, err := freeport.Ports(len(c.Nodes))
	if err != nil {
		return err
	}
	for i, n := range c.Nodes {
		n.Registry = addr(ports[i])
		n.added = append(n.added, "--schema-registry-addr", n.Registry, "--schema-registry-access", "users")
	}
	return nil
}
