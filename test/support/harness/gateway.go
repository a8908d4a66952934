package harness

// ServeGateway makes the nodes, which are not started yet, serve records over HTTP. It returns the addresses.
func (c *Cluster) ServeGateway() (addrs []string, err error) {
	addrs, err = FreeAddrs(len(c.Nodes))
	if err != nil {
		return nil, err
	}
	for i, n := range c.Nodes {
		n.added = append(n.added, "--http-addr", addrs[i])
	}
	return addrs, nil
}
