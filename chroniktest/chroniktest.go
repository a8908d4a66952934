package chroniktest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// patience is the timeout for every wait. It expires only if something is wrong.
const patience = time.Minute

// Server is a broker or cluster owned by a test. Its methods fail the test on error, so they must be
// called from the test's goroutine, like testing.T.FailNow.
type Server struct {
	t       testing.TB
	brokers []*broker // by node id, from 1
	log     tail
}

type broker struct {
	cfg  *config.Node
	node *node.Node // nil while it is stopped
}

// Start starts a broker, or a cluster if Nodes is given, and returns once it is ready for clients and
// its topics exist. It is shut down when t and all its subtests complete.
func Start(t testing.TB, opts ...Option) *Server {
	t.Helper()
	o := options{nodes: 1}
	for _, opt := range opts {
		opt(&o)
	}
	s := &Server{t: t}
	if err := s.open(&o); err != nil {
		t.Fatalf("chroniktest: %v", err)
	}
	return s
}

func (s *Server) open(o *options) error {
	if o.nodes < 1 || o.nodes > mostNodes {
		return fmt.Errorf("Nodes: %d is not a number from 1 to %d", o.nodes, mostNodes)
	}
	topics, err := o.newTopics()
	if err != nil {
		return err
	}
	dir := s.t.TempDir()
	ports, release, err := freeport.Lease(2 * o.nodes)
	if err != nil {
		return err
	}
	s.t.Cleanup(func() {
		s.close()
		release()
	})
	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	var peers config.Peers
	for i := range o.nodes {
		peers = append(peers, config.Peer{ID: int32(i + 1), Addr: addr(o.nodes + i)})
	}
	for i, p := range peers {
		cfg := config.Default()
		cfg.NodeID, cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = p.ID, addr(i), "", filepath.Join(dir, fmt.Sprint("node-", p.ID))
		if o.nodes > 1 {
			cfg.Peers, cfg.RaftAddr = peers, p.Addr
		}
		if err := o.apply(cfg); err != nil {
			return err
		}
		s.brokers = append(s.brokers, &broker{cfg: cfg})
	}
	if err := s.each(nil, s.start); err != nil || len(topics) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return explain(s.brokers[0].node.CreateTopics(ctx, topics))
}

// close stops the nodes that still run. Their data is no longer needed, so the shutdown need not be
// graceful.
func (s *Server) close() {
	s.t.Helper()
	for _, b := range s.brokers {
		if b.node == nil {
			continue
		}
		if err := explain(b.node.Err()); err != nil {
			s.t.Errorf("chroniktest: node %d could not go on: %v", b.cfg.NodeID, err)
		}
	}
	s.each(nil, (*broker).kill)
	if s.t.Failed() {
		s.t.Logf("chroniktest: the broker's log:\n%s", s.log.String())
	}
}

// each calls do with the nodes of these ids, or with all if there are none, at the same time.
func (s *Server) each(ids []int32, do func(*broker) error) error {
	chosen := s.brokers
	if len(ids) > 0 {
		chosen = nil
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		if id < 1 || int(id) > len(s.brokers) {
			return fmt.Errorf("there is no node %d: the ids are 1 to %d", id, len(s.brokers))
		}
		chosen = append(chosen, s.brokers[id-1])
	}
	errs := make([]error, len(chosen))
	var wg sync.WaitGroup
	for i, b := range chosen {
		wg.Go(func() {
			if err := do(b); err != nil {
				errs[i] = fmt.Errorf("node %d: %w", b.cfg.NodeID, explain(err))
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// start starts a stopped node, and waits until it serves clients.
func (s *Server) start(b *broker) error {
	var level slog.Level
	_ = level.UnmarshalText([]byte(strings.ToUpper(b.cfg.LogLevel))) // it was validated
	log := slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: level}))
	if len(s.brokers) > 1 {
		log = log.With("at", b.cfg.NodeID)
	}
	n, err := node.Open(node.Options{Config: b.cfg, FS: vfs.Unsynced{}, Logger: log})
	if err != nil {
		return err
	}
	b.node = n // from now on Kill and the end of the test close it
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-n.Ready():
		return nil
	case <-n.Failed():
		return n.Err()
	case <-timeout.C:
		return fmt.Errorf("it does not serve clients after %s, and waits for %s", patience, n.Waiting())
	}
}

// terminate shuts the node down gracefully, if it is running.
func (b *broker) terminate() error {
	n := b.node
	b.node = nil
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return n.Close(ctx)
}

// kill stops the node abruptly, if it is running. Errors are expected then, so it returns none.
func (b *broker) kill() error {
	n := b.node
	b.node = nil
	if n != nil {
		_ = n.Kill()
	}
	return nil
}

// Addr returns the host:port of the broker, or of node 1 of a cluster.
func (s *Server) Addr() string { return s.brokers[0].cfg.KafkaAddr }

// Addrs returns the host:port of each node, for use as a client's bootstrap servers. The addresses are
// stable across restarts.
func (s *Server) Addrs() []string {
	var all []string
	for _, b := range s.brokers {
		all = append(all, b.cfg.KafkaAddr)
	}
	return all
}

// Stop gracefully stops the nodes with these ids, or all nodes if none is given, as SIGTERM does: they
// transfer leadership and complete in-flight requests. Stopped nodes are skipped.
func (s *Server) Stop(nodes ...int32) {
	s.t.Helper()
	s.must("Stop", s.each(nodes, (*broker).terminate))
}

// Kill crashes the nodes with these ids, or all nodes if none is given, as SIGKILL does: connections
// drop, in-flight requests get no response, and the other nodes elect new leaders.
func (s *Server) Kill(nodes ...int32) {
	s.t.Helper()
	s.must("Kill", s.each(nodes, (*broker).kill))
}

// Restart restarts the nodes with these ids, or all nodes if none is given, with the same data and
// addresses, and returns once they are ready for clients. Running nodes are stopped first. A node is
// ready only while a majority of the nodes runs, so after a loss of quorum restart enough nodes in one
// call.
func (s *Server) Restart(nodes ...int32) {
	s.t.Helper()
	s.must("Restart", s.each(nodes, (*broker).terminate))
	s.must("Restart", s.each(nodes, s.start))
}

// Leader returns the node id of a partition's leader. During a failover it waits for the new leader.
func (s *Server) Leader(topic string, partition int32) int32 {
	s.t.Helper()
	up := func(id int32) bool { return id >= 1 && int(id) <= len(s.brokers) && s.brokers[id-1].node != nil }
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, b := range s.brokers {
		if b.node != nil {
			leader, err := b.node.Leader(ctx, topic, partition, up)
			s.must("Leader", err)
			return leader
		}
	}
	s.must("Leader", errors.New("no node runs"))
	return -1
}

func (s *Server) must(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("chroniktest: %s: %v", what, err)
	}
}
