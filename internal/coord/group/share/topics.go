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
	// Deleting says that the state is being removed. Ready is 0 then.
	Deleting bool
	// Used is the last Env.Round in which the group has used the topic, or 0.
	Used int32
}

// Topics returns the tracked topics, which the caller must not change.
func (g *Group) Topics() []Topic { return g.topics }

// search returns the index of a topic among topics that are sorted by id, or the index at which it belongs.
func search(topics []Topic, id consumer.TopicID) (index int, found bool) {
	return slices.BinarySearchFunc(topics, id, func(t Topic, id consumer.TopicID) int {
		return bytes.Compare(t.ID[:], id[:])
	})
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

		i, tracked := search(topics, t.ID)
		switch {
		case tracked:
			if !topics[i].Deleting {
				topics[i].Partitions = max(topics[i].Partitions, t.Partitions)
			}
		case subscribed(name): // No partition is older than the subscription.
			topics = slices.Insert(topics, i, Topic{Topic: *t})
		default:
			topics = slices.Insert(topics, i, Topic{Topic: *t, Older: t.Partitions})
		}
	}

	if !slices.Equal(topics, g.topics) {
		g.put(ch, kindTopics, "", encodeTopics(topics))
	}
}

// edit calls f for each of the given topics that is tracked, and records the result. f may change the tracked topic.
// If f returns false, the topic is no longer tracked.
func (g *Group) edit(ch *consumer.Change, given []Topic, f func(tracked *Topic, given Topic) bool) {
	topics := slices.Clone(g.topics)
	for _, t := range given {
		if i, ok := search(topics, t.ID); ok && !f(&topics[i], t) {
			topics = slices.Delete(topics, i, i+1)
		}
	}
	g.put(ch, kindTopics, "", encodeTopics(topics))
}

// Pending returns the topics whose state in the partitions must be removed or created.
func (g *Group) Pending(env *Env) (pending []Topic) {
	for _, t := range g.topics {
		if t.Deleting || g.lacksState(env, t) {
			pending = append(pending, t)
		}
	}
	return pending
}

// lacksState reports whether state must be created in some partitions of a tracked topic. The topic must still exist,
// and a member must subscribe to it or Env.keeps must be true for it.
func (g *Group) lacksState(env *Env, t Topic) bool {
	if t.Ready >= t.Partitions || env.Topics.WithID(t.ID) == nil {
		return false
	}
	return g.subscribes(t.Name) || env.keeps(t.Name)
}

// keeps reports whether all partitions of a tracked topic need the group's state even without a member, because only
// that state protects unfinished records from retention. It is false for a mirror, which follows its source instead.
func (env *Env) keeps(topic string) bool {
	return env.Keeps != nil && env.Keeps(topic) && env.round(topic) == 0
}

// Unkept returns the topics for which keeps is true and some partitions may still lack state.
func (g *Group) Unkept(env *Env) (names []string) {
	for _, t := range g.topics {
		if latest := env.Topics.WithID(t.ID); latest != nil && t.Ready < latest.Partitions && env.keeps(t.Name) {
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
			// The outcome is outdated, because the topic's deletion has begun or ended meanwhile.
		case !t.Deleting:
			t.Ready = was.Partitions
		case g.subscribes(t.Name): // A member has joined meanwhile, so the state must be created again.
			*t = Topic{Topic: t.Topic, Older: t.Partitions}
		default:
			return false // The state has been removed.
		}
		return true
	})
}

// Delete marks the tracked topics for which selected is true as being deleted, and returns them.
func (g *Group) Delete(ch *consumer.Change, selected func(Topic) bool) (marked []Topic) {
	g.edit(ch, g.topics, func(t *Topic, _ Topic) bool {
		if selected(*t) {
			t.Deleting = true
			t.Ready = 0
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
