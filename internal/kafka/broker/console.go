package broker

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// The console makes ordinary requests of Kafka's protocol for the person using it. They have no
// socket: the node that serves the page answers them itself, or sends them to the node that they
// are for. Either node checks the person's permissions.

// ConsoleListener is the listener of these requests. Clients can't connect to it, because no
// listener can have this name. Each node has an address there, of the form ID@HOST:PORT, also if
// Kafka's clients see all nodes at one address.
const ConsoleListener = "(console)"

// A node of an earlier release does not answer another node's console. This node answers in its
// place, and asks it by the requests of one-address mode, which every release knows. Facts that
// only the older node knows, about its disk and its configs, are missing.
const olderListener = "(console for an older node)"

// nodesOwn are the APIs that this node answers in the place of an older one from its own state. All
// others are about partitions, groups and transactions.
var nodesOwn = []kmsg.Key{kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster, kmsg.DescribeTopicPartitions, kmsg.DescribeConfigs, kmsg.DescribeQuorum}

// listenerMode returns the mode of a listener.
func (b *Broker) listenerMode(name string) ListenerConfig {
	mode := b.cfg.Listeners[name]
	mode.OneAddress = mode.OneAddress || name == olderListener
	mode.name = name
	return mode
}

// consoleEndpoint returns a node's address for requests of the console.
func consoleEndpoint(n *metadata.Node) metadata.Endpoint {
	e := metadata.Endpoint{Host: n.KafkaHost, Port: n.KafkaPort}
	if len(n.Endpoints) > 0 {
		e = n.Endpoints[0]
	}
	return metadata.Endpoint{Listener: ConsoleListener, Host: fmt.Sprintf("%d@%s", n.ID, e.Host), Port: cmp.Or(e.Port, 1)}
}

// AnswerConsole has a node answer a request of the person in as: a user that has logged in, the
// owner of a certificate, or anonymous. The request has the form of Kafka's protocol, without its
// size, and so has the answer.
func (b *Broker) AnswerConsole(ctx context.Context, node int32, as auth.Connection, request []byte) ([]byte, error) {
	as.Listener = ConsoleListener
	if node == b.cfg.Cluster.NodeID() {
		return b.answerConsole(ctx, as, request)
	}
	if err := b.ConsoleReaches(node); err != nil {
		return nil, err
	}
	if b.cfg.Forwarder.PeerVersion(node) < transport.ConsoleVersion {
		if len(request) > 1 && !slices.Contains(nodesOwn, kmsg.Key(binary.BigEndian.Uint16(request))) {
			as.Listener = olderListener
		}
		return b.answerConsole(ctx, as, request)
	}
	if as.User != "" { // only this node can tell whether the login has ended
		if err := b.guard.AwaitCurrent(ctx); err != nil {
			return nil, err
		}
	}
	return b.cfg.Forwarder.Call(ctx, node, proxy.MethodConsole, proxy.AppendPerson(nil, proxy.Person{User: as.User, Certificate: as.Certificate, Host: auth.HostOf(as.Remote).String()}, request))
}

// ConsoleReaches returns an error if a node can't answer requests of this node's console now.
func (b *Broker) ConsoleReaches(node int32) error {
	if node == b.cfg.Cluster.NodeID() {
		return nil
	}
	if b.cfg.Forwarder.PeerVersion(node) == 0 {
		return fmt.Errorf("node %d can't be reached", node)
	}
	return nil
}

// handleConsole answers a request that another node's console has made.
func (b *Broker) handleConsole(ctx context.Context, body []byte) ([]byte, error) {
	p, request, err := proxy.TakePerson(body)
	if err != nil {
		return nil, err
	}
	as := auth.Connection{Listener: ConsoleListener, User: p.User, Certificate: p.Certificate}
	as.Remote = &net.TCPAddr{IP: net.ParseIP(p.Host)}
	return b.answerConsole(ctx, as, request)
}

func (b *Broker) answerConsole(ctx context.Context, as auth.Connection, request []byte) ([]byte, error) {
	if len(request) < 8 {
		return nil, errors.New("a request of the console has no header")
	}
	_, begin, _, closed := b.Connect(as)
	defer closed()
	finish, _, err := begin(ctx, int16(binary.BigEndian.Uint16(request)), int16(binary.BigEndian.Uint16(request[2:])), request[8:])
	if err != nil {
		return nil, err
	}
	parts, release, err := finish(ctx)
	if release != nil {
		defer release()
	}
	if err != nil || parts == nil {
		return nil, err
	}
	out := append(make([]byte, 0, 4+bytesOf(parts)), request[4:8]...) // the correlation id
	for i := range parts {
		if out, err = parts[i].AppendTo(out); err != nil {
			return nil, err
		}
	}
	return out, nil
}
