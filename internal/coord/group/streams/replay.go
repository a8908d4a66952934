package streams

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Kinds of records, which are the first two bytes of a key (Kafka's CoordinatorRecordType).
const (
	kindGroup       = 17
	kindMember      = 19
	kindTargetEpoch = 20
	kindTarget      = 21
	kindCurrent     = 22
	kindTopology    = 23
)

// IsKind reports whether records of a kind belong to streams groups.
func IsKind(kind int16) bool {
	return kind == kindGroup || (kind >= kindMember && kind <= kindTopology)
}

// Key names a record within its group.
type Key struct {
	kind   int16
	member string // empty in the records of the whole group
}

func (k Key) encode(group string) []byte {
	b := kbin.AppendString(kbin.AppendInt16(nil, k.kind), group)
	if k.member == "" {
		return b
	}
	return kbin.AppendString(b, k.member)
}

// ParseKey decodes a key whose kind has passed IsKind.
func ParseKey(b []byte) (group string, k Key, err error) {
	r := kbin.Reader{Src: b}
	k.kind = r.Int16()
	group = r.String()
	switch k.kind {
	case kindMember, kindTarget, kindCurrent:
		k.member = r.String()
	}
	return group, k, r.Complete()
}

// put adds a record to a change and replays it, unless it changes nothing. A nil value is a tombstone.
func (g *Group) put(ch *consumer.Change, kind int16, member string, value []byte) {
	k := Key{kind, member}
	old := g.values[k]
	if bytes.Equal(old, value) {
		return
	}

	// Replay can't fail, because both values come from this package or have been replayed before.
	_ = g.Replay(k, value)
	ch.Write(k.encode(g.id), value, func() { _ = g.Replay(k, old) })
}

// Clear deletes all records of the group.
func (g *Group) Clear(ch *consumer.Change) {
	for _, k := range g.keys() {
		g.put(ch, k.kind, k.member, nil)
	}
}

// Tombstones returns the records of Clear, and leaves the group as it is.
func (g *Group) Tombstones() (records []consumer.Record) {
	for _, k := range g.keys() {
		records = append(records, consumer.Record{Key: k.encode(g.id)})
	}
	return records
}

// keys returns the keys of the group's records by descending kind, so the group's own record comes last.
func (g *Group) keys() []Key {
	return slices.SortedFunc(maps.Keys(g.values), func(a, b Key) int {
		return cmp.Or(int(b.kind-a.kind), cmp.Compare(a.member, b.member))
	})
}

// Replay applies a record of the log. Records may come in any order. A nil value is a tombstone.
// After an error the group is unchanged.
func (g *Group) Replay(k Key, value []byte) error {
	r, err := consumer.ReadVersion(value) // A tombstone reads as zeros.
	if err != nil {
		return err
	}

	// The value is decoded first. apply changes the group only after the whole value has proved valid.
	id := k.member
	exists := value != nil
	var apply func()
	switch k.kind {
	case kindGroup:
		epoch := r.Int32()
		hash := r.Int64()
		apply = func() {
			g.epoch = epoch
			g.hash = hash
		}
	case kindTargetEpoch:
		epoch := r.Int32()
		computedAt := readTag(r, 0).Int64()
		apply = func() {
			g.targetEpoch = epoch
			g.targetTime = computedAt
		}
	case kindMember:
		m := readMember(r)
		apply = func() { g.setMember(id, m, exists) }
	case kindTarget:
		target := readTasks(r, nil)
		apply = func() { set(g.target, id, target, exists) }
	case kindCurrent:
		c := readCurrent(r)
		apply = func() { g.setCurrent(id, c, exists) }
	case kindTopology:
		t := readTopology(r)
		err = checkTopology(&t)
		apply = func() { g.setTopology(t) }
	}
	err = cmp.Or(r.Complete(), err)
	if err != nil && exists {
		return err
	}

	g.account(k, -1)
	apply()
	set(g.values, k, bytes.Clone(value), exists)
	g.account(k, 1)

	if k.kind != kindCurrent {
		g.settled = false
	}
	return nil
}

// set stores an entry of a map, or deletes it if exists is false.
func set[K comparable, V any](m map[K]V, k K, v V, exists bool) {
	if exists {
		m[k] = v
	} else {
		delete(m, k)
	}
}

// setMember sets a member, or removes it if exists is false.
func (g *Group) setMember(id string, m member, exists bool) {
	if g.endpoints != nil {
		g.endpoints.stale = true
	}
	if len(g.members) == 1 && !exists {
		g.endpoints = nil
	}

	if old := g.members[id].instance; old != nil && g.statics[*old] == id {
		delete(g.statics, *old)
	}
	set(g.members, id, m, exists)
	if !exists {
		g.reportBytes -= g.reports[id].bytes()
		delete(g.reports, id)
	} else if m.instance != nil {
		g.statics[*m.instance] = id
	}

	// The layout's problem may have been the number of members.
	mayBeSolved := !exists && g.layout != nil && g.layout.problem != nil
	if len(g.members) == 0 || mayBeSolved {
		g.layout = nil
	}
}

// setCurrent sets a member's current assignment, or removes it if exists is false.
func (g *Group) setCurrent(id string, c current, exists bool) {
	if g.endpoints != nil && !maps.Equal(g.current[id].assigned, c.assigned) {
		g.endpoints.stale = true
	}

	for _, old := range []tasks{g.current[id].assigned, g.current[id].revoking} {
		for t := range old {
			others := slices.DeleteFunc(g.holders[t], func(m string) bool { return m == id })
			set(g.holders, t, others, len(others) > 0)
		}
	}

	set(g.current, id, c, exists)
	for _, held := range []tasks{c.assigned, c.revoking} {
		for t := range held {
			if i, found := slices.BinarySearch(g.holders[t], id); !found {
				g.holders[t] = slices.Insert(g.holders[t], i, id)
			}
		}
	}
}

func (g *Group) setTopology(t Topology) {
	g.topology = t
	g.shape = shape(&t)
	g.layout = nil

	g.subs = map[string]*Subtopology{}
	g.readers = map[string]string{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		g.subs[s.SubtopologyID] = s
		for _, topic := range inputs(s) {
			g.readers[topic] = s.SubtopologyID
		}
	}
}

// account adds a record to the group's sizes, or subtracts it if sign is -1.
func (g *Group) account(k Key, sign int) {
	const (
		recordBytes = 400 // the overhead of each record
		expansion   = 24  // the memory for each byte of a value; a task has 4 or 8 bytes, and is in up to three maps
	)

	value := g.values[k]
	if value == nil {
		return
	}

	g.bytes += sign * (recordBytes + len(g.id) + len(k.member) + expansion*len(value))
	if k.kind == kindMember || k.kind == kindTopology {
		g.described += sign * (recordBytes + len(value))
	}
}
