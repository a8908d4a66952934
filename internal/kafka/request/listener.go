package request

import (
	"cmp"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// ListenerConfig says how the clients of one listener see the cluster.
type ListenerConfig struct {
	// Name is set for each connection by the broker. Empty stands for metadata.PlaintextListener.
	Name string
	// ProxyMode enables proxy mode (a single endpoint), for clients that reach the cluster through one
	// load balancer or tunnel, at Host:Port (proxy_mode.go).
	ProxyMode bool
	Host      string
	Port      int32 // 0 means the port that the listener is bound to
}

// ConsoleListener is the listener of the console's requests. Clients can't connect to it, because no
// listener can have this name. Each node has an address there, of the form ID@HOST:PORT, also if
// Kafka's clients see all nodes at one address.
const ConsoleListener = "(console)"

// HTTPListener is the listener of the requests that the HTTP gateway makes for its clients. It is in
// proxy mode, but its metadata name the real leaders and replicas.
const HTTPListener = "(http)"

// Private says whether the listener has no socket, because the node itself makes its requests.
func (m ListenerConfig) Private() bool {
	return m.Name == ConsoleListener || m.Name == HTTPListener
}

// consoleEndpoint returns a node's address for requests of the console.
func consoleEndpoint(n *metadata.Node) metadata.Endpoint {
	e := metadata.Endpoint{Host: n.KafkaHost, Port: n.KafkaPort}
	if len(n.Endpoints) > 0 {
		e = n.Endpoints[0]
	}
	return metadata.Endpoint{Listener: ConsoleListener, Host: fmt.Sprintf("%d@%s", n.ID, e.Host), Port: cmp.Or(e.Port, 1)}
}

// Endpoint returns the address at which the clients of a listener reach a node, false if the node
// does not exist or has no such listener.
func (m ListenerConfig) Endpoint(n *metadata.Node) (metadata.Endpoint, bool) {
	if n == nil {
		return metadata.Endpoint{}, false
	}
	if m.Private() {
		return consoleEndpoint(n), true
	}
	return n.Endpoint(cmp.Or(m.Name, metadata.PlaintextListener))
}

// NodeSet collects the nodes that an answer names as leaders, in the order of their first mention.
type NodeSet struct {
	Image *metadata.Image
	Mode  ListenerConfig // of the client
	Nodes []*metadata.Node
}

// Add adds a node, and returns false if the client can't reach it.
func (s *NodeSet) Add(id int32) bool {
	n := s.Image.Nodes[id]
	if _, ok := s.Mode.Endpoint(n); !ok {
		return false
	}
	for _, have := range s.Nodes {
		if have.ID == id {
			return true
		}
	}
	s.Nodes = append(s.Nodes, n)
	return true
}

// At returns the address of a node that was added.
func (s *NodeSet) At(n *metadata.Node) metadata.Endpoint {
	e, _ := s.Mode.Endpoint(n)
	return e
}

// RackOf returns the rack of a node, nil if it has none.
func RackOf(n *metadata.Node) *string {
	if n.Rack == "" {
		return nil
	}
	return &n.Rack
}
