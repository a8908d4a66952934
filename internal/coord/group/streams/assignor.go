package streams

import (
	"cmp"
	"slices"
)

// assign returns the members with their new targets:
//
//  1. Each task stays with its owner. One without an owner goes to whoever has most of its state.
//  2. Members above their quota release tasks, and those below take them. No task moves for another
//     reason. So each move brings the group closer to balance, even if other moves are put off.
//  3. The move of a stateful task is put off until the new owner has caught up.
//  4. Stateful tasks get their standbys.
func assign(g *Group, env *Env) []*plannedMember {
	if len(g.members) == 0 {
		return nil
	}

	p := newPlan(g, env)
	p.findHomes()
	p.setQuotas()
	p.balance()
	p.warmUp()
	p.addStandbys()
	return p.members
}

// findHomes gives each task without an owner to the member with the strongest claim. A static member that is away gets
// it only if no other member has a claim.
func (p *plan) findHomes() {
	isPresent := func(m *plannedMember) bool { return p.g.current[m.id].epoch != away }
	anyMember := func(*plannedMember) bool { return true }

	for _, t := range p.tasks {
		if t.owner == nil {
			t.move(cmp.Or(t.best(isPresent).plannedMember, t.best(anyMember).plannedMember))
		}
		t.home = t.owner
	}
}

// setQuotas divides the number of tasks evenly. The remainder goes to the members that have the most tasks already.
func (p *plan) setQuotas() {
	byLoad := slices.SortedStableFunc(slices.Values(p.members), func(a, b *plannedMember) int { return b.load - a.load })
	remainder := len(p.tasks) % len(p.members)
	for i, m := range byLoad {
		m.quota = len(p.tasks) / len(p.members)
		if i < remainder {
			m.quota++
		}
	}
}

// balance gives every task an owner, and every member its quota.
func (p *plan) balance() {
	// The moves for which a warm-up has begun come first.
	for _, t := range p.tasks {
		if t.warming != nil && t.owner.spareCapacity() < 0 && hasCapacity(t.warming) {
			t.move(t.warming)
		}
	}
	p.release()

	// A task without an owner goes to a member that has some of its state, if one has capacity.
	for _, t := range p.tasks {
		if t.owner == nil {
			t.move(t.best(hasCapacity).plannedMember)
		}
	}
	for _, sub := range p.subs {
		p.spread(sub)
	}
}

// releaseCandidate is a task whose owner is above its quota.
type releaseCandidate struct {
	*plannedTask
	takerRank int // the rank of the strongest claim of a member with spare capacity
	ownerRank int // the rank of the owner's claim
	// surplus is the number of tasks of this subtopology that the owner's process has above its fair share, when the
	// candidates before this one are gone. It is multiplied by the number of members, to avoid a division.
	surplus int
}

// release takes tasks from members above their quota. It picks the subtopologies that are most
// overrepresented in their process, and prefers tasks whose state is on a member with spare capacity.
func (p *plan) release() {
	type shareKey struct {
		process *process
		sub     string
	}
	shares := map[shareKey]int{} // the number of active tasks that a process has of a subtopology
	candidates := map[*plannedMember][]releaseCandidate{}
	for _, t := range p.tasks {
		owner := t.owner
		if owner == nil {
			continue
		}

		shares[shareKey{owner.process, t.sub}]++
		if owner.spareCapacity() < 0 {
			candidates[owner] = append(candidates[owner], releaseCandidate{
				plannedTask: t,
				takerRank:   t.best(hasCapacity).rank,
				ownerRank:   t.best(func(m *plannedMember) bool { return m == owner }).rank,
			})
		}
	}

	for _, m := range p.members {
		// A task comes early if another member has much of its state, and the owner has little.
		list := candidates[m]
		slices.SortStableFunc(list, func(a, b releaseCandidate) int {
			return cmp.Or(b.takerRank-a.takerRank, a.ownerRank-b.ownerRank, int(b.partition-a.partition))
		})

		// The surplus takes precedence over that order.
		earlier := map[string]int{} // the number of candidates so far, by subtopology
		for i, c := range list {
			share := shares[shareKey{m.process, c.sub}] - earlier[c.sub]
			list[i].surplus = share*len(p.members) - c.siblings*m.process.threads
			earlier[c.sub]++
		}
		slices.SortStableFunc(list, func(a, b releaseCandidate) int { return b.surplus - a.surplus })

		excess := max(-m.spareCapacity(), 0)
		for _, c := range list[:excess] {
			shares[shareKey{m.process, c.sub}]--
			c.move(nil)
		}
	}
}

// spread gives a subtopology's remaining tasks to the processes that have the fewest tasks of this subtopology per
// thread.
func (p *plan) spread(sub []*plannedTask) {
	for _, t := range sub {
		if t.owner != nil {
			t.owner.process.share++
		}
	}

	for _, t := range sub {
		if t.owner != nil {
			continue
		}

		var to *plannedMember
		for _, m := range p.members {
			if hasCapacity(m) && (to == nil || m.spreadsBetterThan(to)) {
				to = m
			}
		}
		t.move(to)
		to.process.share++
	}

	for _, t := range sub {
		t.owner.process.share = 0
	}
}

// spreadsBetterThan reports whether m's process has a smaller share per thread than other's. On a tie, the member with
// more spare capacity is better.
func (m *plannedMember) spreadsBetterThan(other *plannedMember) bool {
	// The two fractions are cross-multiplied.
	byShare := m.process.share*other.process.threads - other.process.share*m.process.threads
	return cmp.Or(byShare, other.spareCapacity()-m.spareCapacity()) < 0
}

// warmUp adds the active tasks to the target assignments. A task whose new owner would have to restore
// its state stays where it is, and some of those owners get a warm-up task. Warm-ups in progress have
// priority.
func (p *plan) warmUp() {
	var begun, others []*plannedTask
	for _, t := range p.tasks {
		switch {
		case !p.needsWarmUp(t):
			t.give(t.owner, active)
		case t.warming == t.owner:
			begun = append(begun, t)
		default:
			others = append(others, t)
		}
	}

	for i, t := range append(begun, others...) {
		t.give(t.home, active)
		if i < p.env.Warmups {
			t.give(t.owner, warmup)
		}
	}
}

// needsWarmUp reports whether the move of a task must wait until its new owner has caught up.
func (p *plan) needsWarmUp(t *plannedTask) bool {
	stateChangesProcess := t.stateful && t.home != nil && t.home.process != t.owner.process
	if !stateChangesProcess {
		return false
	}

	canWarmUp := p.env.Warmups != 0 && p.g.members[t.owner.id].warmsUp
	return canWarmUp && !p.g.caughtUp(t.owner.id, t.task, p.env)
}

// addStandbys keeps the well-placed standby replicas, and then adds the missing ones. A warm-up never
// displaces an existing standby, but makes a new one unnecessary.
func (p *plan) addStandbys() {
	stateful := slices.DeleteFunc(slices.Clone(p.tasks), func(t *plannedTask) bool { return !t.stateful })
	total := len(stateful) * p.env.Standbys
	fair := (total + len(p.members) - 1) / len(p.members) // the standbys per member, rounded up

	// A standby is well-placed if its member has the task already, and is below its fair number.
	for _, t := range stateful {
		for range p.env.Standbys {
			m, rank := p.nextStandby(t, fair)
			if m == nil || rank < copying || m.standbys >= fair {
				break
			}
			t.give(m, standby)
			m.standbys++
		}
	}

	for _, t := range stateful {
		// The copies include the active task and any warm-up.
		for added := 0; added < p.env.Standbys && len(t.copies) <= p.env.Standbys; added++ {
			m, _ := p.nextStandby(t, fair)
			if m == nil {
				break
			}
			t.give(m, standby)
			m.standbys++
		}
	}
}

// nextStandby returns the best member for another copy of a task, with the rank of its claim. It
// returns nil if every process has a copy. Tags matter most, then a fair load, then state.
func (p *plan) nextStandby(t *plannedTask, fair int) (best *plannedMember, bestRank int) {
	var bestCost [5]int
	claims := t.claims // They are in the order of p.members, so each one is found at the head of the list.
	for _, m := range p.members {
		rank := 0
		if len(claims) > 0 && claims[0].plannedMember == m {
			rank = claims[0].rank
			claims = claims[1:]
		}
		if slices.ContainsFunc(t.copies, func(other *plannedMember) bool { return other.process == m.process }) {
			continue
		}

		// Costs are compared lexicographically.
		cost := [...]int{t.sharedTags(m), m.standbys / fair, -rank, m.standbys, m.load}
		if best == nil || slices.Compare(cost[:], bestCost[:]) < 0 {
			best = m
			bestRank = rank
			bestCost = cost
		}
	}
	return best, bestRank
}

// sharedTags returns the number of tags for which a member has no value, or the same value as a member with a copy of
// the task.
func (t *plannedTask) sharedTags(m *plannedMember) (shared int) {
	for i, value := range m.tags {
		if value == "" || slices.ContainsFunc(t.copies, func(other *plannedMember) bool { return other.tags[i] == value }) {
			shared++
		}
	}
	return shared
}
