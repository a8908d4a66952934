package sim

import (
	"math/rand/v2"
	"strconv"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// firstShareSeed is the lowest seed that may have a share or streams group. Planted bugs of other
// areas (test/mutants) depend on the exact runs of the seeds below it.
const firstShareSeed = 18

// startShares adds a share group to a cluster whose nodes have not started yet.
func (w *world) startShares(r *rand.Rand) {
	w.Config.Current = true
	w.Config.Configure = func(c *config.Node) {
		w.set.configure(c)
		c.Kafka["group."+config.ShareLockDuration] = strconv.FormatInt(checks.ShareLock.Milliseconds(), 10)
		c.Kafka["group."+config.ShareSessionTimeout], c.Kafka["group."+config.ShareHeartbeatInterval] = "2500", "500"
	}
	w.shares = clients.NewShareLoad(w.Load, r)
}
