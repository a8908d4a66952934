package recovery

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Config has the parts of a node that a Service uses. All but Store are required.
type Config struct {
	Node            int32
	Clock           clock.Clock
	Logger          *slog.Logger
	ElectionTimeout time.Duration

	Peers        rpc.Caller
	View         *gossip.View
	WAL          *wal.Log
	RaftGroups   *multiraft.Service
	Partitions   *partition.Manager
	Metadata     *controller.StateMachine
	Controller   *controller.Controller
	Groups       *group.Coordinator
	Transactions *txn.Coordinator
	Registry     *registry.Registry
	// Store is the node's bucket.
	Store objstore.Store
	// Reconciled returns once the node's replicas are as the image at an index says.
	Reconciled func(ctx context.Context, index uint64) error
	// WhyClosed says why the node could not open its replica of a partition.
	WhyClosed func(*metadata.Partition) (cause adminapi.Cause, detail string)
}

// Service is a node's part in recoveries. It is safe for concurrent use.
type Service struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	tasks  clock.Group
	saved  atomic.Uint64 // the index of an image that is durable
	// decideTimeout is the timeout of taskDecide, if that is longer than callTimeout. It belongs to the recovery loop.
	decideTimeout time.Duration

	mu      sync.Mutex
	running bool
	waits   string // what the recoveries wait for, while this node leads the metadata
}

const (
	// roundPause is the time between two rounds of steps. It grows to maxPause while they wait.
	roundPause = 50 * time.Millisecond
	maxPause   = time.Second
	// pollPause is the time between two attempts of a caller that waits for a node or a recovery.
	pollPause = 4 * roundPause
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

// Close stops the recovery loop, and waits for it to end.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// run takes steps whenever this node leads the metadata, until no recovery is pending.
func (s *Service) run() {
	clk := s.cfg.Clock
	pause := roundPause
	warned := clk.Now()
	for {
		waits := s.stepAfter(pause)
		if waits == "" {
			pause = roundPause
			warned = clk.Now()
		} else {
			pause = min(pause*5/4, maxPause)
		}
		if waits != "" && clk.Now().Sub(warned) >= warnAfter {
			s.cfg.Logger.Warn("the recovery of partitions waits", "reason", waits)
			warned = clk.Now()
		}
		if !s.endRound(waits) {
			return
		}
	}
}

// stepAfter pauses, and then takes the next steps if this node leads the metadata. It returns what a
// recovery waits for, or the empty string.
func (s *Service) stepAfter(pause time.Duration) string {
	if err := clock.Sleep(s.ctx, s.cfg.Clock, pause); err != nil {
		return ""
	}
	if !s.cfg.Controller.Leads() {
		return ""
	}
	if err := s.step(s.ctx); err != nil {
		return err.Error()
	}
	return ""
}

// endRound publishes what the recoveries wait for, and reports whether another round is needed.
func (s *Service) endRound(waits string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits = waits
	s.running = s.needed()
	return s.running
}

// leader returns the node that leads a Raft group and can be reached, or -1.
func (s *Service) leader(raftGroup uint64) int32 {
	if node, _ := s.cfg.View.Leader(raftGroup); node >= 0 && s.cfg.View.Live(node) {
		return node
	}
	return -1
}

// MayFollow reports whether this node may join the recovery that the node founder has started. It must not if its
// metadata have a leader and a majority without founder, because the nodes that seemed lost have then returned.
// Checking for a leader is not enough, because this node may still remember a former leader.
func (s *Service) MayFollow(founder int32) bool {
	return mayFollow(s.cfg.Metadata.Image().Nodes, s.cfg.View.Live, s.leader(metadata.MetadataGroup), founder)
}

// mayFollow decides MayFollow. leader is the node that leads the metadata, or -1.
func mayFollow(nodes map[int32]*metadata.Node, live func(node int32) bool, leader, founder int32) bool {
	if leader < 0 || leader == founder {
		return true
	}
	var voters, present int
	for id, n := range nodes {
		if !n.Voter {
			continue
		}
		voters++
		if id != founder && live(id) {
			present++
		}
	}
	return 2*present <= voters
}
