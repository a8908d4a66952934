package integrity

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/segment"
)

// Damage is a range of offsets that this replica cannot serve, [From, To).
type Damage struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Diverged: the records are intact, but not the ones that the other replicas hold. Nothing of
	// the partition is served from this node until they are replaced.
	Diverged bool `json:"diverged,omitempty"`
	// Rough: the segment has yet to be read to find out how far the damage goes. Records that
	// diverged are fetched again in any case, so that Diverged excludes Rough.
	Rough  bool   `json:"rough,omitempty"`
	File   string `json:"file"`
	Byte   int64  `json:"byte"`
	Reason string `json:"reason"`
}

// DamageError says that records can't be read because they are damaged here. It matches
// store.ErrStorage and store.ErrDamaged.
type DamageError struct {
	Topic     string
	Partition int32
	Damage    Damage
}

// Error implements error.
func (e *DamageError) Error() string {
	d := &e.Damage
	if d.Diverged {
		return fmt.Sprintf("%s-%d: this replica's offsets %d to %d differ from the other replicas'; it serves nothing until it has fetched them again",
			e.Topic, e.Partition, d.From, d.To-1)
	}
	return fmt.Sprintf("%s-%d: offsets %d to %d can't be read: %s is damaged at byte %d (%s); this node fetches them from another replica, if there is one",
		e.Topic, e.Partition, d.From, d.To-1, d.File, d.Byte, d.Reason)
}

// Is matches store.ErrStorage and store.ErrDamaged.
func (e *DamageError) Is(target error) bool {
	return target == store.ErrStorage || target == store.ErrDamaged
}

// damageOf converts a range that the segments report as lost.
func damageOf(x segment.Lost) Damage {
	return Damage{From: x.From, To: x.To, File: x.File, Byte: x.Offset, Reason: x.Reason}
}

// severity orders verdicts about the same records.
type severity int

const (
	roughly  severity = iota + 1 // something is damaged near there
	damaged                      // the records must be fetched again
	diverged                     // and nothing is served until they are
)

func (d *Damage) severity() severity {
	switch {
	case d.Diverged:
		return diverged
	case d.Rough:
		return roughly
	}
	return damaged
}

// damageList holds the known damage: ranges in ascending order that do not overlap. Each offset has
// the most serious verdict that was reported for it.
type damageList []Damage

// covers says whether d adds nothing to the known damage.
func (l damageList) covers(d Damage) bool { return len(l.uncovered(d)) == 0 }

// uncovered returns the parts of d for which the list has no verdict that is as serious.
func (l damageList) uncovered(d Damage) damageList {
	parts := damageList{d}
	for _, x := range l {
		if x.severity() >= d.severity() {
			parts = parts.remove(x.From, x.To)
		}
	}
	return parts
}

// add returns the list with d. Where the list has a more serious verdict, that stays; where it has
// a less serious one, d replaces it. Ranges with the same verdict that d overlaps are joined with
// it, and get its file, byte and reason.
func (l damageList) add(d Damage) damageList {
	joined := d
	var others damageList
	for _, x := range l {
		if x.severity() == d.severity() && x.From < d.To && d.From < x.To {
			joined.From, joined.To = min(joined.From, x.From), max(joined.To, x.To)
			continue
		}
		others = append(others, x)
	}
	parts := others.uncovered(joined)
	for _, x := range parts {
		others = others.remove(x.From, x.To)
	}
	others = append(others, parts...)
	slices.SortFunc(others, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	return others
}

// remove returns the list without [from, to).
func (l damageList) remove(from, to int64) damageList {
	var out damageList
	for _, d := range l {
		left, right := d, d
		left.To, right.From = min(d.To, from), max(d.From, to)
		if left.From < left.To {
			out = append(out, left)
		}
		if right.From < right.To {
			out = append(out, right)
		}
	}
	return out
}
