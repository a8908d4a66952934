package harness

import "github.com/chronik-go/chronik/internal/testutil/freeport"

// ServeGateway makes the nodes, which are not started yet, serve records over HTTP. It returns the addresses.
func (c *Cluster) ServeGateway() (addrs []string, err error) {
	ports, err := freeport.Ports(len(c.Nodes))
	if err != nil {
		return nil, err
	}
	for i, n := range c.Nodes {
		addrs = append(addrs, addr(ports[i]))
		n.added = append(n.added, "--http-addr", addrs[i])
	}
	return addrs, nil
}
