package consumer

import (
	"slices"
	"time"
)

// match describes the last time that a regular expression was matched for one of its own members.
// It is not in the log.
type match struct {
	version uint64 // the Topics.Version that was matched
	time    int64  // ms since 1970
	hides   bool   // matching topics were left out, because the member is not authorized to see them

	checked int64    // when the last check of the permissions for all matched topics began, in ms since 1970
	denied  []string // the matched topics that no member has been authorized to see since then, sorted
}

// matchPause returns the time after which hidden topics are checked again. Permissions change without a new version of
// the topics.
func (env *Env) matchPause() time.Duration {
	const longest = 30 * time.Second
	if env.RegexRefresh > 0 {
		return min(env.RegexRefresh, longest)
	}
	return longest
}

// passed reports whether d has passed since a time in ms since 1970. That is also assumed if the clock was set back.
func (env *Env) passed(since int64, d time.Duration) bool {
	return env.Now < since || env.Now-since >= d.Milliseconds()
}

// match matches the regular expression of the member that sent the request, with that member's permissions. While the
// topics stay the same, it only adds to the result. Otherwise members with the same expression and different
// permissions would keep overwriting each other's result, each time with a new epoch.
func (ch *Change) match(g *Group, env *Env, expression string) {
	if expression == "" || env.NoNewTopics {
		return
	}
	last, old := g.matched[expression], g.resolved[expression]
	sameTopics := old != nil && last.version == env.Topics.Version
	if sameTopics && (!last.hides || !env.passed(last.time, env.matchPause())) {
		return
	}
	re, err := CompileRegex(expression)
	if err != nil {
		return // It was checked when the member sent it, so this does not happen.
	}
	names := env.Topics.matching(re)
	all := len(names)
	names = slices.DeleteFunc(names, func(name string) bool {
		if sameTopics {
			if _, had := slices.BinarySearch(old.Topics, name); had {
				return false
			}
		}
		return env.Sees != nil && !env.Sees(name)
	})

	next := match{version: env.Topics.Version, time: env.Now, hides: len(names) < all, checked: env.Now}
	if sameTopics {
		next.checked = last.checked
		next.denied = last.denied
	}
	ch.matched(g, expression, next)

	if old == nil || !slices.Equal(names, old.Topics) {
		ch.resolve(g, expression, &Resolved{names, int64(env.Topics.Version), env.Now})
		ch.needEpoch(g)
	}
}

// recheck removes the topics from a regular expression's result that its members may no longer see. Every RegexRefresh,
// one heartbeat finds the topics that are denied to its sender. The other members then have matchPause to show with
// their heartbeats that they still may see them. It must follow match.
func (ch *Change) recheck(g *Group, env *Env, expression string) {
	old := g.resolved[expression]
	if old == nil || env.NoNewTopics || env.RegexRefresh == 0 {
		return
	}

	m := g.matched[expression]
	if len(m.denied) == 0 {
		if env.Sees == nil || !env.passed(m.checked, env.RegexRefresh) {
			return
		}
		m.checked = env.Now
		m.denied = old.Topics
	}
	m.denied = slices.DeleteFunc(slices.Clone(m.denied), func(name string) bool { return env.Sees == nil || env.Sees(name) })

	if len(m.denied) > 0 && env.passed(m.checked, env.matchPause()) {
		allowed := slices.DeleteFunc(slices.Clone(old.Topics), func(name string) bool {
			_, denied := slices.BinarySearch(m.denied, name)
			return denied
		})
		ch.resolve(g, expression, &Resolved{allowed, int64(env.Topics.Version), env.Now})
		ch.needEpoch(g)
		m.denied = nil
		m.hides = true
	}
	if len(m.denied) == 0 {
		m.denied = nil // Release the copy's memory.
	}
	ch.matched(g, expression, m)
}

// matched notes the outcome of matching an expression. If the change is undone, the next heartbeat matches it anew.
func (ch *Change) matched(g *Group, expression string, m match) {
	g.matched[expression] = m
	ch.undo = append(ch.undo, func() { delete(g.matched, expression) })
}
