// Package tier does the work of partitions' leaders in the bucket: it uploads records, pins lists
// for backups, deletes what nothing names, and fills restored partitions.
// docs/internals/bucket.md explains why these steps lose nothing.
//
// Each partition that is led here and has to do with the bucket has a job. Workers give the jobs
// turns, one at a time for each. A job ends with its term, and keeps nothing that its successor
// needs.
package tier

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/defaults"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
)

// Config holds the dependencies of a Service. Only Foreign may be nil.
type Config struct {
	Node       int32
	Dir        uuid.UUID // the id of its data directory
	Clock      clock.Clock
	Logger     *slog.Logger
	Partitions *partition.Manager
	// Cache reads the cluster's bucket, and Foreign that of --restore-from.
	Cache, Foreign *remote.Cache
	// Image returns this node's metadata, and Read metadata with all that was decided before.
	Image func() *metadata.Image
	Read  func(context.Context) (*metadata.Image, error)
	// Call calls another node.
	Call func(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
	// UploadInterval returns remote.upload.interval.ms.
	UploadInterval func() time.Duration
	// Busy says that producers wait for the disk. Uploads then pause between objects.
	Busy func() bool
	Limits
}

// Limits are sizes and times that the simulator makes small. Zero means the default.
type Limits struct {
	// Memory bounds the objects that are being uploaded, in bytes. Default 128 MiB.
	Memory int64
	// ObjectBytes is the size of a full object, and ChunkBytes that of a download. Defaults 16 MiB,
	// or half of Memory if that is less, and 1 MiB.
	ObjectBytes, ChunkBytes int64
	// Fanout is the number of entries in a page. Default 64.
	Fanout int
	// Tick is how often jobs look for work, and Check how often the node looks at the bucket and at
	// retention. Defaults 1 s and 30 s.
	Tick, Check time.Duration
	// Grace is how long an object outlives its list, for restores that read it. Default 1 h.
	Grace time.Duration
	// Regret is how long the objects of deleted topics and of lost histories stay. Default 7 days.
	Regret time.Duration
}

const (
	workers, sweepers = 16, 4
	// callTimeout bounds a call to another node, and the wait for a command.
	callTimeout = 10 * time.Second
	// lookTimeout bounds a Look. It allows for one request that gets no answer.
	lookTimeout = 25 * time.Second
)

// Service runs the jobs of a node. It is safe for concurrent use.
type Service struct {
	Config
	store   bucket.Store
	buffers chan []byte // one for each upload that may run; nil until it is needed
	sight   atomic.Pointer[Sight]
	looking chan struct{} // holds a value while no Look runs
	// unpinned counts the looks that have missed a backup, whose objects may be garbage then.
	unpinned atomic.Int64
	presence presence

	turns, sweeps queue

	mu   sync.Mutex
	jobs map[uint64]*job // by Raft group
	// pinsOf has, by the id of a complete backup, the sorted hashes of the folders with its pins.
	pinsOf map[string][]uint64
}

// New returns a service that does nothing before Run.
func New(cfg Config) *Service {
	l := &cfg.Limits
	defaults.Set(&l.Memory, 128<<20)
	defaults.Set(&l.ObjectBytes, min(16<<20, l.Memory/2))
	defaults.Set(&l.ChunkBytes, 1<<20)
	defaults.Set(&l.Fanout, 64)
	defaults.Set(&l.Tick, time.Second)
	defaults.Set(&l.Check, 30*time.Second)
	defaults.Set(&l.Grace, time.Hour)
	defaults.Set(&l.Regret, 7*24*time.Hour)
	s := &Service{
		Config: cfg, store: cfg.Cache.Store(), jobs: map[uint64]*job{}, looking: make(chan struct{}, 1),
		presence: presence{nonce: remote.Nonce()}, pinsOf: map[string][]uint64{},
		buffers: make(chan []byte, min(l.Memory/l.ObjectBytes, 64)),
	}
	for range cap(s.buffers) {
		s.buffers <- nil
	}
	s.looking <- struct{}{}
	s.turns.more, s.sweeps.more = make(chan struct{}, 1), make(chan struct{}, 1)
	s.sight.Store(&Sight{Err: ErrUnclaimed})
	return s
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	g := clock.Group{Clock: s.Clock}
	g.Go(func() { s.watch(ctx) })
	for range workers {
		g.Go(func() { s.turns.serve(ctx, s.Clock, (*job).run) })
	}
	for range sweepers {
		g.Go(func() { s.sweeps.serve(ctx, s.Clock, (*job).sweep) })
	}
	var img *metadata.Image
	for tiered := false; clock.Sleep(ctx, s.Clock, s.Tick) == nil; {
		if latest := s.Image(); latest != img {
			img, tiered = latest, false
			for _, t := range img.Topics.All() {
				tiered = tiered || metadata.Tiered(t.Configs)
			}
		}
		s.schedule(img, tiered)
	}
	g.Wait()
}

// schedule gives each job a turn. tiered says that the cluster has a tiered topic.
func (s *Service) schedule(img *metadata.Image, tiered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.jobs, func(group uint64, j *job) bool {
		p, _ := s.Partitions.Group(group)
		return p != j.p || j.t.Term() != j.term
	})
	for _, p := range s.Partitions.Partitions() {
		t := img.Groups.At(p.Group()).Topic
		if t == nil {
			continue
		}
		accompanies := tiered && (t.Name == metadata.OffsetsTopic || t.Name == metadata.SchemasTopic)
		if accompanies || metadata.Tiered(t.Configs) || t.Origin != nil || p.Tier().List().Version > 0 || s.jobs[p.Group()] != nil {
			if j := s.jobOf(p, t); j != nil {
				j.accompanies.Store(accompanies)
				j.wake()
			}
		}
	}
}

// jobOf returns the job of a partition, nil unless it is led here. mu is held.
func (s *Service) jobOf(p *partition.Partition, t *metadata.Topic) *job {
	j, term := s.jobs[p.Group()], p.Tier().Term()
	if term == 0 {
		return nil
	}
	if j == nil || j.p != p || j.term != term {
		j = &job{s: s, p: p, t: p.Tier(), term: term, origin: t.Origin, log: s.Logger.With("topic", p.Topic(), "partition", p.Index())}
		s.jobs[p.Group()] = j
	}
	return j
}

// queue hands jobs to workers. Its users put a job in at most once.
type queue struct {
	more chan struct{}
	mu   sync.Mutex
	jobs []*job
}

func (q *queue) push(j *job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, j)
	remote.Signal(q.more)
}

func (q *queue) pop() (j *job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.jobs) > 0 {
		j, q.jobs[0] = q.jobs[0], nil
		if q.jobs = q.jobs[1:]; len(q.jobs) > 0 {
			remote.Signal(q.more)
		}
	}
	return j
}

func (q *queue) serve(ctx context.Context, clk clock.Clock, do func(*job, context.Context)) {
	for ctx.Err() == nil {
		if j := q.pop(); j != nil {
			do(j, ctx)
		} else {
			clock.Select(clk, q.more, ctx.Done())
		}
	}
}
