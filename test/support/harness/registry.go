package harness

// ServeRegistry makes the nodes, which are not started yet, serve the schema registry, and gives them the flags.
func (c *Cluster) ServeRegistry(flags ...string) error {
	addrs, err := FreeAddrs(len(c.Nodes))
	if err != nil {
		return err
	}
	for i, n := range c.Nodes {
		n.Registry = addrs[i]
		n.added = append(n.added, "--schema-registry-addr", n.Registry)
		n.added = append(n.added, flags...)
	}
	return nil
}
