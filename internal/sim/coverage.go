package sim

import (
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
)

// mustHappen are events that must happen in a large campaign, beside every fault.
var mustHappen = []string{
	"power cuts of the whole cluster", "power cut within a step", "power cut after a kill", "cut armed at a snapshot",
	"stopped by a failed sync", "stopped by a full disk", "sectors lost", "names lost",
	"messages lost", "messages duplicated", "losses never reported", "answers lost", "batches sent again", "timeouts",
	"log start moved", "log files recycled", "entries read from files", "groups carried forward",
	"staged by delta", "full copy staged", "snapshot installed", "consumers jumped to the log start", "elections",
	"create topic: done", "delete topic: done", "alter config: done", "producer ids", "requests between nodes", "log ends asked for",
	"group generations", "assignments told", "offsets committed", "offsets fetched", "coordinators moved", "coordinators back where they were",
	"static members back without a rebalance", "static members restarted after healing", "static members fenced", "static members expired",
	"throttles set", "throttles removed", "bytes for learners under a throttle", "throttle allowances sent", "partitions moved under a throttle",
	"static members running twice", "static members replaced", "members fenced", "groups downgraded",
	"members expired", "members left", "members absent", "commits of an old generation refused", "logs compacted",
	"compacted logs read completely", "records found compacted away", "tombstones found removed", "cut armed at a compaction", "partitions moved",
	"steps of members of consumer groups", "consumer heartbeats answered", "members of consumer groups expired",
	"members left by heartbeat", "groups upgraded", "joins of classic members of a consumer group",
	"delete a group: done", "delete a group: NON_EMPTY_GROUP", "delete an offset: done", "offsets deleted", "offsets expired", "logs of groups read completely",
	"clusters closed", "permissions changed", "permissions changed at rest", "requests allowed by ACLs", "requests refused by ACLs",
	"alter quotas: done", "quotas compared", "quotas changed at rest", "clients told to wait", "requests delayed by quotas",
	"logins", "deleted users turned away", "schemas registered", "connections closed by a busy or outdated node",
	"wiped nodes back under their old id", "disks remounted", "remounted disks refused",
	"wiped disks filled again", "nodes joined", "nodes removed", "removed nodes refused", "quorums checked",
	"replicas told to sleep", "replicas told to wake",
	"shared records accepted", "shared records released", "shared records rejected", "shared records renewed", "shared records exhausted",
	"share members hung", "share members vanished", "share acks refused", "share offsets changed", "share states compared",
	"tasks warmed up", "commits by former owners of tasks",
}

// mustHappenInStorms replaces mustHappen when Campaign.Power is set.
var mustHappenInStorms = []string{
	faults.CutsOfAll, faults.CutsInRecovery, faults.ChecksAfterACut, "power cut within a step", "sectors lost", "names lost", "batches sent again", "elections",
	"log files recycled", "entries read from files", "groups carried forward", "staged by delta", "snapshot installed", "logs compacted",
}

// missing returns the events that have not happened. If there are any, the campaign has not tested
// everything that it is for.
func missing(c engine.Counts, faults, mustHappen []string) (names []string) {
	for _, f := range faults {
		if name := engine.FaultPrefix + f; c[name] == 0 {
			names = append(names, name)
		}
	}
	for _, name := range mustHappen {
		if c[name] == 0 {
			names = append(names, name)
		}
	}
	return names
}

// probePrefix is the prefix of counts of rare situations (package probe). Such a count is the
// number of seeds that have reached the situation.
const probePrefix = "seeds with: "

// probedSeeds is the campaign size from which each situation must occur in at least probedLeast seeds.
const probedSeeds, probedLeast = 2000, 20

// countProbes sets the count of each situation that this seed has reached to 1. before has the
// probes' counts at the start of the seed.
func countProbes(c engine.Counts, before []uint64) {
	now := probe.Counts()
	for i, name := range probe.Names() {
		if now[i] > before[i] {
			c[probePrefix+name] = 1
		}
	}
}

// probes returns a line for each situation that no seed has reached.
func (t Total) probes() string {
	var b strings.Builder
	for _, name := range probe.Names() {
		if n := t.Counts[probePrefix+name]; n == 0 {
			fmt.Fprintf(&b, "reached by no seed: %s\n", name)
		}
	}
	return b.String()
}

// unprobed returns the situations that too few seeds of a large campaign have reached.
func (t Total) unprobed() (names []string) {
	for _, name := range probe.Names() {
		if n := t.Counts[probePrefix+name]; t.Runs >= probedSeeds && n < probedLeast {
			names = append(names, fmt.Sprintf("%s, in %d seeds; it has happened in %d", name, probedLeast, n))
		}
	}
	return names
}
