package sim

import (
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
)

// disasterWorld is the Observer of a run with Options.Recover. It leaves out the checks that a lost
// majority breaks.
type disasterWorld struct{ *world }

// mustHappenInDisasters is mustHappen for Campaign.Recover.
var mustHappenInDisasters = []string{
	engine.FaultPrefix + "majority of the metadata lost", "unclean elections ordered", "power cut within a step",
	"acknowledged records that no survivor held", "offsets lowered", "transactions possibly torn",
}

func newDisasterWorld(o Options) *world {
	r := engine.RandStreams(o.Seed)(4)
	set := drawSettings(r)
	set.nodes, set.replication, set.tick, set.patience, set.busy = engine.Pick(r, 3, 3, 4, 5, 5, 5), 3, engine.Pick(r, 20*ms, 50*ms), 500*ms, false
	set.segment.RetentionBytes, set.retention, set.scrub = -1, time.Hour, time.Minute
	set.limits.DeltaBytesPerSecond = engine.Pick[int64](r, 64<<10, 1<<20)
	set.transactional = transactional{transactional: 1, txnStates: 2, txnExpiration: time.Hour}
	w := &world{set: set, lostMajority: true}
	c := engine.NewCluster(w.set.machines(o), disasterWorld{w})
	w.Nemesis = faults.NewNemesis(clients.NewLoad(checks.NewModel(c, set.checks()), set.clients()), nil, nil)
	w.disaster = &faults.Disaster{Nemesis: w.Nemesis}
	return w
}

// GroupLog implements Observer.
func (disasterWorld) GroupLog(_ *engine.Process, _ int32, l coord.Log) coord.Log { return l }

// Logged implements Observer.
func (w disasterWorld) Logged(p *engine.Process, line *engine.LogLine) {
	switch {
	case strings.Contains(line.Message, "possibly torn"):
		w.disaster.Ledger.TornReported = true
		w.Counts["transactions possibly torn"]++
	case strings.HasPrefix(line.Message, "lowering an offset"):
		w.Counts["offsets lowered"]++
	case line.Message != "groups loaded":
		w.world.Logged(p, line)
	}
}
