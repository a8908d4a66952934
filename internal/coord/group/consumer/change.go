package consumer

import (
	"encoding/binary"
	"slices"
)

// Record is a record to write. A nil value is a tombstone.
type Record struct{ Key, Value []byte }

// recordOverhead is an estimate of the bytes that a record takes in a batch besides its key and value.
const recordOverhead = 32

// Size returns about how many bytes the record takes in a batch.
func (r Record) Size() int { return len(r.Key) + len(r.Value) + recordOverhead }

// Change has the records for a change of a group. The group is changed in memory first, and Undo
// reverts it if the records can't be written.
type Change struct {
	Records []Record
	undo    []func()
}

// Size returns about how many bytes the records take in a batch.
func (ch *Change) Size() (n int) {
	for _, r := range ch.Records {
		n += r.Size()
	}
	return n
}

// EpochFirst moves the record of the group epoch before all others. If there are several, only the
// last one is kept. This is for a change that needs several batches: if only the first ones are
// committed, the group epoch is higher than that of the target, and the next coordinator computes a
// new target.
func (ch *Change) EpochFirst() {
	var epoch []Record
	others := make([]Record, 0, len(ch.Records))
	for _, r := range ch.Records {
		if r.Value != nil && binary.BigEndian.Uint16(r.Key) == kindGroup {
			epoch = []Record{r}
		} else {
			others = append(others, r)
		}
	}
	ch.Records = append(epoch, others...)
}

// Undo reverts the group to its state before the change.
func (ch *Change) Undo() { ch.undoTo(0, 0) }

// undoTo reverts the change to the point at which it had the given number of records and undo functions.
func (ch *Change) undoTo(records, undo int) {
	for i := len(ch.undo) - 1; i >= undo; i-- {
		ch.undo[i]()
	}
	ch.Records = slices.Delete(ch.Records, records, len(ch.Records))
	ch.undo = slices.Delete(ch.undo, undo, len(ch.undo))
}

// Try calls f, and undoes the changes of f if it returns an error.
func (ch *Change) Try(f func() error) error {
	records := len(ch.Records)
	undo := len(ch.undo)

	err := f()
	if err != nil {
		ch.undoTo(records, undo)
	}
	return err
}

// Write adds a record, and the function that reverts its effect on the group.
func (ch *Change) Write(key, value []byte, undo func()) {
	ch.Records = append(ch.Records, Record{key, value})
	ch.undo = append(ch.undo, undo)
}

// member sets a member, or removes it if m is nil.
func (ch *Change) member(g *Group, id string, m *Member) {
	old := g.members[id]
	if old == nil && m == nil {
		return
	}
	g.setMember(id, m)

	var value []byte
	if m != nil {
		value = m.encode()
	}
	ch.Write(key(kindMember, g.ID, id), value, func() { g.setMember(id, old) })
}

// epoch sets the group epoch, and the hash of the topics to which members subscribe.
func (ch *Change) epoch(g *Group, epoch int32, hash int64) {
	oldEpoch := g.epoch
	oldHash := g.hash
	wasWritten := g.written
	neededEpoch := g.needsEpoch

	g.epoch = epoch
	g.hash = hash
	g.written = true
	g.needsEpoch = false

	ch.Write(key(kindGroup, g.ID, ""), EncodeEpoch(epoch, hash), func() {
		g.epoch = oldEpoch
		g.hash = oldHash
		g.written = wasWritten
		g.needsEpoch = neededEpoch
	})
}

// needEpoch notes that the group needs a new epoch. Settle begins it.
func (ch *Change) needEpoch(g *Group) {
	old := g.needsEpoch
	g.needsEpoch = true
	ch.undo = append(ch.undo, func() { g.needsEpoch = old })
}

// target sets a member's target, or removes it if known is false.
func (ch *Change) target(g *Group, id string, a Assignment, known bool) {
	old, was := g.target[id]
	if was == known && old.Equal(a) {
		return
	}
	g.setTarget(id, a, known)

	var value []byte
	if known {
		value = EncodeTarget(a)
	}
	ch.Write(key(kindTarget, g.ID, id), value, func() { g.setTarget(id, old, was) })
}

// targetEpoch completes the target assignment of an epoch. now is in ms since 1970.
func (ch *Change) targetEpoch(g *Group, epoch int32, now int64) {
	oldEpoch := g.targetEpoch
	oldTime := g.targetTime
	oldPlanned := g.planned

	g.targetEpoch = epoch
	g.targetTime = now
	g.planned = plannedBytes(g.rows)

	ch.Write(key(kindTargetEpoch, g.ID, ""), EncodeEpoch(epoch, now), func() {
		g.targetEpoch = oldEpoch
		g.targetTime = oldTime
		g.planned = oldPlanned
	})
}

// current sets a member's current assignment, or removes it if c is nil.
func (ch *Change) current(g *Group, id string, c *Current) {
	old := g.current[id]
	if old == nil && c == nil {
		return
	}
	g.setCurrent(id, c)

	var value []byte
	if c != nil {
		value = c.encode()
	}
	ch.Write(key(kindCurrent, g.ID, id), value, func() { g.setCurrent(id, old) })
}

// resolve sets the topics that a regular expression matches, or removes them if r is nil.
func (ch *Change) resolve(g *Group, expression string, r *Resolved) {
	old := g.resolved[expression]
	g.setResolved(expression, r)

	var value []byte
	if r != nil {
		r.Topics = slices.Clone(r.Topics) // Drop the spare capacity, which memory accounting would miss.
		value = r.encode()
	}
	ch.Write(key(kindRegex, g.ID, expression), value, func() { g.setResolved(expression, old) })
}

// remove removes a member with its target and its current assignment.
func (ch *Change) remove(g *Group, id string) {
	ch.current(g, id, nil)
	ch.target(g, id, nil, false)
	ch.member(g, id, nil)
}

// Tombstones adds tombstones for all records of a group to a change. It does not change the group
// in memory.
func (g *Group) Tombstones(ch *Change) {
	nothing := func() {}
	for _, id := range g.ids {
		for _, kind := range []int16{kindCurrent, kindTarget, kindMember} {
			ch.Write(key(kind, g.ID, id), nil, nothing)
		}
	}
	for _, expression := range sortedKeys(g.resolved) {
		ch.Write(key(kindRegex, g.ID, expression), nil, nothing)
	}

	if g.targetEpoch > 0 {
		ch.Write(key(kindTargetEpoch, g.ID, ""), nil, nothing)
	}
	if g.written {
		ch.Write(key(kindGroup, g.ID, ""), nil, nothing)
	}
}
