package node

import "time"

// groupsCheck is the time between two attempts to enable groups.
const groupsCheck = time.Second

// readsGroups says whether this node reads groups from tokens.
func (n *Node) readsGroups() bool { return n.tokens != nil && n.cfg.OIDC.GroupsClaim != "" }

// agreedClaim returns the groups claim in the metadata, or "".
func (n *Node) agreedClaim() string {
	if c := n.core.Load(); c != nil {
		return c.metadata.Image().GroupsClaim()
	}
	return ""
}

// watchGroups enables groups once all nodes read them, and warns while this node must reject tokens because it does
// not. It returns after its first attempt, so groups normally count when the last node of a rollout is ready.
func (n *Node) watchGroups(c *Core) {
	if n.tokens == nil {
		return
	}
	var logged string
	check := func() {
		message, reason := n.checkGroups(c)
		if reason != "" && reason != logged && n.ctx.Err() == nil {
			n.log.Warn(message, "reason", reason)
		}
		logged = reason
	}
	check()
	n.wg.Go(func() {
		for pause(n.ctx, groupsCheck); n.ctx.Err() == nil; pause(n.ctx, groupsCheck) {
			check()
		}
	})
}

// checkGroups tries to enable groups. It returns a warning and its reason, which are empty if all is well.
func (n *Node) checkGroups(c *Core) (message, reason string) {
	switch {
	case n.readsGroups():
		if err := c.broker.EnableGroups(n.ctx, n.cfg.OIDC.GroupsClaim); err != nil {
			if c.metadata.Image().GroupsEnabled() {
				return "--oidc-groups-claim becomes the cluster's groups claim only once all nodes have it", err.Error()
			}
			return "groups are not enabled yet, so Group: ACLs allow and deny nothing", err.Error()
		}
	case c.metadata.Image().GroupsEnabled():
		return "this node rejects all tokens: start it with --oidc-groups-claim", "groups are enabled in the cluster"
	}
	return "", ""
}
