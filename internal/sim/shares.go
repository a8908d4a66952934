package sim

import (
	"math/rand/v2"
	"strconv"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// firstShareSeed is the lowest seed that may have a share or streams group. Mutants of other
// areas (test/faults/mutants) depend on the exact runs of the seeds below it.
const firstShareSeed = 18

// startShares adds a share group to a cluster whose nodes have not started yet.
func (w *world) startShares(r *rand.Rand) {
	w.Config.Configure = func(c *config.Node) {
		w.set.configure(c)
		c.Kafka["group."+config.ShareLockDuration] = strconv.FormatInt(checks.ShareLock.Milliseconds(), 10)
		c.Kafka["group."+config.ShareSessionTimeout], c.Kafka["group."+config.ShareHeartbeatInterval] = "2500", "500"
	}
	w.shares = clients.NewShareLoad(w.Load, r)
}

// firstJobSeed is the lowest seed with jobs, which are share group records with per-key ordering and delayed delivery.
// From this seed on, all of the tieredSeeds have jobs, and after them every second seed with a bucket. Busy runs never
// have jobs.
const firstJobSeed = 1_500_000

func hasJobs(o Options) bool {
	return isTiered(o) && o.Seed >= firstJobSeed && (o.Seed < firstTieredSeed+tieredSeeds || o.Seed%8 == 0)
}

// startJobs is like startShares, but adds a second group with per-key ordering and delayed delivery.
func (w *world) startJobs(r *rand.Rand) {
	w.startShares(r)
	w.jobs = clients.NewJobLoad(w.Load, r)
}
