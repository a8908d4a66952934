package consumer

import (
	"cmp"
	"slices"
	"time"
)

// Only a member's own request tells which topics it may describe. So a regular expression gains a topic when one of its
// members sees it (match), and loses a topic when all of them have been asked and none sees it (review). Members with
// different permissions therefore never overwrite each other's result. None of this state is in the log.

// hiddenPause returns the time after which hidden topics are checked again. Permissions change without a new version of
// the topics.
func (env *Env) hiddenPause() time.Duration {
	const longest = 30 * time.Second
	return min(cmp.Or(env.RegexRefresh, longest), longest)
}

// match describes the last time that a regular expression was matched for one of its own members.
type match struct {
	version uint64 // the Topics.Version that was matched
	time    int64  // ms since 1970
	hides   bool   // matching topics were left out, because the member is not authorized to see them
	review  review
}

// review is the latest check of the permissions for an expression's subscribed topics.
type review struct {
	version uint64 // the Topics.Version when it began
	began   int64  // ms since 1970

	// These fields are nil once it is complete.
	denied []string        // the topics that no member has seen so far, sorted
	asked  map[string]bool // the ids of the members that were asked
}

// passed reports whether d has passed since a time in ms since 1970. That is also assumed if the clock was set back.
func (env *Env) passed(since int64, d time.Duration) bool {
	return env.Now < since || env.Now-since >= d.Milliseconds()
}

// match adds the matching topics that the sender of the request may see to its expression, and removes deleted ones.
func (ch *Change) match(g *Group, env *Env, expression string) {
	if expression == "" || env.NoNewTopics {
		return
	}

	last := g.matched[expression]
	old := g.resolved[expression]
	sameTopics := old != nil && last.version == env.Topics.Version
	if sameTopics && (!last.hides || !env.passed(last.time, env.hiddenPause())) {
		return
	}
	re, err := CompileRegex(expression)
	if err != nil {
		return // It was checked when the member sent it, so this does not happen.
	}

	names := env.Topics.matching(re)
	all := len(names)
	names = slices.DeleteFunc(names, func(name string) bool {
		subscribed := old != nil && contains(old.Topics, name)
		return !subscribed && !env.sees(name)
	})

	ch.noteMatch(g, expression, match{version: env.Topics.Version, time: env.Now, hides: len(names) < all, review: last.review})
	if old == nil || !slices.Equal(names, old.Topics) {
		ch.resolve(g, expression, &Resolved{names, int64(env.Topics.Version), env.Now})
		ch.needEpoch(g)
	}
}

// review asks the member that sent the request about its expression's subscribed topics, and removes those that no
// member sees. A review begins when the topics have changed, and every RegexRefresh. It usually ends with the first
// member, who sees all of them. It must follow match.
func (ch *Change) review(g *Group, env *Env, id string) {
	expression := g.members[id].Regex
	old := g.resolved[expression]
	if old == nil || env.NoNewTopics {
		return
	}

	m := g.matched[expression]
	r := &m.review
	if r.asked == nil {
		expired := env.RegexRefresh > 0 && env.passed(r.began, env.RegexRefresh)
		if env.Sees == nil || (r.version == env.Topics.Version && !expired) {
			return
		}
		*r = review{version: env.Topics.Version, began: env.Now, denied: old.Topics, asked: map[string]bool{}}
	}

	if !r.asked[id] {
		r.asked[id] = true
		r.denied = slices.DeleteFunc(slices.Clone(r.denied), env.sees)
	}
	if len(r.denied) == 0 || g.allAsked(expression, r.asked) {
		allowed := slices.DeleteFunc(slices.Clone(old.Topics), func(name string) bool { return contains(r.denied, name) })
		if len(allowed) < len(old.Topics) {
			m.hides = true
			ch.resolve(g, expression, &Resolved{allowed, int64(env.Topics.Version), env.Now})
			ch.needEpoch(g)
		}
		*r = review{version: r.version, began: r.began}
	}
	ch.noteMatch(g, expression, m)
}

// noteMatch stores an expression's match. If the change is undone, the next heartbeat matches it anew.
func (ch *Change) noteMatch(g *Group, expression string, m match) {
	g.matched[expression] = m
	ch.undo = append(ch.undo, func() { delete(g.matched, expression) })
}

// allAsked reports whether asked has all members with a regular expression.
func (g *Group) allAsked(expression string, asked map[string]bool) bool {
	for i, id := range g.ids {
		if g.rows[i].member.Regex == expression && !asked[id] {
			return false
		}
	}
	return true
}

func (env *Env) sees(topic string) bool { return env.Sees == nil || env.Sees(topic) }

func contains(sorted []string, name string) bool {
	_, found := slices.BinarySearch(sorted, name)
	return found
}
