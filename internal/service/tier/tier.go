// Package tier implements tiered storage on partition leaders. Each partition has a replicated list of its objects in
// object storage (objformat.List). The leader uploads records and adds them to the list, saves copies of the list for
// backups (pins), garbage-collects unreferenced objects (sweeps), and fills restored partitions.
// docs/internals/bucket.md explains why these steps lose nothing.
//
// A partition's objects are stored under a key prefix, its folder. A long list keeps entries in separate objects,
// called pages. Each change of a list gets a higher version, is committed through Raft, and is then saved to the
// bucket; the sequence of versions is the partition's history. A restored partition's origin is the topic and list that
// it is filled from.
//
// A backup briefly pauses all writes (a hold), and each leader records the state of its log at that point (a cut).
// While a partition keeps a cut, retention and compaction do not remove the cut's records. The cut's tail is its part
// beyond the last stable offset.
//
// A claim is an object that names the cluster which owns the bucket. A mark is an object by which a process shows that
// it runs. Marks reveal a copy of the cluster, which is a second cluster started from copied data directories. A
// fencing object forbids a cluster to write to the bucket. An incarnation is the random number that a cluster gets from
// a disaster recovery. Tick, Check, Grace and DeleteDelay are fields of Limits.
//
// Each partition that is led here and uses the bucket has a job. Workers run the jobs in rounds, and no job has two
// rounds at a time. A job ends with its leader's term, and keeps nothing that its successor needs.
//
// The decisions are functions that do no I/O: checkOwner and decidePresence say who may write, decideHistory whether a
// list has diverged, decideMode whether replicas may delete local files, checkCut whether a backup's point in time is
// still valid, and decideSweep and classifyObject which objects are deleted.
package tier

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Config holds the dependencies of a Service. Only Foreign may be nil.
type Config struct {
	Node       int32
	Dir        uuid.UUID // the id of its data directory
	Clock      clock.Clock
	Logger     *slog.Logger
	Partitions *partition.Manager
	Proposals  Proposals
	// Cache reads the cluster's bucket, and Foreign reads that of --restore-from.
	Cache, Foreign *objformat.Cache
	// Image returns the metadata as this node knows them.
	Image func() *metadata.Image
	// Read returns metadata that include everything that was committed before the call.
	Read func(context.Context) (*metadata.Image, error)
	// Peers reaches the other nodes.
	Peers rpc.Caller
	// UploadInterval returns remote.upload.interval.ms.
	UploadInterval func() time.Duration
	Limits
}

// Limits are sizes and times that the simulator makes small. Zero means the default.
type Limits struct {
	// Memory bounds the objects that are being uploaded, in bytes. Default 128 MiB.
	Memory int64
	// ObjectBytes is the size of a full object. Default 16 MiB, or half of Memory if that is less.
	ObjectBytes int64
	// ChunkBytes is the size of a download. Default 1 MiB.
	ChunkBytes int64
	// Fanout is the number of entries in a page. Default 64.
	Fanout int
	// Tick is how often jobs look for work. Default 1 s.
	Tick time.Duration
	// Check is how often the node refreshes its BucketState and applies retention. Default 30 s.
	Check time.Duration
	// Grace is how long an object outlives its list, for restores that read it. Default 1 h.
	Grace time.Duration
	// DeleteDelay is how long the objects of deleted topics and of diverged lists stay. Default 7 days.
	DeleteDelay time.Duration
}

func (l *Limits) setDefaults() {
	defaults.Set(&l.Memory, 128<<20)
	defaults.Set(&l.ObjectBytes, min(16<<20, l.Memory/2))
	defaults.Set(&l.ChunkBytes, 1<<20)
	defaults.Set(&l.Fanout, 64)
	defaults.Set(&l.Tick, time.Second)
	defaults.Set(&l.Check, 30*time.Second)
	defaults.Set(&l.Grace, time.Hour)
	defaults.Set(&l.DeleteDelay, 7*24*time.Hour)
}

const (
	// workers is how many rounds run at a time, and sweepers is how many sweeps do.
	workers  = 16
	sweepers = 4
	// maxUploads is how many objects are uploaded at a time, if Memory allows it.
	maxUploads = 64
	// callTimeout bounds a call to another node, and the wait for a Raft command.
	callTimeout = 10 * time.Second
)

// Service runs the jobs of a node. It is safe for concurrent use.
type Service struct {
	Config
	store   objstore.Store
	buffers chan []byte // has one buffer for each upload that may run; a buffer is nil until it is needed

	rounds, sweeps *queue
	holder         *holder

	state atomic.Pointer[BucketState]
	// deletedBackups counts the backups that Refresh has found deleted. Their objects may be garbage.
	deletedBackups atomic.Int64

	// refreshLock holds a value while no Refresh runs. It guards presence.
	refreshLock chan struct{}
	presence    presence

	mu   sync.Mutex
	jobs map[uint64]*job // by Raft group
	// pinnedFolders caches the folders in which each complete backup has pins, by the backup's id.
	pinnedFolders map[string]folderSet
	// corrupt has the keys of the latest objects that repair could not rebuild.
	corrupt []string
}

// New returns a service that does nothing before Run.
func New(cfg Config) *Service {
	cfg.setDefaults()
	s := &Service{
		Config:        cfg,
		store:         cfg.Cache.Store(),
		buffers:       make(chan []byte, min(cfg.Memory/cfg.ObjectBytes, maxUploads)),
		rounds:        newQueue(),
		sweeps:        newQueue(),
		refreshLock:   make(chan struct{}, 1),
		presence:      presence{nonce: objformat.Nonce()},
		jobs:          map[uint64]*job{},
		pinnedFolders: map[string]folderSet{},
	}
	s.holder = &holder{clock: cfg.Clock, proposals: cfg.Proposals, endCuts: s.endCuts}
	for range cap(s.buffers) {
		s.buffers <- nil
	}
	s.refreshLock <- struct{}{}
	s.state.Store(&BucketState{Err: ErrUnclaimed})
	return s
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	g := clock.Group{Clock: s.Clock}
	g.Go(func() { s.watch(ctx) })
	for range workers {
		g.Go(func() { s.rounds.serve(ctx, s.Clock, (*job).run) })
	}
	for range sweepers {
		g.Go(func() { s.sweeps.serve(ctx, s.Clock, (*job).sweep) })
	}
	var img *metadata.Image
	var anyTiered bool
	for clock.Sleep(ctx, s.Clock, s.Tick) == nil {
		if latest := s.Image(); latest != img {
			img = latest
			anyTiered = hasTieredTopic(img)
		}
		s.holder.expire(cutTicks * s.Tick)
		s.schedule(img, anyTiered)
	}
	g.Wait()
}

func hasTieredTopic(img *metadata.Image) bool {
	for _, t := range img.Topics.All() {
		if metadata.Tiered(t.Configs) {
			return true
		}
	}
	return false
}

// schedule drops the jobs whose terms have ended, and queues a round for each partition that is
// led here and uses the bucket. anyTiered says that the cluster has a tiered topic.
func (s *Service) schedule(img *metadata.Image, anyTiered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.jobs, func(group uint64, j *job) bool {
		p, _ := s.Partitions.Group(group)
		return p != j.partition || !j.leads()
	})
	for _, p := range s.Partitions.Partitions() {
		t := img.Groups.At(p.Group()).Topic
		if t == nil {
			continue
		}
		companion := anyTiered && (t.Name == metadata.OffsetsTopic || t.Name == metadata.SchemasTopic)
		usesBucket := companion || metadata.Tiered(t.Configs) || t.Origin != nil || p.Tier().List().Version > 0
		if !usesBucket && !p.Tier().Restoring() && s.jobs[p.Group()] == nil {
			continue
		}
		if j := s.jobOf(p, t); j != nil {
			j.companion.Store(companion)
			j.wake()
		}
	}
}

// jobOf returns the job of a partition, or nil if it is not led here. The caller holds mu.
func (s *Service) jobOf(p *partition.Partition, t *metadata.Topic) *job {
	term := p.Tier().Term()
	if term == 0 {
		return nil
	}
	if j := s.jobs[p.Group()]; j != nil && j.partition == p && j.term == term {
		return j
	}
	j := &job{
		service:   s,
		partition: p,
		tier:      p.Tier(),
		term:      term,
		origin:    t.Origin,
		pinning:   pinning{commits: txn.Commits{}},
		log:       s.Logger.With("topic", p.Topic(), "partition", p.Index()),
	}
	if j.tier.RecoveryList() != "" {
		j.origin = &metadata.Origin{Topic: t.ID}
	}
	s.jobs[p.Group()] = j
	return j
}

// view returns a view of a list in a folder of the cluster's bucket. It waits for downloads.
func (s *Service) view(ctx context.Context, f objformat.Folder, l *objformat.List) objformat.View {
	return objformat.View{Cache: s.Cache, Folder: f, List: l}.Waiting(ctx)
}
