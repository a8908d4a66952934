package share

import (
	"bytes"
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Topic is a topic whose partitions may have state of the group. The coordinator records the topic in the log before it
// asks the partitions to create that state, so that the next coordinator can finish the work.
type Topic struct {
	consumer.Topic
	// Ready is the number of partitions, from 0 on, that certainly have state.
	Ready int32
	// Older is the number of partitions that are older than the subscription. The group starts consuming these where
	// share.auto.offset.reset says, and newer partitions at their first record.
	Older int32
	// Deleting: the state is being removed. Ready is 0.
	Deleting bool
	// Used is the last Env.Round in which the group has used the topic, or 0.
	Used int32
}

// Topics returns the tracked topics, which the caller must not change.
func (g *Group) Topics() []Topic { return g.topics }

func search(topics []Topic, id consumer.TopicID) (int, bool) {
	return slices.BinarySearchFunc(topics, id, func(t Topic, id consumer.TopicID) int { return bytes.Compare(t.ID[:], id[:]) })
}

// named returns the tracked topic that currently has this name in the cluster.
func (g *Group) named(env *Env, name string) (Topic, bool) {
	if t := env.Topics.Named(name); t != nil {
		if i, ok := search(g.topics, t.ID); ok {
			return g.topics[i], true
		}
	}
	return Topic{}, false
}

// track adds the named topics, and their new partitions, to the tracked topics. For a topic that is not tracked yet,
// subscribed reports whether a member subscribed to it before it appeared.
func (g *Group) track(ch *consumer.Change, env *Env, names []string, subscribed func(name string) bool) {
	topics := slices.Clone(g.topics)
	for _, name := range names {
		t := env.Topics.Named(name)
		if t == nil {
			continue
		}
		switch i, ok := search(topics, t.ID); {
		case ok && !topics[i].Deleting:
			topics[i].Partitions = max(topics[i].Partitions, t.Partitions)
		case ok:
		case subscribed(name):
			topics = slices.Insert(topics, i, Topic{Topic: *t})
		default:
			topics = slices.Insert(topics, i, Topic{Topic: *t, Older: t.Partitions})
		}
	}
	if !slices.Equal(topics, g.topics) {
		g.put(ch, kindTopics, "", encodeTopics(topics))
	}
}

// edit calls f for each tracked topic that is also in the argument some. It stops tracking a topic if f returns false.
func (g *Group) edit(ch *consumer.Change, some []Topic, f func(listed *Topic, given Topic) bool) {
	topics := slices.Clone(g.topics)
	for _, t := range some {
		if i, ok := search(topics, t.ID); ok && !f(&topics[i], t) {
			topics = slices.Delete(topics, i, i+1)
		}
	}
	g.put(ch, kindTopics, "", encodeTopics(topics))
}

// Pending returns the topics whose state in the partitions must be removed or created. State must be created if a
// member subscribes to the topic, or if Env.keeps is true for it.
func (g *Group) Pending(env *Env) (pending []Topic) {
	for _, t := range g.topics {
		if t.Deleting || t.Ready < t.Partitions && env.Topics.WithID(t.ID) != nil && (g.subscribes(t.Name) || env.keeps(t.Name)) {
			pending = append(pending, t)
		}
	}
	return pending
}

// keeps reports whether all partitions of a tracked topic need the group's state even without a member, because only
// that state protects unfinished records from retention. It is false for a mirror, which follows its source instead.
func (env *Env) keeps(topic string) bool {
	return env.Keeps != nil && env.Keeps(topic) && env.round(topic) == 0
}

// Unkept returns the topics for which keeps is true and some partitions may still lack state.
func (g *Group) Unkept(env *Env) (names []string) {
	for _, t := range g.topics {
		if now := env.Topics.WithID(t.ID); now != nil && t.Ready < now.Partitions && env.keeps(t.Name) {
			names = append(names, t.Name)
		}
	}
	return names
}

// Keep tracks the new partitions of the topics that Unkept returns, so that Pending returns these topics.
func (g *Group) Keep(ch *consumer.Change, env *Env) {
	g.track(ch, env, g.Unkept(env), func(string) bool { return true })
}

func (g *Group) subscribes(name string) bool {
	for _, m := range g.members {
		if _, ok := slices.BinarySearch(m.Topics, name); ok {
			return true
		}
	}
	return false
}

// Finish records that all partitions of these topics, which Pending or Delete returned, have created
// or removed their state.
func (g *Group) Finish(ch *consumer.Change, done []Topic) {
	g.edit(ch, done, func(t *Topic, was Topic) bool {
		switch {
		case t.Deleting != was.Deleting:
		case !t.Deleting:
			t.Ready = was.Partitions
		case g.subscribes(t.Name): // A member has joined meanwhile.
			*t = Topic{Topic: t.Topic, Older: t.Partitions}
		default:
			return false
		}
		return true
	})
}

// Delete marks the tracked topics that the function which selects as being deleted, and returns them.
func (g *Group) Delete(ch *consumer.Change, which func(Topic) bool) (marked []Topic) {
	g.edit(ch, g.topics, func(t *Topic, _ Topic) bool {
		if which(*t) {
			t.Deleting, t.Ready = true, 0
			marked = append(marked, *t)
		}
		return true
	})
	return marked
}

// Alter tracks topics whose offsets an administrator is about to set, and marks them as not ready. The
// coordinator therefore calls their partitions again before assigning them, which fences the
// administrator's request if it arrives late.
func (g *Group) Alter(ch *consumer.Change, env *Env, names []string) error {
	return g.within(ch, env, func() {
		g.track(ch, env, names, func(string) bool { return false })
		g.markUsed(ch, env, names)
		g.edit(ch, g.topics, func(t *Topic, _ Topic) bool {
			if slices.Contains(names, t.Name) {
				t.Ready = 0
			}
			return true
		})
	})
}
