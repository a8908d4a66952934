package consumer

import (
	"slices"
	"time"
)

// A regular expression subscribes to the matching topics that at least one of its members may describe. Only a member's
// own request tells what it may, so the topics are determined in rounds, in which each member is asked once. A topic is
// added as soon as one member sees it, and removed only when all have been asked.

// match is the latest round of a regular expression. It is not in the log.
type match struct {
	version uint64 // the Topics.Version that is matched
	began   int64  // ms since 1970
	hides   bool   // the complete round has left out matching topics

	// These fields are nil once the round is complete.
	unseen []string        // the matching topics that no member has seen so far, sorted
	asked  map[string]bool // the ids of the members that were asked
}

// hiddenPause is the time after which hidden topics are checked again. Permissions change without a new version of the
// topics.
const hiddenPause = 30 * time.Second

// isDue reports whether a new round must begin.
func (m *match) isDue(env *Env) bool {
	passed := func(d time.Duration) bool { // That is also assumed if the clock was set back.
		return env.Now < m.began || env.Now-m.began >= d.Milliseconds()
	}

	switch {
	case m.version != env.Topics.Version:
		return true
	case m.asked != nil:
		return false
	case m.hides && passed(hiddenPause):
		return true
	}
	return env.Sees != nil && env.RegexRefresh > 0 && passed(env.RegexRefresh)
}

// match continues the round of a member's regular expression, with the permissions of that member's request.
func (ch *Change) match(g *Group, env *Env, id string) {
	expression := g.members[id].Regex
	if expression == "" || env.NoNewTopics {
		return
	}

	m, known := g.matched[expression]
	old := g.resolved[expression]
	var topics []string
	if old != nil {
		topics = old.Topics
	}

	if !known || old == nil || m.isDue(env) {
		re, err := CompileRegex(expression)
		if err != nil {
			return // It was checked when the member sent it, so this does not happen.
		}
		m = match{version: env.Topics.Version, began: env.Now, unseen: env.Topics.matching(re), asked: map[string]bool{}}
		topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !m.isUnseen(name) }) // deleted topics
	}
	if m.asked == nil {
		return
	}

	if !m.asked[id] {
		topics = slices.Concat(topics, m.ask(env, id))
		slices.Sort(topics)
		topics = slices.Compact(topics)
	}
	if len(m.unseen) == 0 || g.allAsked(expression, m.asked) {
		topics = slices.DeleteFunc(slices.Clone(topics), m.isUnseen)
		m = match{version: m.version, began: m.began, hides: len(m.unseen) > 0}
	}

	g.matched[expression] = m
	ch.undo = append(ch.undo, func() { delete(g.matched, expression) }) // The next heartbeat then begins a round.
	if old == nil || !slices.Equal(topics, old.Topics) {
		ch.resolve(g, expression, &Resolved{append([]string{}, topics...), int64(env.Topics.Version), env.Now})
		ch.needEpoch(g)
	}
}

// ask removes the topics that a member may see from the unseen ones, and returns them.
func (m *match) ask(env *Env, id string) (seen []string) {
	var unseen []string
	for _, name := range m.unseen {
		if env.Sees == nil || env.Sees(name) {
			seen = append(seen, name)
		} else {
			unseen = append(unseen, name)
		}
	}

	m.unseen = unseen
	m.asked[id] = true
	return seen
}

func (m *match) isUnseen(topic string) bool {
	_, found := slices.BinarySearch(m.unseen, topic)
	return found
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
