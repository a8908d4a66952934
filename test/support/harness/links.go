package harness

import (
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/test/support/netfault"
)

// Links puts a proxy in front of each node's port for other nodes, so that a test can break the
// links between them one by one. The proxy network names the nodes by their ids. Call it after Use
// and before Start, and close it after Stop. It needs Linux.
func (c *Cluster) Links() (*netfault.Network, error) {
	addrs, err := FreeAddrs(len(c.Nodes))
	if err != nil {
		return nil, err
	}
	links := netfault.New(netfault.ByProcess(c.processes, "others"))
	var peers []string
	for i, n := range c.Nodes {
		peers = append(peers, fmt.Sprintf("%d@%s", n.ID, addrs[i]))
		if err := links.Listen(fmt.Sprint(n.ID), addrs[i], n.Raft); err != nil {
			links.Close()
			return nil, err
		}
	}
	for i, n := range c.Nodes {
		n.added = append(n.added, "--peers", strings.Join(peers, ","), "--advertised-raft-addr", addrs[i])
	}
	return links, nil
}

// processes returns the ids of the nodes that run, by process id.
func (c *Cluster) processes() map[int]string {
	out := map[int]string{}
	for _, n := range c.Nodes {
		if pid := n.PID(); pid != 0 {
			out[pid] = fmt.Sprint(n.ID)
		}
	}
	return out
}
