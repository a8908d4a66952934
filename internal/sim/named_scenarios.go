package sim

import (
	"fmt"
	"strings"
)

// namedScenario is a kind of run that `chronik sim --scenario` selects. It either sets a mode in Options, or stands for
// a range of seeds. A seed from such a range gives the same run with and without the name.
type namedScenario struct {
	name, summary string
	// mode has the options that the scenario sets.
	mode Options
	// firstSeed and seeds are the scenario's range. seeds is 0 if it can have any seed.
	firstSeed, seeds uint64
}

// namedScenarios lists the scenarios. The first is the default.
var namedScenarios = []namedScenario{
	{name: "mixed", summary: "all kinds of clients, under process, disk and network faults"},
	{name: "tiered", summary: "the same with tiered storage, backups and a failing object store",
		firstSeed: firstTieredSeed, seeds: tieredSeeds},
	{name: "jobs", summary: "as tiered, with ordered and delayed jobs",
		firstSeed: firstJobSeed, seeds: firstTieredSeed + tieredSeeds - firstJobSeed},
	{name: "clocks", summary: "as mixed, with frequent clock jumps",
		firstSeed: firstClockSeed, seeds: clockSeeds},
	{name: "remote", summary: "as mixed, with remote replication through a failing bucket",
		firstSeed: firstRemoteSeed, seeds: remoteSeeds},
	{name: "power", summary: "repeated power cuts of the whole cluster, under load, in recovery and in elections",
		mode: Options{Power: true}},
	{name: "recovery", summary: "quorum loss and recovery; no acknowledged record that a survivor holds may be lost",
		mode: Options{Recover: true}},
	{name: "links", summary: "mirror topics and their promotion; each must equal its source, or stop",
		mode: Options{Links: true}},
	{name: "degraded", summary: "slow and partially connected nodes; client latency must soon recover",
		mode: Options{Sick: true}},
	{name: "racks", summary: "racks fail and return, in clusters of up to 15 nodes; every client must be served",
		mode: Options{Racks: true}},
}

// findScenario returns the scenario with a name. The error lists the valid names.
func findScenario(name string) (namedScenario, error) {
	var names []string
	for _, s := range namedScenarios {
		if s.name == name {
			return s, nil
		}
		names = append(names, s.name)
	}
	return namedScenario{}, fmt.Errorf("there is no scenario %q; choose one of %s", name, strings.Join(names, ", "))
}

// seedRange returns the first seed and the number of seeds to run, if the user asks for count seeds starting at from.
// A small from counts from the start of the scenario's range. One within the range, as reports print it, is unchanged.
func (s namedScenario) seedRange(from, count uint64) (first, n uint64, err error) {
	if s.seeds == 0 {
		return from, count, nil
	}

	if from < s.seeds {
		from += s.firstSeed
	}
	end := s.firstSeed + s.seeds
	if from < s.firstSeed || from >= end {
		return 0, 0, fmt.Errorf("the scenario %s has no seed %d; choose one below %d", s.name, from, s.seeds)
	}
	return from, min(count, end-from), nil
}

// scenarioHelp returns a line of help for each scenario.
func scenarioHelp() string {
	var help strings.Builder
	for _, s := range namedScenarios {
		fmt.Fprintf(&help, "\n  %-10s%s", s.name, s.summary)
	}
	return help.String()
}
