package clients

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// groupsWithin is the time in which every group must have consumed and committed everything, after
// healing and after each sign of progress. In that time the session of a member may have to end,
// and a rebalance as well.
const groupsWithin = 40 * time.Second

// FinishGroups waits until every group has settled, restarts their static members, and fetches all
// offsets as a new client does.
func (w *Load) FinishGroups() {
	if len(w.GroupLogs.Groups) == 0 || w.Failed != nil {
		return
	}
	settled := func() bool {
		for _, g := range w.GroupLogs.Groups {
			if _, ok := g.Settled(); !ok {
				return false
			}
		}
		return true
	}
	done := w.Run(w.Bound(groupsWithin), settled)
	// A long backlog on slow nodes may take longer, as long as the committed offsets grow.
	for before := int64(-1); !done && w.Failed == nil; done = w.Run(w.Bound(groupsWithin), settled) {
		now := w.GroupLogs.SumCommitted()
		if now <= before {
			break
		}
		before = now
	}
	if !done && w.Failed == nil {
		for _, g := range w.GroupLogs.Groups {
			if why, ok := g.Settled(); !ok {
				w.Fail("%s has not settled %v after healing: %s: %s", g.Name, w.Bound(groupsWithin), why, w.Describe())
			}
		}
	}
	if w.Failed == nil {
		w.restartStatics(settled)
	}
	left := len(w.GroupLogs.Groups)
	for _, g := range w.GroupLogs.Groups {
		w.NewClient(func(c *Client) {
			m := &groupMember{Client: c, g: g}
			for !m.fetchOffsets(g.Partitions) {
				c.Sleep(50 * ms)
			}
			left--
		})
	}
	if !w.Run(w.Bound(checks.WritableWithin), func() bool { return left == 0 }) && w.Failed == nil {
		w.Fail("the offsets of groups can't be fetched %v after healing: %s", w.Bound(checks.WritableWithin), w.Describe())
	}
}

// restartStatics restarts all static members of classic groups, when all groups have settled. This
// must not cause a rebalance, and each member must get the partitions back that it had.
func (w *Load) restartStatics(settled func() bool) {
	type before struct {
		g          *checks.Group
		generation int32
		others     []string // ids of the members that are not static
		owned      map[*groupMember]string
	}
	var all []before
	for _, g := range w.GroupLogs.Groups {
		b := before{g: g, generation: g.Generation, owned: map[*groupMember]string{}}
		for _, m := range membersOf(g) {
			switch {
			case m.static():
				b.owned[m] = checks.PartitionNames(m.partitions())
				m.restarting = true
				w.Counts["static members restarted after healing"]++
			default:
				b.others = append(b.others, m.id)
			}
		}
		if len(b.owned) > 0 {
			all = append(all, b)
		}
	}
	if len(all) == 0 {
		return
	}
	// A session that ended shortly before may have begun a rebalance that is not over. The log shows that the member is
	// gone only once that rebalance ends.
	since := w.Clock.Now().Add(-w.Model.Rules.Rebalance)
	back := func() bool {
		for _, b := range all {
			for m := range b.owned {
				if m.restarting {
					return false
				}
			}
		}
		return settled()
	}
	if !w.Run(w.Bound(groupsWithin), back) {
		w.Fail("static members have not come back %v after they were restarted: %s", w.Bound(groupsWithin), w.Describe())
		return
	}
	if w.ExpiredAt.After(since) {
		return // a member did not come back within its session, which explains a rebalance
	}
	for _, b := range all {
		var others []string
		for _, m := range membersOf(b.g) {
			if !m.static() {
				others = append(others, m.id)
			}
		}
		if b.g.Generation != b.generation && slices.Equal(others, b.others) {
			w.Fail("%s: its static members were restarted, nobody else came or went, and generation %d has become %d", b.g.Name, b.generation, b.g.Generation)
			return
		}
		for _, m := range membersOf(b.g) {
			if had, ok := b.owned[m]; ok && b.g.Generation == b.generation && checks.PartitionNames(m.partitions()) != had {
				w.Fail("%s: the static member %s had %s, and has %s after its restart", b.g.Name, m.name, had, checks.PartitionNames(m.partitions()))
				return
			}
		}
	}
}
