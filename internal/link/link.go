// Package link copies topics from other clusters into read-only mirrors with the same offsets, and
// promotes mirrors to ordinary topics. See docs/internals/links.md.
//
// On every node a follower for each link gives the partitions that the node leads to fetchers,
// which read them as consumers do. On the controller's node a driver for each link copies topics,
// configs, groups' offsets and ACLs, and carries promotions out. All of them follow the metadata,
// and keep nothing in memory that their successors need.
package link

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/defaults"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/throttle"
)

// Config has the dependencies of a Service. Only Limits may be zero.
type Config struct {
	Node       int32
	Clock      clock.Clock
	Logger     *slog.Logger
	Partitions *partition.Manager
	Controller *controller.Controller
	Groups     *group.Coordinator
	Image      func() *metadata.Image
	// Leader and Coordinator return the node -1 if there is none. Live lists the reachable nodes.
	Leader      func(raftGroup uint64) (node, epoch int32)
	Coordinator func(ctx context.Context, group string) (int32, error)
	Live        func() []int32
	Call        func(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
	// Dial connects to a broker of a link's source, or with an empty address to any.
	Dial func(ctx context.Context, link, addr string) (Conn, error)
	Limits
}

// Limits are the times of links. Zero stands for the default.
type Limits struct {
	// Tick is the pause after a failure, and for how long a source must have been quiet before a
	// promotion: a second.
	Tick time.Duration
	// OffsetsEvery is how often groups' offsets and leaders are read, 5 seconds. TopicsEvery is how
	// often all else is, 30 seconds.
	OffsetsEvery, TopicsEvery time.Duration
	// Timeout bounds a request and a write: 10 seconds.
	Timeout time.Duration
	// Patience is how long a planned promotion waits: 90 seconds, more than a transaction's usual
	// timeout.
	Patience time.Duration
}

// Service runs a node's part of all links. It starts nothing until there is one. It is safe for
// concurrent use.
type Service struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc
	wake   signal
	tasks  clock.Group

	mu      sync.Mutex
	started bool
	links   map[string]*running
	mirrors map[uint64]*mirror // those led here, by Raft group
}

// running is a link on this node.
type running struct {
	*Service
	name, cluster                          string
	stop                                   context.CancelFunc
	wakeFollower, wakeDriver, wakeFinisher signal
	rate                                   *throttle.Limit
	bytes                                  atomic.Int64
	findings                               findings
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

// rest waits for a signal, for d at most, and reports whether ctx still lives.
func (s *Service) rest(ctx context.Context, wake signal, d time.Duration) bool {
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
	defaults.Set(&cfg.Patience, 90*time.Second)
	s := &Service{Config: cfg, wake: newSignal(), tasks: clock.Group{Clock: cfg.Clock}, links: map[string]*running{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Changed says that a leader of a topic has changed or, with an empty name, the metadata. It does
// not block.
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
	s.started = true
	s.mu.Unlock()
	s.cancel()
	s.tasks.Wait()
}

func (s *Service) run() {
	for s.rest(s.ctx, s.wake, s.Tick) && s.rest(s.ctx, nil, s.Tick/20) { // Changes come in bursts.
		img := s.Image()
		s.findMirrors(img)
		s.findLinks(img)
	}
}

// findMirrors updates s.mirrors, and lets their states follow the metadata.
func (s *Service) findMirrors(img *metadata.Image) {
	led := map[uint64]*mirror{}
	for _, p := range s.Partitions.Partitions() {
		t, term := img.Groups.At(p.Group()).Topic, p.Leading()
		if t == nil || t.Mirror == nil || term == 0 {
			continue
		}
		m, at := s.mirrors[p.Group()], p.Mirror().Position()
		if m == nil || m.p != p || m.term != term || m.of.Round != t.Mirror.Round {
			m = &mirror{s: s, p: p, term: term, of: t.Mirror, sourceEnd: -1}
		}
		if led[p.Group()] = m; !settled(&at, t.Mirror) && m.settling.CompareAndSwap(false, true) {
			s.tasks.Go(func() {
				err := m.settle(s.ctx, &at, t.Mirror)
				m.wait(err)
				if m.settling.Store(false); err == nil {
					s.wake.raise()
				}
			})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mirrors = led
}

// findLinks starts, wakes and stops the links' goroutines.
func (s *Service) findLinks(img *metadata.Image) {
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
			ctx, stop := context.WithCancel(s.ctx)
			r = &running{Service: s, name: name, cluster: img.Links[name].Cluster, stop: stop, wakeFollower: newSignal(), wakeDriver: newSignal(), wakeFinisher: newSignal()}
			r.rate = throttle.NewLimit(func() int64 { return cmp.Or(r.link().Rate, throttle.Unlimited) })
			r.findings.log = s.Logger.With("link", name)
			s.links[name] = r
			for _, work := range []func(context.Context){r.follow, r.drive, r.finishPromotions} {
				s.tasks.Go(func() { work(ctx) })
			}
		}
		r.wakeFollower.raise()
		r.wakeDriver.raise()
		r.wakeFinisher.raise()
	}
}

// led returns s.mirrors, which nobody changes.
func (s *Service) led() map[uint64]*mirror {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mirrors
}

func (s *Service) running(name string) *running {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links[name]
}

// link returns the link's present metadata. One that was deleted counts as paused.
func (r *running) link() *metadata.Link {
	return cmp.Or(r.Image().Links[r.name], &metadata.Link{Paused: true})
}

// topicsOf returns a link's topics that are in one of some stages, by name.
func topicsOf(img *metadata.Image, link string, stages ...metadata.MirrorStage) (out []*metadata.Topic) {
	for _, t := range img.Topics.All() {
		if m := t.Mirror; m != nil && m.Link == link && slices.Contains(stages, m.Stage) {
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

func namesOf(topics []*metadata.Topic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.Name
	}
	return names
}

// endAt returns one of metadata.Mirror.Ends. Later partitions were empty.
func endAt(ends []int64, index int32) int64 {
	if int(index) < len(ends) {
		return ends[index]
	}
	return 0
}
