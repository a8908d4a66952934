package sim

import (
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// firstRemoteSeed is the first of remoteSeeds seeds whose clusters use remote replication.
const firstRemoteSeed, remoteSeeds = 5_000_000, 1_000_000

const appendsWithReferences = "appends with references"

func replicatesRemotely(o Options) bool {
	return !o.Bench && o.Seed >= firstRemoteSeed && o.Seed < firstRemoteSeed+remoteSeeds
}

// drawRemoteNodes gives every partition followers, and often four of them.
func (s *settings) drawRemoteNodes(r *rand.Rand) {
	s.nodes = engine.Pick(r, 3, 3, 4, 5, 5)
	s.replication = 3
	if s.nodes == 5 {
		s.replication = engine.Pick[int16](r, 3, 5, 5)
	}
}

// drawRemoteLimits returns limits with which small batches are uploaded. Some make followers lose their records early.
func drawRemoteLimits(r *rand.Rand) remote.Limits {
	return remote.Limits{
		GatherTime: engine.Pick(r, 5*ms, 20*ms, 60*ms), ObjectBytes: engine.Pick[int64](r, 2<<10, 64<<10),
		UploadCost: engine.Pick[int64](r, 0, 0, 800), DownloadCost: engine.Pick[int64](r, 0, 0, 100),
		FutileTime: 200 * ms, RestTime: 100 * ms,
		UploadTime: 75 * ms, TransferTime: 120 * ms, StragglerTime: engine.Pick(r, 5*ms, 30*ms),
		OfferTime: 300 * ms, KeepTime: engine.Pick(r, 500*ms, 500*ms, 500*ms, 25*ms),
		ProbeInterval: 30 * ms, IdleProbeInterval: 2 * time.Second, SweepInterval: 500 * ms,
	}
}

// startRemoteReplication gives a failing bucket to a cluster whose nodes have not started yet, and starts clients that
// switch remote replication on and off.
func (w *world) startRemoteReplication(r *rand.Rand) {
	store := engine.NewStore(r, nil)
	store.Trouble = engine.Pick(r, 0, 0.02, 0.1, 0.3)
	if r.IntN(2) == 0 {
		away := engine.UpTo(r, w.set.chaos)
		w.After(away, func() { store.Refusal = objstore.ErrRefused })
		w.After(engine.Between(r, away+ms, w.set.chaos+2*ms), func() { store.Refusal = nil })
	}

	limits := drawRemoteLimits(r)
	memory := engine.Pick[int64](r, 16<<10, 1<<20, 1<<20)
	tune := w.Config.Tune
	w.Config.ReplicationStore = store
	w.Config.Tune = func(t *nodepkg.Tuning) {
		tune(t)
		t.Remote = func(c *remote.Config) {
			c.Limits = limits
			c.UploadMemory = memory
			c.DownloadMemory = memory
		}
	}

	for i := range w.set.topics {
		w.toggleRemoteReplication(checks.TopicName(i))
	}
	if w.set.transactional.transactional > 0 {
		w.toggleRemoteReplication(checks.TransactionTopic)
	}
}

// toggleRemoteReplication keeps a topic's remote replication enabled for most of the time.
func (w *world) toggleRemoteReplication(topic string) {
	w.NewClient(func(c *clients.Client) {
		enable := true
		for !w.Ending {
			code, err := c.SetConfig(topic, config.RemoteReplication, strconv.FormatBool(enable))
			switch {
			case err != nil || code != nil:
				c.Sleep(c.Between(20*ms, 200*ms))
			case enable:
				enable = false
				c.Sleep(c.Between(200*ms, 4*time.Second))
			default:
				enable = true
				c.Sleep(c.Between(ms, 300*ms))
			}
		}
	})
}
