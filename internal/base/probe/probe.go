// Package probe provides coverage counters for rare code paths, so that the simulator can report
// which of them no seed has reached. A rare path without a probe is a gap in the tests. A hit costs
// one atomic addition.
package probe

import (
	"slices"
	"strings"
	"sync/atomic"
)

// Probe counts how often a situation was reached in this process. It is safe for concurrent use.
type Probe struct {
	name string
	hits atomic.Uint64
}

var all []*Probe // ascending by name

// New returns the probe for a situation, which the name describes in a few words. It must be called
// while packages are initialised.
func New(name string) *Probe {
	p := &Probe{name: name}
	at, _ := slices.BinarySearchFunc(all, p, func(a, b *Probe) int { return strings.Compare(a.name, b.name) })
	all = slices.Insert(all, at, p)
	return p
}

// Reached notes that the situation has come up.
func (p *Probe) Reached() { p.hits.Add(1) }

// Names returns the names of all probes, sorted.
func Names() []string {
	names := make([]string, len(all))
	for i, p := range all {
		names[i] = p.name
	}
	return names
}

// Counts returns how often each situation was reached, in the order of Names.
func Counts() []uint64 {
	counts := make([]uint64, len(all))
	for i, p := range all {
		counts[i] = p.hits.Load()
	}
	return counts
}
