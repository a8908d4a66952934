package checks

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/sim/engine"
)

// replacement is the member that has taken the place of a static member, under the same instance
// id.
type replacement struct {
	id    string
	since time.Time       // when it was written
	by    *engine.Process // the process that wrote the record; nil if the record was only seen in a read
	index int32           // the partition of __consumer_offsets
}

// CheckAccepted checks a request that a coordinator has accepted: its member must not have been
// replaced, as far as that coordinator could know.
func (g *Group) CheckAccepted(what, member string, sent time.Time, p *engine.Process) {
	if r, ok := g.replaced[member]; ok && r.knownTo(g.w.GroupLogs, p, sent) {
		g.w.Fail("%s: node %d accepts the %s of %s, whose place %s has taken", g.Name, p.Node.ID, what, member, r.id)
	}
}

// CheckRenewal is CheckAccepted for requests that extend the session of the member.
func (g *Group) CheckRenewal(what, member string, sent time.Time, p *engine.Process) {
	g.CheckAccepted(what, member, sent, p)
	g.NoteRequest(member, sent, p)
}

// NoteRequest notes that a request of a member, which was sent at that time, has extended its
// session.
func (g *Group) NoteRequest(member string, sent time.Time, by *engine.Process) {
	g.consumer.lastRequest[member] = memberRequest{sent, by}
}

// knownTo returns whether a coordinator had written or read the replacement before a request to it
// was sent.
func (r *replacement) knownTo(logs *GroupLogs, p *engine.Process, sent time.Time) bool {
	load := logs.loading(p, r.index)
	switch {
	case p == r.by && load.began.Before(r.since):
		return sent.After(r.since)
	case load.began.After(r.since) && !load.done.Before(load.began):
		return sent.After(load.done)
	}
	return false
}

// currentID follows the replacements of a static member, and returns its latest member id.
func (g *Group) currentID(id string) string {
	for r, ok := g.replaced[id]; ok; r, ok = g.replaced[id] {
		id = r.id
	}
	return id
}

// replace notes that a static member has taken the place of another one.
func (g *Group) replace(old, id string, b *groupBatch) {
	if _, ok := g.replaced[old]; !ok && old != id {
		g.replaced[old] = &replacement{id: id, since: g.w.Clock.Now(), by: b.by, index: b.index}
	}
}

// applyStatics compares the static members of a generation with those in the record before. A
// member may be replaced only under the same instance id, and may be missing only if it has left,
// has not synced in time, or its session has ended.
func (g *Group) applyStatics(at int64, next *generation, b *groupBatch, hasGaps bool) {
	for _, instance := range sortedKeys(g.statics) {
		old := g.statics[instance]
		id, ok := next.statics[instance]
		switch {
		case ok:
			g.replace(old, id, b)
		case !hasGaps:
			if why := g.mayMiss(old, b); why != "" {
				g.w.Fail("%s: generation %d, at offset %d, is without the static member %s: %s", g.Name, next.number, at, old, why)
			}
		}
	}
	g.statics = next.statics
}

// hasNotRejoined returns whether a static member of a classic group has not joined the present
// generation. The partitions that it still uses may belong to others, and the coordinator refuses
// its commits.
func (g *Group) hasNotRejoined(member string) bool {
	for _, id := range g.statics {
		if id == member {
			return g.consumer.epoch == 0 && g.toldOf[member] < g.Generation
		}
	}
	return false
}

// mayMiss returns why a static member must not be removed by a batch, or "".
func (g *Group) mayMiss(member string, b *groupBatch) (why string) {
	t, ok := g.consumer.lastRequest[member]
	if g.consumer.leaving[member] || !ok || t.by != b.by {
		return ""
	}
	// As in Kafka, a member that has joined but not synced is removed after the rebalance timeout. That timeout started
	// before the generation was committed.
	joinedOnly := g.toldOf[member] == g.Generation && g.syncedIn[member] < g.Generation
	if joinedOnly && g.w.Clock.Now().Sub(g.formedAt) >= g.w.certainPart(g.w.Rules.Rebalance)/2 {
		return ""
	}
	if silent := g.w.Clock.Now().Sub(t.at); silent < g.w.certainPart(g.w.Rules.Session) {
		return "it was heard of " + silent.String() + " before, and its session is " + g.w.Rules.Session.String()
	}
	g.w.Counts["static members expired"]++
	return ""
}

// withStaticsOf returns the generation with its static members replaced by those in the next
// record.
func (gen *generation) withStaticsOf(next *generation) *generation {
	names := map[string]string{}
	for instance, old := range gen.statics {
		if id, ok := next.statics[instance]; ok && id != old {
			names[old] = id
		}
	}
	if len(names) == 0 {
		return gen
	}
	rename := func(id string) string {
		if n, ok := names[id]; ok {
			return n
		}
		return id
	}
	out := &generation{number: gen.number, leader: rename(gen.leader), since: gen.since, statics: next.statics}
	for _, m := range gen.members {
		out.members = append(out.members, rename(m))
	}
	slices.Sort(out.members)
	if gen.assignments != nil {
		out.assignments = map[string]string{}
		for m, a := range gen.assignments {
			out.assignments[rename(m)] = a
		}
	}
	return out
}
