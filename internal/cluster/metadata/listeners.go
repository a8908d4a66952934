package metadata

import (
	"cmp"
	"maps"
	"slices"
)

// ProxyMode is the Kind of a listener in single-endpoint (proxy) mode. Its clients need no other node.
const ProxyMode = "one-address"

// ListenerGap is a listener whose clients can't use all nodes.
type ListenerGap struct {
	Listener string `json:"listener"`
	// Protocol is the security protocol that the listener has on most nodes. It is empty if no node reports one.
	Protocol string `json:"protocol"`
	// Serving are the nodes that have the listener, Lacking those that do not, and Differing those
	// that have it with another protocol. Each list is ascending.
	Serving   []int32 `json:"serving"`
	Lacking   []int32 `json:"lacking"`
	Differing []int32 `json:"differing"`
}

// Common reports whether at least half of the nodes serve the listener. A rarer one is probably
// being added or removed node by node, and the few nodes that have it could not do all the work.
func (g ListenerGap) Common() bool { return len(g.Serving) >= len(g.Lacking)+len(g.Differing) }

// ListenerGaps compares the listeners of all nodes of a cluster. The result is in order of name.
// It leaves out founders that have not registered yet, whose listeners are unknown.
func ListenerGaps(nodes map[int32]*Node) (gaps []ListenerGap) {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(id int32) bool {
		return nodes[id].KafkaHost == "" && len(nodes[id].Endpoints) == 0
	})
	kinds := map[string][]string{} // by listener, in order of node
	for _, id := range ids {
		for _, e := range nodes[id].listeners() {
			kinds[e.Listener] = append(kinds[e.Listener], e.Kind)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		g := ListenerGap{Listener: name, Protocol: commonProtocol(kinds[name])}
		if g.Protocol == "" && slices.Contains(kinds[name], ProxyMode) {
			continue
		}
		for _, id := range ids {
			switch e, ok := nodes[id].Endpoint(name); {
			case !ok:
				g.Lacking = append(g.Lacking, id)
			case e.Kind != ProxyMode && cmp.Or(e.Kind, g.Protocol) != g.Protocol:
				g.Differing = append(g.Differing, id)
			default:
				g.Serving = append(g.Serving, id)
			}
		}
		if len(g.Serving) < len(ids) {
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// listeners returns the endpoints of a node, also if it has only the listener without a name.
func (n *Node) listeners() []Endpoint {
	if len(n.Endpoints) == 0 {
		return []Endpoint{{Listener: PlaintextListener}}
	}
	return n.Endpoints
}

// commonProtocol returns the most frequent protocol among some kinds, or "" if there is none.
func commonProtocol(kinds []string) (most string) {
	count := map[string]int{}
	for _, kind := range kinds {
		if kind == "" || kind == ProxyMode {
			continue
		}
		if count[kind]++; count[kind] > count[most] {
			most = kind
		}
	}
	return most
}

// Avoided returns the nodes that should get no new replicas and no leaderships, because the clients of a common
// listener (ListenerGap.Common) can't use them. If that holds for every node, none is avoided.
func Avoided(gaps []ListenerGap) (nodes []int32) {
	all := 0
	for _, g := range gaps {
		if all = len(g.Serving) + len(g.Lacking) + len(g.Differing); g.Common() {
			nodes = slices.Concat(nodes, g.Lacking, g.Differing)
		}
	}
	slices.Sort(nodes)
	if nodes = slices.Compact(nodes); len(nodes) == all {
		return nil
	}
	return nodes
}

// Avoided returns the result of the function Avoided for the nodes of the image.
func (img *Image) Avoided() []int32 { return Avoided(ListenerGaps(img.Nodes)) }
