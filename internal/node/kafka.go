package node

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/server"
)

// kafka has the listeners for Kafka clients.
type kafka struct {
	server *server.Server
	addr   atomic.Pointer[string] // of the first listener, as advertised; nil until it is open
}

func (n *Node) openKafka(c *Core) (err error) {
	l := n.cfg.Limits
	var listeners []server.ListenerConfig
	for _, l := range n.cfg.Listeners() {
		listeners = append(listeners, server.ListenerConfig{Name: l.Name, Protocol: l.Protocol, Addr: l.Addr,
			TLS: n.listenerTLS(l), ClientName: n.certs.clientName})
	}
	delayedBytes, _, _ := n.cfg.RemoteReplicationMemory()
	n.kafka.server, err = server.New(server.Config{
		Listeners: listeners, Handler: c.broker, Logger: n.log, Registerer: n.reg, ExplainTLS: n.certs.explain, Refused: n.refusedCertificate,
		MaxFrameBytes: int(l.MaxFrameBytes), MaxConnections: l.MaxConnections, MaxConnectionsPerAddr: l.MaxConnectionsPerAddr,
		MaxBytes: l.RequestMemory, MaxInFlightBytes: produceBytes(n.cfg), MaxResponseBytes: l.FetchMemory + l.ResponseMemory,
		MemoryPressure: c.broker.MemoryPressure, IdleTimeout: l.IdleTimeout, Waits: c.env.Waits, Spool: c.spool,
		MaxDelayedBytes: delayedBytes,
	})
	return err
}

// produceBytes bounds the bytes in flight of one connection, and of one partition. It is a third of the memory for
// requests, so that one slow connection or partition leaves memory to the others. It does not grow with the machine: a
// partition commits no faster with a longer queue, and its leader may be a smaller node.
func produceBytes(cfg *config.Node) int64 { return cfg.BaseSize(config.RequestBudget) / 3 }

// fetchBytes bounds one Fetch response, at 12 MiB or less. It does not grow with the machine. A client that reads 500 kB/s
// must get it within Java's request timeout of 30 s, and it may pass through a smaller node.
func fetchBytes(cfg *config.Node) int64 {
	return max(cfg.BaseSize(config.FetchBudget)/4, request.UsualBatchBytes)
}

// endpoints returns the addresses that clients are told to connect to. port returns the port of a
// listener for which the kernel chooses one.
func endpoints(listeners []config.Listener, port func(l config.Listener) int32) []metadata.Endpoint {
	out := make([]metadata.Endpoint, len(listeners))
	for i, l := range listeners {
		out[i] = metadata.Endpoint{Listener: l.Name, Host: l.Host, Port: l.Port, Kind: string(l.Protocol)}
		if l.ProxyMode {
			out[i].Kind = metadata.ProxyMode
		}
		if l.Port == 0 {
			out[i].Port = port(l)
		}
	}
	return out
}

// serve registers the node with the cluster and opens the ports for clients. If the kernel has to choose a port, the
// listeners are bound first, because the registration must include that port. Clients then wait for the registration,
// because the node's image may lack the current ACLs.
//
// checked is the image whose nodes checkFence has already probed.
func (n *Node) serve(c *Core, checked *metadata.Image) error {
	if err := n.enforceFromTheStart(c); err != nil {
		return err
	}

	listeners := n.cfg.Listeners()
	listen := func(open func() error) error {
		if err := open(); err != nil {
			return fmt.Errorf("%w (another --kafka-addr)", err)
		}
		return nil
	}
	first := slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.Port == 0 })
	if first {
		if err := listen(n.kafka.server.Bind); err != nil {
			return err
		}
	}
	at := endpoints(listeners, func(l config.Listener) int32 { return int32(n.kafka.server.Addr(l.Name).(*net.TCPAddr).Port) })
	if err := c.Register(n.ctx, at); err != nil {
		return err
	}
	if err := n.peers.recheckFence(checked, c.metadata.Image()); err != nil {
		return err
	}
	if err := n.completeAccess(c); err != nil {
		return err
	}
	declared := newDeclaration(n.cfg.Users, n.initialUsers, c.metadata.Image().Users)
	if err := n.createFirstUsers(c); err != nil {
		return err
	}
	n.declareUsers(c, declared)
	if !first {
		if err := listen(n.kafka.server.Start); err != nil {
			return err
		}
	}
	addr := net.JoinHostPort(at[0].Host, fmt.Sprint(at[0].Port))
	n.kafka.addr.Store(&addr)
	return nil
}

// KafkaAddr returns the address for Kafka clients, once the node is ready. If there are several
// listeners, it is that of the first.
func (n *Node) KafkaAddr() string {
	if addr := n.kafka.addr.Load(); addr != nil {
		return *addr
	}
	return ""
}
