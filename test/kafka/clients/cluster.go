package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	nodeCount = 3
	downFor   = time.Second     // how long a killed node stays down
	killWait  = 2 * time.Minute // how long a kill waits until the last killed node is ready
)

// cluster is the cluster under test, and an HTTP server through which the clients' programs have
// leaders killed.
type cluster struct {
	ctx     context.Context // ends when the cluster can no longer be used
	cancel  context.CancelCauseFunc
	nodes   *harness.Cluster
	bin     string // the server's binary; "" with a peer
	peer    bool   // another cluster, to compare with: its nodes are not killed, and their disks not read
	foreign string // a file with the certificate of an authority that has issued nothing
	adm     *kadm.Client
	url     string
	server  *http.Server
	served  chan struct{}

	turn     chan struct{}     // holds a token while all nodes are ready
	sessions chan chan<- error // clients that ask for a disruption
	restart  sync.WaitGroup

	mu            sync.Mutex
	kills         int
	loggedInAgain int           // how often clients have logged in on a connection that they had
	longest       time.Duration // the longest time from a start until the node was ready
}

// startNodes starts the nodes. foreign is a file with the certificate of an authority that has
// issued nothing.
func startNodes(ctx context.Context, bin, dir string) (nodes *harness.Cluster, foreign string, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, "", err
	}
	if nodes, err = harness.New(bin, dir, nodeCount, "--links-dir", dir); err != nil {
		return nil, "", err
	}
	if foreign, err = secure(nodes, filepath.Join(dir, "certs")); err != nil {
		return nil, "", err
	}
	if err := nodes.ServeRegistry("--schema-registry-access", "users"); err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	if err := nodes.Start(ctx); err != nil {
		nodes.Stop()
		return nil, "", err
	}
	return nodes, foreign, nil
}

// startCluster starts the cluster. If peer names the brokers of another one, it uses that instead.
func startCluster(ctx context.Context, bin, dir, peer string) (*cluster, error) {
	nodes, foreign := &harness.Cluster{}, ""
	if peer != "" {
		bin = ""
		for _, addr := range strings.Split(peer, ",") {
			nodes.Nodes = append(nodes.Nodes, &harness.Node{Kafka: addr})
		}
	} else {
		var err error
		if nodes, foreign, err = startNodes(ctx, bin, dir); err != nil {
			return nil, err
		}
	}
	cl, err := nodes.NewClient(kgo.MetadataMinAge(20 * time.Millisecond))
	if err != nil {
		nodes.Stop()
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		cl.Close()
		nodes.Stop()
		return nil, err
	}
	c := &cluster{nodes: nodes, foreign: foreign, bin: bin, peer: peer != "", adm: kadm.NewClient(cl),
		url: "http://" + l.Addr().String(), served: make(chan struct{}),
		turn: make(chan struct{}, 1), sessions: make(chan chan<- error)}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.turn <- struct{}{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /kill", c.serveKill)
	mux.HandleFunc("POST /session", c.serveSession)
	c.server = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() {
		defer close(c.served)
		_ = c.server.Serve(l)
	}()
	return c, nil
}

// stop ends everything that startCluster and the kills have started.
func (c *cluster) stop() {
	c.cancel(errors.New("stopped"))
	c.server.Close()
	<-c.served
	c.restart.Wait()
	c.adm.Close()
	c.nodes.Stop()
}

// broken returns why the cluster can no longer be used, or nil.
func (c *cluster) broken() error {
	if c.ctx.Err() == nil {
		return nil
	}
	return context.Cause(c.ctx)
}

func (c *cluster) serveKill(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), killWait)
	defer cancel()
	find, err := c.victim(r.FormValue("topic"), r.FormValue("partition"), r.FormValue("group"), r.FormValue("transactional"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if c.peer {
		_ = json.NewEncoder(w).Encode(map[string]int{"node": -1})
		return
	}
	id, err := c.kill(ctx, find)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(map[string]int{"node": id})
}

// victim returns a function that finds the node to kill.
func (c *cluster) victim(topic, partition, group, transactional string) (func(context.Context) (int32, error), error) {
	switch {
	case topic == "" && group != "" && transactional == "":
		return func(ctx context.Context) (int32, error) {
			r := c.adm.FindGroupCoordinators(ctx, group)[group]
			return r.NodeID, r.Err
		}, nil
	case topic == "" && group == "" && transactional != "":
		return func(ctx context.Context) (int32, error) {
			r := c.adm.FindTxnCoordinators(ctx, transactional)[transactional]
			return r.NodeID, r.Err
		}, nil
	case topic == "" || group != "" || transactional != "":
		return nil, errors.New("one of topic=T&partition=P, group=G and transactional=ID is needed")
	}
	p, err := strconv.ParseInt(partition, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("partition=%q is not a number", partition)
	}
	return func(ctx context.Context) (int32, error) {
		topics, err := c.adm.ListTopics(ctx, topic)
		if err != nil {
			return 0, err
		}
		d, ok := topics[topic].Partitions[int32(p)]
		if !ok {
			return 0, fmt.Errorf("there is no partition %d of %s: %w", p, topic, topics[topic].Err)
		}
		return d.Leader, d.Err
	}, nil
}

// kill kills the node that find returns, and has it started again. It first waits until the last
// killed node is ready, so that at most one is down.
func (c *cluster) kill(ctx context.Context, find func(context.Context) (int32, error)) (int, error) {
	select {
	case <-c.turn:
	case <-c.ctx.Done():
		return 0, c.broken()
	case <-ctx.Done():
		return 0, fmt.Errorf("the last killed node is not ready yet: %w", ctx.Err())
	}
	for {
		id, err := find(ctx)
		if n := c.nodes.Node(id); err == nil && n != nil {
			n.Kill()
			c.mu.Lock()
			c.kills++
			c.mu.Unlock()
			c.restart.Go(func() { c.bringBack(n) })
			return n.ID, nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			c.turn <- struct{}{}
			return 0, fmt.Errorf("node %d leads (%v): %w", id, err, ctx.Err())
		}
	}
}

func (c *cluster) bringBack(n *harness.Node) {
	select {
	case <-time.After(downFor):
	case <-c.ctx.Done():
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(c.ctx, killWait)
	defer cancel()
	if err := n.StartAndAwait(ctx); err != nil {
		c.cancel(fmt.Errorf("node %d did not come back after a kill: %w", n.ID, err))
		return
	}
	c.mu.Lock()
	c.longest = max(c.longest, time.Since(began))
	c.mu.Unlock()
	c.turn <- struct{}{}
}
