package sim

import (
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// world is one run.
type world struct {
	*faults.Nemesis
	set     settings
	shares  *clients.ShareLoad   // nil without share groups
	jobs    *clients.JobLoad     // nil without ordered jobs
	streams *clients.StreamsLoad // nil without a streams group
	hollow  bool                 // the run has failed because it has not tested anything
	// schemas is nil without clients of the schema registry.
	schemas *clients.SchemaLoad
	// disaster is nil without Options.Recover.
	disaster *faults.Disaster
	// lostMajority disables the checks of Observe, because logs may become shorter when a majority of replicas is lost.
	lostMajority bool
	tiers        *tiers // nil without a bucket
	// mayBeLostFrom is the lowest offset from which a leader has reported cached records as perhaps
	// lost. A test sets it to -1 first.
	mayBeLostFrom int64
}

// unheardEvery is the interval between the seeds that use faults.PlanUnheard.
const unheardEvery = 20

// firstClockSeed is the first of clockSeeds seeds that add clock jumps to their other faults.
const firstClockSeed, clockSeeds = 4_000_000, 1_000_000

func newWorld(o Options) *world {
	if o.Recover {
		return newDisasterWorld(o)
	}
	if o.Racks {
		return newRacksWorld(o)
	}
	if o.Sick {
		return newGrayFailureWorld(o)
	}
	draw := engine.RandStreams(o.Seed)
	if o.Power {
		set := powerSettings(draw(4))
		set.transactional = drawTransactional(draw(8), true)
		w := newWorldOf(o, set, faults.PlanPower(draw(5)))
		w.Storm = faults.NewStorm(w.Nemesis)
		return w
	}
	set := drawSettings(draw(4))
	if o.Bench {
		set = benchSettings()
	} else if !set.busy {
		if draw(7).IntN(3) == 0 {
			set.closed = time.Second + 20*set.tick // a little more than an election may take
		}
		set.transactional = drawTransactional(draw(8), false)
		set.balanced = draw(10).IntN(3) == 0
	}
	if replicatesRemotely(o) {
		set.drawRemoteNodes(draw(32))
	}
	if o.Brief {
		set.chaos, set.calm, set.scrub = set.chaos/5, set.calm/5, min(set.scrub, 5*time.Second)
	}
	plan := faults.PlanFaults(draw(5), set.chaos, set.busy, o.Bench)
	if !o.Bench && !set.busy {
		plan = append(plan, faults.PlanChanges(draw(6), set.chaos)...)
	}
	if !o.Bench && !set.busy && set.replication >= 3 && o.Seed%unheardEvery == 0 {
		// With these settings, the batches in flight to a leader fill several extents (files of the write-ahead log that
		// hold one partition's records). Entries are kept small, because an entry larger than a segment is never written
		// to an extent.
		set.extent, set.segment.SegmentBytes, set.valueBytes = 1, 8<<10, 1500
		set.maxEntry, set.maxUnapplied, set.produceBytes = 2<<10, 64<<10, 32<<10
		// A short tick allows many elections. The default limits keep enough entries for the old leader to catch up from
		// the log.
		set.tick, set.walLimits = 20*ms, wal.Limits{}
		plan = faults.PlanUnheard(draw(11), plan, set.chaos, set.tick)
	}
	if o.Seed >= firstClockSeed && o.Seed < firstClockSeed+clockSeeds && !set.busy {
		plan = append(plan, faults.PlanClockJumps(draw(31), set.chaos)...)
	}
	w := newWorldOf(o, set, plan)
	if hasJobs(o) && !set.busy {
		w.startJobs(draw(12))
	} else if !o.Bench && !set.busy && draw(9).IntN(3) == 0 {
		w.StartQuotas()
	} else if r := draw(12); !o.Bench && !set.busy && o.Seed >= firstShareSeed {
		if r.IntN(3) > 0 {
			w.startShares(r)
		} else {
			w.startStreams(r)
		}
	}
	w.startSchemas(o)
	if isTiered(o) && !set.busy {
		w.tiers = newTiers(w, draw(20))
	}
	if replicatesRemotely(o) {
		w.startRemoteReplication(draw(33))
	}
	return w
}

// newWorldOf makes a cluster with its clients, and the faults of a plan.
func newWorldOf(o Options, set settings, plan []faults.Event) *world {
	w := &world{set: set}
	c := engine.NewCluster(w.set.machines(o), w)
	w.Nemesis = faults.NewNemesis(clients.NewLoad(checks.NewModel(c, w.set.checks()), w.set.clients()), plan, o.Only)
	w.StartClients()
	return w
}
