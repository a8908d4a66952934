package group

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/coord"
)

// Description describes a classic group to an administrator.
type Description struct {
	State                  State // Dead if there is no such group
	ProtocolType, Protocol string
	Members                []DescribedMember
}

// DescribedMember describes a member. Metadata is set only while the group is stable. During a
// rebalance, Assignment is the previous one.
type DescribedMember struct {
	ID                   string
	Instance             *string
	ClientID, ClientHost string
	Metadata, Assignment []byte
}

// Describe describes a classic group. If there is none with this id, done gets ErrGroupNotFound.
func (c *Coordinator) Describe(id string, done func(Description, error)) {
	ask(c, id, func(d Description, err error) {
		if err != nil {
			d = Description{State: Dead}
		}
		done(d, err)
	}, func(s *shard, done func(Description, error)) {
		g, err := s.find(id)
		if err != nil { // A group that is being deleted is reported as missing too.
			err = NotFound(id)
		} else if !g.isClassic() {
			err = wrongType(id, TypeClassic)
		}
		if err != nil {
			s.Reply(func() { done(Description{}, err) })
			return
		}

		d := g.classic.describe()
		s.Reply(func() { done(d, nil) })
	})
}

func (c *classicGroup) describe() Description {
	d := Description{State: c.state, ProtocolType: c.protocolType}
	if c.state == Stable {
		d.Protocol = c.protocol
	}

	for _, m := range c.order {
		described := DescribedMember{ID: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost}
		described.Assignment = m.assignment
		if described.Assignment == nil {
			described.Assignment = m.previousAssignment
		}
		if c.state == Stable {
			described.Metadata = m.metadata(c.protocol)
		}

		d.Members = append(d.Members, described)
	}
	return d
}

// Listed is a group in the result of List.
type Listed struct {
	ID, ProtocolType, State, Type string
}

// List answers with the groups that this node coordinates, sorted by id. If states or types are
// given, it lists only groups that have one of them; case and surrounding white space do not matter.
// The answer is ErrLoading while a partition is still loading, because its groups are not known yet.
func (c *Coordinator) List(states, types []string, done func([]Listed, error)) {
	hasState := nameFilter(states)
	hasType := nameFilter(types)

	var out []Listed
	c.AskAll(func(st coord.State) {
		for _, g := range st.(*shard).sorted() {
			if l := g.kind().listed(); !g.deleting && hasState(l.State) && hasType(l.Type) {
				out = append(out, l)
			}
		}
	}, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		slices.SortFunc(out, func(a, b Listed) int { return cmp.Compare(a.ID, b.ID) })
		done(out, nil)
	})
}

// nameFilter returns a function that reports whether a name passes a filter of List. The function caches its result for
// each name, because a filter may be long and the shard's lock is held.
func nameFilter(filter []string) func(name string) bool {
	passes := map[string]bool{}
	return func(name string) bool {
		if _, known := passes[name]; !known {
			matches := func(wanted string) bool { return strings.EqualFold(strings.TrimSpace(wanted), name) }
			passes[name] = len(filter) == 0 || slices.ContainsFunc(filter, matches)
		}
		return passes[name]
	}
}

// Delete deletes a group without members, and its offsets.
func (c *Coordinator) Delete(id string, done func(error)) {
	askError(c, id, 0, done, func(s *shard, done func(error)) {
		g, err := s.find(id)
		if err == nil && !g.kind().deletable() {
			if g.share != nil {
				g.share.delete(done)
				return
			}
			err = ErrNonEmptyGroup
		}
		if err == nil && !g.deleteLeftovers(s) {
			err = ErrNotAvailable
		}
		if err != nil {
			s.Reply(func() { done(err) })
			return
		}

		delete(s.dormant, id)
		s.deleteGroup(g, done)
	})
}

// deleteGroup writes tombstones for all records of a group, and then removes the group from memory.
// Until then nothing can be added to the group. done is called without the lock, and may be nil.
func (s *shard) deleteGroup(g *group, done func(error)) {
	if done == nil {
		done = func(error) {}
	}

	g.deleting = true
	s.afterWrites(g, func() {
		if s.unloaded {
			s.Reply(func() { done(ErrNotCoordinator) })
			return
		}

		s.AppendInOrder(s.deletionRecords(g), func(partly bool, err error) {
			g.deleting = false
			if err != nil {
				s.log.Warn("a group could not be deleted", "group", g.id, "partly", partly, "error", err)
				if partly {
					s.Reload() // The log has only some of the group's records.
				}
				s.Reply(func() { done(coord.ClientError(err, ErrNotAvailable)) })
				return
			}

			s.discard(g)
			s.coordinator.rebalances.Forget(g.id)
			s.Reply(func() { done(nil) })
		}, func(err error) { s.Reply(func() { done(err) }) })
	})
}

// deletionRecords returns the records that delete a group, in the order in which they must be written. The group's own
// record is deleted last, because a retried deletion needs it to find the other records. A group that becomes dormant
// gets a dormant record at the end.
func (s *shard) deletionRecords(g *group) []coord.Record {
	var records []coord.Record
	for _, tp := range g.partitions() {
		records = append(records, coord.Record{Key: offsetKey(g.id, tp)})
	}
	records = append(records, g.kind().tombstones()...)

	if d, isDormant := s.dormant[g.id]; isDormant {
		records = append(records, dormantRecord(g.id, d))
	} else if g.returned && !g.classic.hasRecord() {
		records = append(records, coord.Record{Key: groupKey(g.id)}) // The log may still have the dormant record.
	}
	return records
}
