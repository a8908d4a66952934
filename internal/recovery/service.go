package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/cluster"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/registry"
	"github.com/chronik-go/chronik/internal/txn"
	"github.com/chronik-go/chronik/internal/wal"
)

// Caller asks another node: *transport.Client.
type Caller interface {
	Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
}

// Config has the parts of a node that a Service uses. All are required.
type Config struct {
	Node            int32
	Clock           clock.Clock
	Logger          *slog.Logger
	ElectionTimeout time.Duration

	Peers        Caller
	View         *cluster.View
	WAL          *wal.Log
	RaftGroups   *multiraft.Service
	Partitions   *partition.Manager
	Metadata     *controller.StateMachine
	Controller   *controller.Controller
	Groups       *group.Coordinator
	Transactions *txn.Coordinator
	Registry     *registry.Registry
	// Reconciled returns once the node's replicas are as the image at an index says.
	Reconciled func(ctx context.Context, index uint64) error
	// WhyClosed says why the node could not open its replica of a partition.
	WhyClosed func(*metadata.Partition) (cause metadata.Cause, detail string)
}

// Service is a node's part in recoveries. It is safe for concurrent use.
type Service struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	tasks  clock.Group
	saved  atomic.Uint64 // the index of an image that is durable

	mu      sync.Mutex
	running bool
	waits   string // what the recoveries wait for, while this node leads the metadata
}

const (
	// roundPause is the time between two rounds of steps. It grows to maxPause while they wait.
	roundPause, maxPause = 50 * time.Millisecond, time.Second
	// callTimeout bounds a call, and a commit of steps.
	callTimeout = 10 * time.Second
	// warnAfter is the time between two warnings that a recovery waits.
	warnAfter = 10 * time.Second
)

// New returns a Service, which only answers calls until ImageChanged finds a pending recovery.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, tasks: clock.Group{Clock: cfg.Clock}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// ImageChanged is called with the first image, and with each later one. It does not block.
func (s *Service) ImageChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.running && s.needed() {
		s.running = true
		s.tasks.Go(s.run)
	}
}

func (s *Service) needed() bool {
	return s.ctx.Err() == nil && s.cfg.Metadata.Image().PendingRecoveries > 0
}

// Waits says what the recoveries wait for, if this node leads the metadata.
func (s *Service) Waits() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waits
}

// Close ends the steps, and waits for that.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// run takes steps whenever this node leads the metadata, until no recovery is pending.
func (s *Service) run() {
	clk := s.cfg.Clock
	for pause, warned, more := roundPause, clk.Now(), true; more; {
		waits := ""
		if clock.Sleep(s.ctx, clk, pause) == nil && s.cfg.Controller.Leads() {
			if err := s.step(s.ctx); err != nil {
				waits = err.Error()
			}
		}
		if pause = min(pause*5/4, maxPause); waits == "" {
			pause, warned = roundPause, clk.Now()
		} else if clk.Now().Sub(warned) >= warnAfter {
			s.cfg.Logger.Warn("the recovery of partitions waits", "reason", waits)
			warned = clk.Now()
		}
		s.mu.Lock()
		more = s.needed()
		s.running, s.waits = more, waits
		s.mu.Unlock()
	}
}

// leader returns the node that leads a Raft group and can be reached, or -1.
func (s *Service) leader(raftGroup uint64) int32 {
	if node, _ := s.cfg.View.Leader(raftGroup); node >= 0 && s.cfg.View.Live(node) {
		return node
	}
	return -1
}

// MayFollow reports whether this node may follow the recovery of another one. It must not while its
// metadata have a leader and a majority without that node: the nodes that seemed lost have returned
// then. The leader alone does not tell, because the last one may still be named.
func (s *Service) MayFollow(founder int32) bool {
	voters, present := 0, 0
	for id, n := range s.cfg.Metadata.Image().Nodes {
		if !n.Voter {
			continue
		}
		if voters++; id != founder && s.cfg.View.Live(id) {
			present++
		}
	}
	leader := s.leader(metadata.MetadataGroup)
	return 2*present <= voters || leader < 0 || leader == founder
}

// partitionsOf lists an image's partitions by topic and index.
func partitionsOf(img *metadata.Image) (all []metadata.PartitionRef) {
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		t := img.Topics.At(name)
		for _, p := range t.Partitions {
			all = append(all, metadata.PartitionRef{Topic: t, Partition: p})
		}
	}
	return all
}

func nameOf(ref metadata.PartitionRef) string {
	return fmt.Sprint(ref.Topic.Name, "-", ref.Partition.Index)
}

// electAdvice names the command that begins the recovery of a partition, or begins it again.
func electAdvice(ref metadata.PartitionRef) string {
	return fmt.Sprintf("see chronik cluster elect --unclean %s -p %d", ref.Topic.Name, ref.Partition.Index)
}
