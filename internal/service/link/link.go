package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// Config has the dependencies of a Service. Only HasBucket and Limits may be zero.
type Config struct {
	Node       int32
	Clock      clock.Clock
	Logger     *slog.Logger
	Partitions *partition.Manager
	Controller *controller.Controller
	Groups     *group.Coordinator
	Image      func() *metadata.Image
	// Policy returns this cluster's policy for authorization, or nil while ACLs are off.
	Policy func() *auth.Policy
	// Leader and Coordinator return the node -1 if there is none. Live lists the reachable nodes.
	Leader      func(raftGroup uint64) (node, epoch int32)
	Coordinator func(ctx context.Context, group string) (int32, error)
	Live        func() []int32
	Peers       rpc.Caller
	// Dial connects to a broker of a link's source. An empty address stands for any broker.
	Dial func(ctx context.Context, link, addr string) (Conn, error)
	// HasBucket says that topics of this cluster can be tiered.
	HasBucket bool
	Limits
}

// Limits are the intervals and timeouts of links. Zero stands for the default.
type Limits struct {
	// Tick is the pause after a failure, and for how long a source must have been quiet before a
	// promotion. The default is a second.
	Tick time.Duration
	// OffsetsEvery is how often the groups' offsets and the partitions' leaders are read from the
	// source. The default is 5 seconds.
	OffsetsEvery time.Duration
	// TopicsEvery is how often topics, configs and ACLs are read. The default is 30 seconds.
	TopicsEvery time.Duration
	// Timeout bounds a request and a write. The default is 10 seconds.
	Timeout time.Duration
	// PromotionTimeout is how long a planned promotion waits. The default is 90 seconds, which is more
	// than the usual timeout of a transaction.
	PromotionTimeout time.Duration
	// Patience is how long an offset snapshot waits for one mirror. The default is 20 minutes, which is more than the
	// longest transaction that Kafka allows by default.
	Patience time.Duration
}

// Service runs a node's part of all links. It starts nothing until a link exists. It is safe for concurrent use.
type Service struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc
	wake   signal
	tasks  clock.Group

	mu      sync.Mutex
	started bool
	links   map[string]*runningLink
	mirrors map[uint64]*mirror // the mirrors that this node leads, by Raft group; copy-on-write
}

// runningLink is a link on this node.
type runningLink struct {
	*Service
	name    string
	cluster string // the source's id
	stop    context.CancelFunc

	wakeFollower, wakeDriver, wakeFinisher signal

	rate     *throttle.Limit
	bytes    atomic.Int64 // the total size of the fetched batches
	findings findings
}

// signal wakes one goroutine.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// sleep waits until d has passed or wake, which may be nil, is raised. It returns false if ctx has ended.
func (s *Service) sleep(ctx context.Context, wake signal, d time.Duration) bool {
	over, stop := clock.After(s.Clock, d)
	defer stop()
	clock.Select(s.Clock, wake, over, ctx.Done())
	return ctx.Err() == nil
}

// New returns a Service, which must be closed.
func New(cfg Config) *Service {
	defaults.Set(&cfg.Tick, time.Second)
	defaults.Set(&cfg.OffsetsEvery, 5*time.Second)
	defaults.Set(&cfg.TopicsEvery, 30*time.Second)
	defaults.Set(&cfg.Timeout, 10*time.Second)
	defaults.Set(&cfg.PromotionTimeout, 90*time.Second)
	defaults.Set(&cfg.Patience, 20*time.Minute)
	s := &Service{
		Config: cfg,
		wake:   newSignal(),
		tasks:  clock.Group{Clock: cfg.Clock},
		links:  map[string]*runningLink{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Changed notifies the service of a leader change in a topic, or of a metadata change if the name is empty. It does not
// block.
func (s *Service) Changed(topic string) {
	s.wake.raise()
	img := s.Image()
	if t := img.Topics.At(topic); len(img.Links) == 0 && (t == nil || t.Mirror == nil) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.started {
		s.started = true
		s.tasks.Go(s.run)
	}
}

// Close stops all work, and waits for it.
func (s *Service) Close() {
	s.mu.Lock()
	s.started = true // so that Changed starts nothing any more
	s.mu.Unlock()
	s.cancel()
	s.tasks.Wait()
}

// run makes the node's mirrors and links follow the metadata.
func (s *Service) run() {
	for s.sleep(s.ctx, s.wake, s.Tick) {
		// Changes come in bursts, so a short pause saves many passes.
		if !s.sleep(s.ctx, nil, s.Tick/20) {
			return
		}
		img := s.Image()
		s.updateMirrors(img)
		s.updateLinks(img)
	}
}

// updateMirrors rebuilds s.mirrors, and reconciles each mirror whose state does not match the metadata.
func (s *Service) updateMirrors(img *metadata.Image) {
	led := map[uint64]*mirror{}
	for _, p := range s.Partitions.Partitions() {
		t := img.Groups.At(p.Group()).Topic
		term := p.Leading()
		if t == nil || t.Mirror == nil || term == 0 {
			continue
		}
		m := s.mirrors[p.Group()]
		if m == nil || m.p != p || m.term != term || m.meta.Round != t.Mirror.Round {
			m = &mirror{s: s, p: p, term: term, meta: t.Mirror, sourceEnd: -1}
		}
		led[p.Group()] = m
		if at := p.Mirror().Position(); !fitsMetadata(&at, t.Mirror) || promotedAlone(&at, t.Mirror) {
			s.beginReconcile(m, &at, t.Mirror)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mirrors = led
}

// beginReconcile runs m.reconcile in the background, unless it runs already.
func (s *Service) beginReconcile(m *mirror, at *partition.Position, want *metadata.Mirror) {
	if !m.reconciling.CompareAndSwap(false, true) {
		return
	}
	s.tasks.Go(func() {
		err := m.reconcile(s.ctx, at, want)
		m.setObstacle(err)
		m.reconciling.Store(false)
		if err == nil {
			s.wake.raise()
		}
	})
}

// updateLinks starts, wakes and stops the links' goroutines.
func (s *Service) updateLinks(img *metadata.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range s.links {
		if l := img.Links[name]; l == nil || l.Cluster != r.cluster {
			r.stop()
			delete(s.links, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(img.Links)) {
		r := s.links[name]
		if r == nil {
			r = s.startLink(name, img.Links[name].Cluster)
			s.links[name] = r
		}
		r.wakeFollower.raise()
		r.wakeDriver.raise()
		r.wakeFinisher.raise()
	}
}

func (s *Service) startLink(name, cluster string) *runningLink {
	ctx, stop := context.WithCancel(s.ctx)
	r := &runningLink{
		Service:      s,
		name:         name,
		cluster:      cluster,
		stop:         stop,
		wakeFollower: newSignal(),
		wakeDriver:   newSignal(),
		wakeFinisher: newSignal(),
	}
	r.rate = throttle.NewLimit(func() int64 { return cmp.Or(r.link().Rate, throttle.Unlimited) })
	r.findings.log = s.Logger.With("link", name)
	s.tasks.Go(func() { r.follow(ctx) })
	s.tasks.Go(func() { r.drive(ctx) })
	s.tasks.Go(func() { r.finishPromotions(ctx) })
	return r
}

// ledMirrors returns the mirrors that this node leads. The caller must not change the map.
func (s *Service) ledMirrors() map[uint64]*mirror {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mirrors
}

// running returns a link that runs on this node, or nil.
func (s *Service) running(name string) *runningLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links[name]
}

// link returns the link's current metadata. A link that was deleted counts as paused.
func (r *runningLink) link() *metadata.Link {
	return cmp.Or(r.Image().Links[r.name], &metadata.Link{Paused: true})
}

// topicsOf returns a link's topics that are in one of some stages, sorted by name.
func topicsOf(img *metadata.Image, link string, stages ...metadata.MirrorStage) []*metadata.Topic {
	var topics []*metadata.Topic
	for _, t := range img.Topics.All() {
		if m := t.Mirror; m != nil && m.Link == link && slices.Contains(stages, m.Stage) {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

// belongsTo reports whether a topic exists, and is or was a mirror of a link.
func belongsTo(t *metadata.Topic, link string) bool {
	return t != nil && t.Mirror != nil && t.Mirror.Link == link
}

func namesOf(topics []*metadata.Topic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.Name
	}
	return names
}

// endAt returns a partition's entry in metadata.Mirror.Ends, its end offset at the promotion. It returns 0 for a
// partition that was added later.
func endAt(ends []int64, index int32) int64 {
	if int(index) < len(ends) {
		return ends[index]
	}
	return 0
}

// permanentError is an error that retrying can't fix. It stops a mirror permanently, or ends a planned promotion.
type permanentError struct{ error }

func permanentf(format string, args ...any) error {
	return permanentError{fmt.Errorf(format, args...)}
}

func isPermanent(err error) bool {
	_, is := errors.AsType[permanentError](err)
	return is
}
