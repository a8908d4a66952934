package consumer

import "slices"

// match describes the last time that a regular expression was matched for one of its own members.
// It is not in the log.
type match struct {
	version uint64 // the Topics.Version that was matched
	time    int64  // ms since 1970
	hides   bool   // matching topics were left out, because the member is not authorized to see them
}

// matchPause is the time in ms after which hidden topics are checked again. Permissions change
// without a new version of the topics.
const matchPause = 30_000

// match matches the regular expression of the member that sent the request, with that member's permissions. While the
// topics stay the same, the result only grows. Otherwise members with the same expression and different permissions
// would keep overwriting each other's result, each time with a new epoch.
func (ch *Change) match(g *Group, env *Env, expression string) {
	if expression == "" || env.NoNewTopics {
		return
	}
	last, old := g.matched[expression], g.resolved[expression]
	sameTopics := old != nil && last.version == env.Topics.Version
	if age := env.Now - last.time; sameTopics && (!last.hides || age >= 0 && age < matchPause) {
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
	g.matched[expression] = match{env.Topics.Version, env.Now, len(names) < all}
	ch.undo = append(ch.undo, func() { delete(g.matched, expression) })
	if old == nil || !slices.Equal(names, old.Topics) {
		ch.resolve(g, expression, &Resolved{names, int64(env.Topics.Version), env.Now})
		ch.needEpoch(g)
	}
}
