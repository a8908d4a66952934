package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// system is one of the systems that compare measures: a way to make clusters of three servers, and
// the one that most rows use.
type system struct {
	name    string
	version string
	column  string                                                          // of the table
	make    func(ctx context.Context, dir string) (*harness.Cluster, error) // returns a new cluster, which is not started
	ready   func(ctx context.Context, c *harness.Cluster) error             // waits until all servers are members of the cluster
	run     func(ctx context.Context, b *bench, workload string) error      // nil if the system speaks Kafka's protocol
	tls     bool                                                            // all connections are encrypted
	dir     string
	cluster *harness.Cluster

	onVolumes bool // launch mounts volumes, and so may be called only once
	volumes   volumes
}

// errLeftOut says that a system can't be measured on this machine, and why.
var errLeftOut = errors.New("left out")

func (s *system) start(ctx context.Context, dir string) (err error) {
	if s.dir = filepath.Join(dir, strings.ToLower(s.name)); s.tls {
		s.dir += "-tls"
	}
	if s.cluster, err = s.launch(ctx, s.dir); err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}

// launch starts a new cluster with its data in dir.
func (s *system) launch(ctx context.Context, dir string) (*harness.Cluster, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	c, err := s.make(ctx, dir)
	if err != nil {
		return nil, err
	}
	if s.onVolumes {
		s.volumes, err = mountVolumes(c)
		if err != nil {
			return nil, err
		}
	}
	if err = startNodes(ctx, c); err == nil {
		err = s.ready(ctx, c)
	}
	if err == nil {
		err = addUser(ctx, c)
	}
	if err != nil {
		return nil, errors.Join(err, stopCluster(c, s.volumes))
	}
	return c, nil
}

// pause stops the servers from using any CPU time; they keep their memory.
func (s *system) pause() error { return s.signal(syscall.SIGSTOP) }

// resume lets them go on, and waits until all three are members of the cluster again. It starts
// servers that have ended.
func (s *system) resume(ctx context.Context) error {
	for _, n := range s.cluster.Nodes {
		if !n.Running() {
			if err := n.Start(); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	if err := s.signal(syscall.SIGCONT); err != nil {
		return err
	}
	return s.ready(ctx, s.cluster)
}

func (s *system) signal(sig syscall.Signal) error {
	var errs []error
	for _, n := range s.cluster.Nodes {
		if err := n.Signal(sig); err != nil {
			errs = append(errs, fmt.Errorf("%s, server %d: %w\n%s", s.name, n.ID, err, n.Tail()))
		}
	}
	return errors.Join(errs...)
}

// awaitDeletion waits until the files of deleted topics are gone, so that deleting them disturbs no
// measurement.
func (s *system) awaitDeletion(ctx context.Context) error {
	for {
		left := 0
		for _, pattern := range []string{"*/bench-*", "*/topics/bench-*"} { // Kafka, Chronik
			found, err := filepath.Glob(filepath.Join(s.dir, pattern))
			if err != nil {
				return err
			}
			left += len(found)
		}
		if left == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s still has files of deleted topics: %w", s.name, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// startNodes starts the servers of a cluster, and waits until those of Chronik are ready. Others
// can only be asked through their protocol.
func startNodes(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if n.Admin == "" {
			continue
		}
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitBrokers waits until each server knows that all are there.
func awaitBrokers(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes {
		for {
			if !n.Running() {
				return fmt.Errorf("server %d has ended:\n%s", n.ID, n.Tail())
			}
			if knowsAll(ctx, n.Kafka, len(c.Nodes)) {
				break
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("server %d does not see all others: %w\n%s", n.ID, ctx.Err(), n.Tail())
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	return nil
}

func knowsAll(ctx context.Context, addr string, servers int) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return false
	}
	defer cl.Close()
	m, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	return err == nil && len(m.Brokers) == servers && m.Controller >= 0
}

// chronik makes clusters of Chronik from a server's path.
func chronik(bin string, flags []string, overTLS bool) *system {
	return &system{name: "Chronik", column: ours, tls: overTLS, ready: awaitBrokers, make: func(_ context.Context, dir string) (*harness.Cluster, error) {
		c, err := harness.New(bin, dir, 3, flags...)
		if err == nil && overTLS {
			err = secure(c, dir)
		}
		return c, err
	}}
}

// autotunedSockets lets the kernel size Kafka's socket buffers, as it does Chronik's. Kafka's defaults of 64 and 100 KiB
// hardly hold one packet of the loopback interface, so the kernel drops packets, and producers stall for seconds.
const autotunedSockets = `socket.receive.buffer.bytes=-1
socket.send.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
`

// kafka makes clusters of Apache Kafka with test/support/kafka/kafka.sh, which gets its jars from the Maven
// registry.
func kafka(overTLS bool) *system {
	s := &system{name: "Kafka", column: theirs, tls: overTLS, ready: awaitBrokers}
	s.make = func(ctx context.Context, dir string) (*harness.Cluster, error) {
		const properties = autotunedSockets + "group.share.min.heartbeat.interval.ms=500\nssl.cipher.suites=" + cipherSuite
		c, version, err := harness.NewKafka(ctx, dir, 3, overTLS, properties, "KAFKA_HEAP=1g")
		if s.version = version; err != nil {
			err = fmt.Errorf("%w: %w", errLeftOut, err)
		}
		return c, err
	}
	return s
}
