// Package chronik embeds a Chronik broker in a Go program or test. Chronik is a Kafka-compatible
// streaming server that works with unmodified Kafka clients.
//
//	srv, err := chronik.Start(ctx, chronik.Config{DataDir: dir})
//	if err != nil { … }
//	defer srv.Stop(context.Background())
//	client, err := kgo.NewClient(kgo.SeedBrokers(srv.Addr()))
package chronik

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/node"
)

// Config configures a broker. The zero value starts a single broker on a free port of 127.0.0.1, with
// temporary data that Stop removes.
type Config struct {
	// DataDir is the data directory. If empty, the broker uses a temporary directory, which Stop
	// removes, and skips fsync, because that data would not be reused after a power failure.
	DataDir string
	// KafkaAddr is the host:port to listen on for Kafka clients. If empty, it is a free port of
	// 127.0.0.1. It uses TLS if Settings has "certs-dir", unless it begins with plaintext://.
	KafkaAddr string
	// AdvertisedKafkaAddr is the host:port advertised to clients. It defaults to KafkaAddr.
	AdvertisedKafkaAddr string
	// AdminAddr is the host:port that serves metrics, health and readiness over HTTP. If empty,
	// they are not served.
	AdminAddr string

	// NodeID, Peers and RaftAddr make the broker a node of a cluster, like the server's flags
	// --node-id, --peers and --raft-addr. Peers has the form "1@h1:5001,2@h2:5001,3@h3:5001". A
	// broker without peers needs none of them. NodeID 0 is an id only if Peers lists it.
	NodeID   int32
	Peers    string
	RaftAddr string

	// Kafka holds broker configs by Kafka's names, for example "num.partitions" or
	// "log.retention.ms".
	Kafka map[string]string
	// Settings holds settings of the server that have no field here, by the names of its flags
	// without dashes, for example "certs-dir" or "memory-limit". The page docs/settings.md lists
	// them.
	Settings map[string]string
	// NoAutoCreateTopics disables automatic topic creation.
	NoAutoCreateTopics bool
	// Logger receives the broker's log. If nil, warnings and errors go to slog.Default(), and
	// nothing else is logged.
	Logger *slog.Logger
}

// Server is a running broker.
type Server struct {
	node *node.Node
	cfg  Config
	addr string
	temp string // the temporary directory, if there is one
}

// stopBound is how long Stop may take when its context has no deadline.
const stopBound = 10 * time.Second

// Start starts a broker and returns once it is ready for clients. A cluster node is ready once the
// cluster has formed. If ctx ends first or startup fails, Start cleans up and returns an error that
// says what the broker was waiting for, or which field of c to change. ctx has no effect after Start
// returns.
func Start(ctx context.Context, c Config) (*Server, error) {
	s := &Server{cfg: c}
	if err := s.start(ctx, c); err != nil {
		return nil, fmt.Errorf("chronik: %w", c.explain(errors.Join(err, s.clean())))
	}
	return s, nil
}

func (s *Server) start(ctx context.Context, c Config) (err error) {
	var files vfs.FS = vfs.OS{}
	if c.DataDir == "" {
		files = vfs.Unsynced{}
		if s.temp, err = os.MkdirTemp("", "chronik-"); err != nil {
			return err
		}
		c.DataDir = s.temp
	}
	cfg, notes, err := c.node()
	if err != nil {
		return err
	}
	log := c.Logger
	if log == nil {
		log = slog.New(warnings{slog.Default().Handler()})
	}
	for _, note := range notes {
		log.Info(c.explain(errors.New(note)).Error())
	}
	n, err := node.Open(node.Options{Config: cfg, Logger: log, FS: files})
	if err != nil {
		return err
	}
	select {
	case <-n.Ready():
		s.node, s.addr = n, n.KafkaAddr()
		return nil
	case <-n.Failed():
		err = n.Err()
	case <-ctx.Done():
		err = fmt.Errorf("%w while the broker was waiting for %s", ctx.Err(), n.Waiting())
	}
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopBound)
	defer cancel()
	return errors.Join(err, n.Close(stop))
}

// Addr returns the host:port at which Kafka clients reach the broker.
func (s *Server) Addr() string { return s.addr }

// AdminAddr returns the host:port of the admin listener, or "" if there is none.
func (s *Server) AdminAddr() string { return s.node.AdminAddr() }

// Failed returns a channel that is closed when the broker hits a fatal error, such as a disk failure.
// Err returns the error. The caller must still call Stop.
func (s *Server) Failed() <-chan struct{} { return s.node.Failed() }

// Err returns the reason why the broker has failed, or nil.
func (s *Server) Err() error { return s.cfg.explain(s.node.Err()) }

// Stop shuts the broker down gracefully: it transfers leadership, completes in-flight requests and
// flushes its data to disk. It waits until ctx ends at most, or ten seconds if ctx has no deadline.
// Acknowledged records are on disk in any case. It is safe to call Stop more than once.
func (s *Server) Stop(ctx context.Context) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, stopBound)
		defer cancel()
	}
	err := s.node.Close(ctx)
	return errors.Join(err, s.clean())
}

func (s *Server) clean() error {
	if s.temp == "" {
		return nil
	}
	return os.RemoveAll(s.temp)
}

// warnings is a handler that drops everything below warnings.
type warnings struct{ slog.Handler }

// Enabled implements slog.Handler.
func (w warnings) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn && w.Handler.Enabled(ctx, l)
}

// WithAttrs implements slog.Handler.
func (w warnings) WithAttrs(a []slog.Attr) slog.Handler { return warnings{w.Handler.WithAttrs(a)} }

// WithGroup implements slog.Handler.
func (w warnings) WithGroup(name string) slog.Handler { return warnings{w.Handler.WithGroup(name)} }
