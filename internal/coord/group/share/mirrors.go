package share

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// A cluster link syncs a group's start offsets for a mirror topic until the group uses that topic in
// this cluster.

// round returns the result of Env.Round, or 0 if that function is nil.
func (env *Env) round(topic string) int32 {
	if env.Round == nil {
		return 0
	}
	return env.Round(topic)
}

// markUsed records that a member or an administrator of this cluster uses the named topics, if they are tracked
// mirrors. Only a request counts as use, because a cluster that returns after a failover still has its members from
// before.
func (g *Group) markUsed(ch *consumer.Change, env *Env, names []string) {
	var marked []Topic
	for _, name := range names {
		t, tracked := g.named(env, name)
		if round := env.round(name); tracked && round > t.Used {
			t.Used = round
			marked = append(marked, t)
		}
	}
	if marked == nil {
		return
	}

	g.edit(ch, marked, func(t *Topic, given Topic) bool {
		*t = given
		return true
	})
}

// Uses reports whether the group has used a mirror topic in this cluster, which stops offset syncing.
func (g *Group) Uses(env *Env, name string) bool {
	t, _ := g.named(env, name)
	return g.subscribes(name) || t.Used == env.round(name)
}

// Follow tracks a mirror topic whose start offsets a link is about to set, as Alter does for an
// administrator. older becomes its Topic.Older.
func (g *Group) Follow(ch *consumer.Change, env *Env, t consumer.Topic, older int32) error {
	topics := slices.Clone(g.topics)
	i, tracked := search(topics, t.ID)
	if !tracked {
		topics = slices.Insert(topics, i, Topic{})
	}
	topics[i] = Topic{Topic: t, Older: older}

	return g.within(ch, env, func() { g.put(ch, kindTopics, "", encodeTopics(topics)) })
}
