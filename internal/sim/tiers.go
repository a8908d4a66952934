package sim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// firstTieredSeed is the lowest seed whose cluster may have a bucket. The next tieredSeeds all have
// one, and every fourth of the later ones.
const firstTieredSeed, tieredSeeds = 1_000_000, 1_000_000

func isTiered(o Options) bool {
	return !o.Bench && o.Seed >= firstTieredSeed && (o.Seed < firstTieredSeed+tieredSeeds || o.Seed%4 == 0)
}

// tiers holds the object storage state of a run.
type tiers struct {
	*checks.Bucket
	w    *world
	rand *rand.Rand
	// wiped is the contents of the object store at the moment when all disks are assumed lost. The restore
	// starts from it.
	wiped map[string][]byte
}

// withStore gives the machines an object store, and limits so low that little data reaches them.
func withStore(cfg *engine.Config, r *rand.Rand, objects map[string][]byte, settings config.Remote) {
	limits := tier.Limits{
		ObjectBytes: engine.Pick[int64](r, 8<<10, 16<<10, 64<<10), ChunkBytes: engine.Pick[int64](r, 2<<10, 8<<10), Fanout: engine.Pick(r, 2, 4, 64),
		Tick: 100 * ms, Check: 500 * ms, Grace: engine.Pick(r, 100*ms, 400*ms), DeleteDelay: time.Minute,
	}
	limits.Memory = engine.Pick[int64](r, 2, 8) * limits.ObjectBytes
	interval, memory := engine.Pick(r, 300*ms, 2*time.Second), engine.Pick[int64](r, 512<<10, 8<<20)
	configure, tune := cfg.Configure, cfg.Tune
	cfg.Store, settings.URL = engine.NewStore(r, objects), "simulated"
	cfg.Configure = func(c *config.Node) {
		configure(c)
		c.Remote, c.Limits.RemoteMemory = settings, memory
	}
	cfg.Tune = func(t *nodepkg.Tuning) {
		tune(t)
		t.Tier = func(c *tier.Config) { c.Limits, c.UploadInterval = limits, func() time.Duration { return interval } }
	}
}

// newTiers gives a bucket to a cluster whose nodes have not started yet. Most topics are tiered.
func newTiers(w *world, r *rand.Rand) *tiers {
	withStore(&w.Config, r, nil, config.Remote{})
	t, s := &tiers{Bucket: checks.NewBucket(w.Model), w: w, rand: r}, w.Config.Store
	w.Workload.Tiered = map[string][]string{}
	for _, name := range []string{checks.TopicName(0), checks.TopicName(1), checks.TransactionTopic} {
		if r.IntN(4) > 0 {
			w.Workload.Tiered[name] = []string{config.RemoteEnable, "true", "local.retention.bytes", engine.Pick(r, "0", "1", "20000")}
		}
	}
	clients.StartBackups(w.Load, t.Bucket)
	if s.Trouble = engine.Pick(r, 0, 0.02, 0.1); r.IntN(2) == 0 {
		away := engine.UpTo(r, w.set.chaos)
		w.After(away, func() { s.Refusal = engine.Pick(r, objstore.ErrRefused, objstore.ErrBusy) })
		w.After(engine.Between(r, away+ms, w.set.chaos+2*ms), func() { s.Refusal = nil })
	}
	w.After(engine.Between(r, w.set.chaos/2, 2*w.set.chaos), func() { t.wiped = maps.Clone(s.Objects) })
	var check func()
	check = func() {
		if t.Check(); !w.Healed {
			w.After(400*ms, check)
		}
	}
	w.After(0, check)
	return t
}

// settle waits until all backups are complete, and the object store has no unreferenced objects.
func (t *tiers) settle() {
	w, left := t.w, "nothing"
	for end := w.Clock.Now().Add(2 * time.Minute); left != "" && w.Failed == nil && !w.AnyUnrecoverable(); w.Run(time.Second, nil) {
		backups, _, _ := objformat.ListBackups(context.Background(), w.Config.Store)
		if i := slices.IndexFunc(backups, func(b objformat.Backup) bool { return b.State != objformat.Done }); i >= 0 {
			left = fmt.Sprint(backups[i])
		} else {
			left = t.Garbage()
		}
		if w.Clock.Now().After(end) {
			w.Fail("the bucket still has %s: %s", left, w.Describe())
		}
	}
	t.Check()
}

// restore brings the cluster back on other machines, whose power fails meanwhile, and compares it
// with the model.
func (t *tiers) restore(o Options) {
	w, r := t.w, t.rand
	if t.wiped == nil {
		t.wiped = w.Config.Store.Objects
	}
	old, names := engine.NewStore(r, t.wiped), []string{}
	backups, _, _ := objformat.ListBackups(context.Background(), old)
	for _, b := range append(backups, objformat.Backup{Name: objformat.Newest}) {
		if _, err := objformat.ManifestOf(context.Background(), old, b.Name); err == nil {
			names = append(names, b.Name)
		}
	}
	if len(names) == 0 {
		return
	}
	set := w.set
	set.nodes, set.balanced = engine.Pick(r, 1, 3), false
	cfg, settings, objects := set.machines(o), config.Remote{Restore: engine.Pick(r, names...), TakeOver: r.IntN(2) == 0}, t.wiped
	if cfg.Successor = true; !settings.TakeOver {
		cfg.ForeignStore, objects = old, nil
	}
	withStore(&cfg, r, objects, settings)
	cfg.Store.Trouble, old.Trouble = 0.02, 0.02
	c := engine.NewCluster(cfg, unobserved{})
	defer c.StopAll()
	c.Log("a new cluster begins with %+v", settings)
	for _, n := range c.Nodes {
		n.Boot(-1, vfs.LoseUnsynced())
		c.After(engine.UpTo(r, 3*time.Second), func() {
			n.PowerCut()
			n.RestartIn(engine.UpTo(r, time.Second))
		})
	}
	c.Run(3*time.Second, nil)
	c.Heal()
	if !c.Run(2*time.Minute, func() bool { return restoredLeaders(c) != nil }) {
		w.Fail("the restore of %+v does not end (%v): %s", settings, c.Failed, c.Describe())
	}
	t.CheckRestored(cfg.Store, restoredLeaders(c), old, settings.Restore)
	if !maps.EqualFunc(old.Objects, t.wiped, bytes.Equal) {
		w.Fail("a rehearsal has changed the original's bucket")
	}
	w.Counts["clusters restored"]++
}

// restoredLeaders returns the leaders of all partitions, nil until they all serve.
func restoredLeaders(c *engine.Cluster) []*partition.Partition {
	leaders := []*partition.Partition{}
	for _, n := range c.Nodes {
		if !n.Up() || !n.Process.Registered {
			return nil
		}
		for _, p := range n.Process.Core.Partitions().Partitions() {
			if p.Tier().Restoring() {
				return nil
			} else if p.Leading() != 0 {
				leaders = append(leaders, p)
			}
		}
	}
	if img := c.LatestImage(); len(leaders) != img.Groups.Len() || img.PendingRecoveries > 0 {
		return nil
	}
	return leaders
}

// unobserved is the engine.Observer of a cluster without a model.
type unobserved struct{}

func (unobserved) Observe()                                                   {}
func (unobserved) Elected(*multiraft.Replica, uint64, int32)                  {}
func (unobserved) Sent(*engine.Process, *transport.Envelope)                  {}
func (unobserved) Arrived(_, _ *engine.Process, _ *transport.Envelope)        {}
func (unobserved) Logged(*engine.Process, *engine.LogLine)                    {}
func (unobserved) Operation(*engine.Process, vfs.Op, string) bool             { return false }
func (unobserved) GroupLog(_ *engine.Process, _ int32, l coord.Log) coord.Log { return l }
