package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// The web console makes ordinary requests of Kafka's protocol for the person using it. These requests use no client
// connection: the node that serves the page answers them itself, or sends them to the node that they are for. Either
// node checks the person's permissions.

// listenerMode returns the mode of a listener.
func (b *Broker) listenerMode(name string) request.ListenerConfig {
	mode := b.cfg.Listeners[name]
	mode.ProxyMode = mode.ProxyMode || name == request.HTTPListener
	mode.Name = name
	return mode
}

// AnswerConsole runs a console request on a node, with the identity in as: an authenticated user, a
// token, a certificate's subject, or anonymous. Request and response are Kafka protocol frames without the size
// prefix.
func (b *Broker) AnswerConsole(ctx context.Context, node int32, as auth.Connection, frame []byte) ([]byte, error) {
	as.Listener = request.ConsoleListener
	if node == b.env.Cluster.NodeID() {
		return b.answerConsole(ctx, as, frame)
	}
	if err := b.ConsoleReaches(node); err != nil {
		return nil, err
	}

	if as.Name() != "" { // Only this node can tell whether the session has ended, or the certificate was revoked.
		if err := b.guard.AwaitCurrent(ctx); err != nil {
			return nil, err
		}
	}

	person := proxy.Person{User: as.User, Certificate: as.Certificate, Host: auth.HostOf(as.Remote).String()}
	if as.Token != nil {
		if err := b.guard.CheckExpiry(b.guard.Connect(as).Caller()); err != nil {
			return nil, err
		}
		person.Certificate = as.Name()
		person.Groups = as.Token.Groups
		person.NeedsACLs = as.Token.NeedsACLs
	}

	method, body := person.Call(frame)
	return b.env.Forwarder.Call(ctx, node, method, body)
}

// ConsoleReaches returns an error if a node can't answer requests of this node's console now.
func (b *Broker) ConsoleReaches(node int32) error {
	if node == b.env.Cluster.NodeID() {
		return nil
	}
	if b.env.Forwarder.PeerVersion(node) == 0 {
		return fmt.Errorf("node %d can't be reached", node)
	}
	return nil
}

// ConsoleUnreachable returns the nodes for which ConsoleReaches fails, in order, and the number of all nodes.
func (b *Broker) ConsoleUnreachable() (nodes []int32, of int) {
	all := b.env.Cluster.Image().Nodes
	for id := range all {
		if b.ConsoleReaches(id) != nil {
			nodes = append(nodes, id)
		}
	}
	slices.Sort(nodes)
	return nodes, len(all)
}

// handleConsole answers a request that another node's console has made.
func (b *Broker) handleConsole(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	p, frame, err := proxy.TakePerson(method, body)
	if err != nil {
		return nil, err
	}

	as := auth.Connection{Listener: request.ConsoleListener, User: p.User, Certificate: p.Certificate}
	if len(p.Groups) > 0 || p.NeedsACLs {
		as.Token = &auth.Token{Identity: auth.Identity{Principal: auth.User(p.Certificate), Groups: p.Groups}, NeedsACLs: p.NeedsACLs}
	}
	as.Remote = &net.TCPAddr{IP: net.ParseIP(p.Host)}
	return b.answerConsole(ctx, as, frame)
}

// The offsets in a request's header, which begins with the API key.
const (
	versionOffset       = 2
	correlationIDOffset = 4
	clientIDOffset      = correlationIDOffset + correlationIDBytes
)

// answerConsole takes a request through both stages, on a connection that exists for this request alone.
func (b *Broker) answerConsole(ctx context.Context, as auth.Connection, frame []byte) ([]byte, error) {
	if len(frame) < clientIDOffset {
		return nil, errors.New("a request of the console has no header")
	}
	key := int16(binary.BigEndian.Uint16(frame))
	version := int16(binary.BigEndian.Uint16(frame[versionOffset:]))
	correlationID := frame[correlationIDOffset:clientIDOffset]

	_, begin, _, closed := b.Connect(as)
	defer closed()

	finish, _, err := begin(ctx, key, version, frame[clientIDOffset:])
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

	out := make([]byte, 0, correlationIDBytes+bytesOf(parts))
	out = append(out, correlationID...)
	for i := range parts {
		out, err = parts[i].AppendTo(out)
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}
