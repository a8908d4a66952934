package consumer

import "slices"

// Settle begins a new epoch if the group needs one. If assigns is set, it also computes the target assignment of the
// epoch. It must be called before a change is written.
func (g *Group) Settle(ch *Change, env *Env, assigns bool) {
	emptied := g.needsEpoch && len(g.members) == 0 // The target's time is needed (EmptySince).
	if assigns || g.needsEpoch {
		g.updateEpoch(ch, env)
	}
	if assigns || emptied {
		g.updateTarget(ch, env)
	}
}

// updateEpoch begins a new epoch if members or subscriptions have changed (needsEpoch), or if the
// topics to which members subscribe have changed since the last epoch began.
func (g *Group) updateEpoch(ch *Change, env *Env) {
	if !g.needsEpoch && g.topicsVersion == env.Topics.Version {
		return
	}

	g.resolve(ch, env)
	subscribed := g.subscribed()
	hash := env.Topics.hash(subscribed)
	if seen := g.topicsVersion; seen != env.Topics.Version && !env.NoNewTopics {
		g.topicsVersion = env.Topics.Version
		ch.undo = append(ch.undo, func() { g.topicsVersion = seen })
	}

	if g.needsEpoch || hash != g.hash || g.targetHasGaps(env.Topics, subscribed) {
		ch.epoch(g, max(g.epoch, g.targetEpoch)+1, hash)
	} else if !g.written {
		ch.epoch(g, g.epoch, hash)
	}
}

// targetHasGaps reports whether the present target leaves out partitions of the subscribed topics.
// A group can be loaded like that if only the first batches of a change are in the log.
func (g *Group) targetHasGaps(topics *Topics, subscribed []string) bool {
	unassigned := 0
	for _, name := range subscribed {
		if t := topics.Named(name); t != nil {
			unassigned += int(t.Partitions)
		}
	}
	for _, id := range g.ids {
		unassigned -= len(g.target[id])
	}
	return unassigned > 0 && g.targetEpoch >= g.epoch
}

// resolve determines the topics that the members' regular expressions match, and removes
// expressions that no member uses any more.
func (g *Group) resolve(ch *Change, env *Env) {
	used := expressionsOf(g.rows)
	for _, expression := range sortedKeys(used) {
		old := g.resolved[expression]
		version := env.Topics.Version
		if old != nil && (g.topicsVersion == version || g.matched[expression].version == version) {
			continue
		}

		re, err := CompileRegex(expression)
		if err != nil {
			continue // It was checked when the member sent it, so this does not happen.
		}
		names := env.visible(env.Topics.matching(re), old)
		if old == nil || !slices.Equal(names, old.Topics) {
			ch.resolve(g, expression, &Resolved{Topics: names, Version: int64(env.Topics.Version), Time: env.Now})
		}
	}

	for _, expression := range sortedKeys(g.resolved) {
		if !used[expression] {
			ch.resolve(g, expression, nil)
		}
	}
}

// visible removes the newly matched topics from names if ACLs may hide topics. old has the topics that the expression
// matched before. The new topics are added by a heartbeat of a member with that expression (Change.match).
func (env *Env) visible(names []string, old *Resolved) []string {
	if env.Sees == nil && !env.NoNewTopics {
		return names
	}
	return slices.DeleteFunc(names, func(name string) bool { return old == nil || !contains(old.Topics, name) })
}

// updateTarget computes the target assignment of the group epoch, if there is none yet.
func (g *Group) updateTarget(ch *Change, env *Env) {
	if g.epoch <= g.targetEpoch {
		return
	}

	target := assign(g.Assignor(env.Assignors), g.problem(env.Topics))
	for i, id := range g.ids {
		if r := &g.rows[i]; !r.hasTarget || !r.target.Equal(target[i]) {
			// The copy does not keep the array of all targets in memory.
			ch.target(g, id, append(Assignment(nil), target[i]...), true)
		}
	}
	ch.targetEpoch(g, g.epoch, env.Now)
}

// Assignor returns the assignor that most members request. Between two with equally many votes it
// returns the one that comes first in assignors. The first is also the default.
func (g *Group) Assignor(assignors []string) string {
	votes := map[string]int{}
	for i := range g.rows {
		if a := g.rows[i].member.Assignor; a != nil {
			votes[*a]++
		}
	}

	best := assignors[0]
	for _, name := range assignors {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}
