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

// patience bounds every wait. It is only used up if something is wrong.
const patience = time.Minute

// Server is a broker, or a cluster of them, that belongs to a test. Its methods end the test if
// they fail, so they must be called from the test's goroutine, like testing.T.FailNow.
type Server struct {
	t       testing.TB
	brokers []*broker // by node id, from 1
	log     tail
}

type broker struct {
	cfg  *config.Node
	node *node.Node // nil while it is stopped
}

// Start starts a broker, or a cluster with Nodes, and returns once it serves clients and has its
// topics. It ends with the test t and all its subtests.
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

// close ends the servers that still run. Their data is not needed any more, so they need not stop
// in an orderly way.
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

// terminate closes the node, if it runs, in an orderly way.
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

// kill closes the node, if it runs, without any order. It returns no error: failures are the
// purpose of a kill.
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

// Addrs returns the host:port of each node, for a client that is to find the cluster whichever
// nodes are up. They stay the same when nodes are restarted.
func (s *Server) Addrs() []string {
	var all []string
	for _, b := range s.brokers {
		all = append(all, b.cfg.KafkaAddr)
	}
	return all
}

// Stop stops the nodes with these ids, or all, in an orderly way, as SIGTERM does: they hand their
// leaderships over and answer the requests under way. A node that is stopped already stays so.
func (s *Server) Stop(nodes ...int32) {
	s.t.Helper()
	s.must("Stop", s.each(nodes, (*broker).terminate))
}

// Kill stops the nodes with these ids, or all, as SIGKILL does: their connections break, requests
// under way get no answer, and the other nodes elect new leaders.
func (s *Server) Kill(nodes ...int32) {
	s.t.Helper()
	s.must("Kill", s.each(nodes, (*broker).kill))
}

// Restart starts the nodes with these ids, or all, with their data and at their old addresses, and
// returns once they serve clients. It stops those that run first. A node serves clients only while
// more than half of all nodes run: to bring back a cluster that has lost more, name several nodes,
// or none.
func (s *Server) Restart(nodes ...int32) {
	s.t.Helper()
	s.must("Restart", s.each(nodes, (*broker).terminate))
	s.must("Restart", s.each(nodes, s.start))
}

// Leader returns the id of the node that leads a partition. After the end of a leader it waits for
// the next one.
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
