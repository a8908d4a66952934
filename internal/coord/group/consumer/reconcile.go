package consumer

import "slices"

// reconcile moves a member towards its target, as far as that is possible now. If hasOwned is set,
// the member has said which partitions it has: those in owned. reconcile returns the member's new
// current assignment. If nothing changes, this is the same pointer as before.
func (g *Group) reconcile(id string, owned Assignment, hasOwned bool) (*Current, error) {
	c := g.Current(id)
	// holds reports whether the member may still use some of the partitions.
	holds := func(a Assignment) bool { return !hasOwned || len(owned.intersect(a)) > 0 }

	switch {
	case c.State == Stable && c.Epoch == g.targetEpoch, c.State == Unrevoked && holds(c.Revoking):
		return c, nil
	case c.State == Stable, c.State == Unrevoked, c.State == Unreleased:
		return g.nextStep(id, c, c.Epoch, holds), nil
	}

	// The state is unknown, because a later version has written it. The member must join again.
	if !hasOwned || len(owned) > 0 {
		return nil, ErrFencedMemberEpoch
	}
	return g.nextStep(id, c, g.targetEpoch, holds), nil
}

// revokeUnsubscribed adjusts the result of reconcile for a member that has just changed its subscription. If the member is
// still revoking partitions, those of its former topics are added to them. It would otherwise keep these until its next
// step.
func (g *Group) revokeUnsubscribed(topics *Topics, id string, c *Current) *Current {
	if c.State != Unrevoked {
		return c
	}

	subscribed := g.topicsOf(g.members[id])
	kept := slices.DeleteFunc(slices.Clone(c.Assigned), func(p Partition) bool {
		t := topics.WithID(p.Topic)
		return t == nil || !contains(subscribed, t.Name)
	})
	kept = slices.Clone(kept) // Drop the spare capacity, which memory accounting would miss.
	return c.advance(Unrevoked, c.Epoch, kept, c.held().minus(kept), c.Epoch)
}

// nextStep returns a member's next step:
//   - If the member still uses partitions that are not in its target, it must give them up first.
//     It gets the given epoch.
//   - Otherwise it gets the epoch of the target, and all partitions of the target that no other
//     member has.
func (g *Group) nextStep(id string, c *Current, epoch int32, holds func(Assignment) bool) *Current {
	target := g.target[id]
	kept := c.Assigned.intersect(target)
	revoking := c.Assigned.minus(target)
	if len(revoking) > 0 && holds(revoking) {
		return c.advance(Unrevoked, epoch, kept, revoking, epoch)
	}

	var got Assignment
	state := Stable
	for _, p := range target.minus(kept) {
		// The member may still be listed as the owner of partitions that it has just revoked.
		if owner := g.owners[p]; owner != "" && owner != id {
			state = Unreleased
			continue
		}
		got = append(got, p)
	}

	assigned := append(Assignment{}, kept...)
	assigned = NewAssignment(append(assigned, got...))
	return c.advance(state, g.targetEpoch, assigned, nil, g.targetEpoch)
}

// advance returns a copy of c with another state, epoch and partitions. since is the epoch in which
// the member got those partitions that it does not have in c. If nothing changes, advance returns c
// itself.
func (c *Current) advance(state MemberState, epoch int32, assigned, revoking Assignment, since int32) *Current {
	if state == c.State && epoch == c.Epoch && assigned.Equal(c.Assigned) && revoking.Equal(c.Revoking) {
		return c
	}
	return &Current{
		Epoch: epoch, Previous: c.Epoch, State: state,
		Assigned: assigned, Since: c.sinceEach(assigned, since),
		Revoking: revoking, RevokingSince: c.sinceEach(revoking, since),
	}
}

// sinceEach returns the epoch in which the member got each of the partitions. fresh is the epoch of those that it does
// not have yet.
func (c *Current) sinceEach(partitions Assignment, fresh int32) []int32 {
	if len(partitions) == 0 {
		return nil
	}

	epochs := make([]int32, len(partitions))
	for i, p := range partitions {
		epochs[i] = fresh
		if at := c.since(p); at >= 0 {
			epochs[i] = at
		}
	}
	return epochs
}

// since returns the epoch in which the member got a partition that it may use or has yet to revoke. It returns -1 for
// any other partition.
func (c *Current) since(p Partition) int32 {
	epochs := c.Since
	at, ok := slices.BinarySearchFunc(c.Assigned, p, comparePartitions)
	if !ok {
		epochs = c.RevokingSince
		at, ok = slices.BinarySearchFunc(c.Revoking, p, comparePartitions)
	}

	switch {
	case !ok:
		return -1
	case epochs == nil:
		return c.Epoch
	}
	return epochs[at]
}
