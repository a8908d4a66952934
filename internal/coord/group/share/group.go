// Package share implements the membership state machine of a share group (KIP-932). It does no I/O.
// Like package consumer, it updates a group in memory and adds the records to a consumer.Change.
//
// A partition can be assigned to several members, so there is no revocation: a member receives its target assignment
// with its next heartbeat. The partitions store each record's delivery state (partition/share). This package tracks
// which topics have that state, and assigns only partitions where it is initialized.
//
// A topic is tracked once it is in the group's record of such topics (Group.Topics). A mirror is a topic
// that a cluster link copies from a source cluster. Its round counts how often the topic has become a mirror.
package share

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Assignor is Kafka's name for the one assignor of share groups.
const Assignor = "simple"

// Member is a member as it has described itself. It is immutable.
type Member struct {
	Rack                 *string
	ClientID, ClientHost string
	Topics               []string // sorted
}

// current is the epoch and assignment last sent to a member.
type current struct {
	epoch, previous int32
	assigned        consumer.Assignment
}

// Group is a share group. Its fields follow from its records, and change only through Replay.
type Group struct {
	id                 string
	epoch, targetEpoch int32
	hash               int64 // the hash of the subscriptions and partitions at the start of epoch
	members            map[string]*Member
	target             map[string]consumer.Assignment
	current            map[string]current
	topics             []Topic // the tracked topics, sorted by id

	values map[Key][]byte // the encoded value of each of the group's records
	bytes  int
	// settled is the version of the cluster's topics at the last Settle, 0 after a change.
	settled uint64
}

// Env has the inputs of a group's decisions.
type Env struct {
	Topics   *consumer.Topics
	MaxSize  int // members
	MaxBytes int // the size beyond which the group must not grow
	// Round returns how many times a topic has become a mirror, or 0 if it is not one. It may be nil.
	Round func(topic string) int32
	// Keeps reports whether the group's unfinished records in a topic are exempt from retention
	// (share.keep.unfinished, or a delivery delay). It may be nil.
	Keeps func(topic string) bool
	// FreeBytes is how much memory the node has left for the group.
	FreeBytes int
}

// New returns a group without records.
func New(id string) *Group {
	return &Group{
		id:      id,
		members: map[string]*Member{},
		target:  map[string]consumer.Assignment{},
		current: map[string]current{},
		values:  map[Key][]byte{},
	}
}

// Written reports whether the group has records.
func (g *Group) Written() bool { return len(g.values) > 0 }

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// Has reports whether the group has a member.
func (g *Group) Has(id string) bool { return g.members[id] != nil }

// Epoch returns the epoch of a member.
func (g *Group) Epoch(id string) int32 { return g.current[id].epoch }

// Members returns the ids of the members, sorted.
func (g *Group) Members() []string { return slices.Sorted(maps.Keys(g.members)) }

// Bytes returns about how much memory the group takes, with its state in the partitions.
func (g *Group) Bytes() int { return g.bytes }

// State returns Kafka's name for the group's state.
func (g *Group) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}

// Heartbeat is a member's request. Epoch 0 joins, and -1 leaves. A nil Rack or Topics is unchanged.
type Heartbeat struct {
	Group, ID string
	Epoch     int32
	Member
}

// Check returns consumer.ErrInvalidRequest for a heartbeat that no group would accept.
func (hb *Heartbeat) Check() error {
	blank := func(s string) bool { return strings.TrimSpace(s) == "" }
	switch {
	case blank(hb.ID):
		return consumer.EmptyField("MemberId")
	case blank(hb.Group):
		return consumer.EmptyField("GroupId")
	case hb.Rack != nil && blank(*hb.Rack):
		return consumer.EmptyField("RackId")
	case len(hb.Group) > math.MaxInt16 || len(hb.ID) > consumer.MaxName:
		return consumer.Invalid("GroupId or MemberId is too long.")
	case hb.Epoch < -1:
		return consumer.Invalid("MemberEpoch is invalid.")
	case hb.Epoch == 0 && len(hb.Topics) == 0:
		return consumer.Invalid("SubscribedTopicNames must be set in first request.")
	}
	return nil
}

// Begin handles a heartbeat that has passed Check. After an error it has changed nothing. Otherwise
// Settle and Answer follow.
func (g *Group) Begin(ch *consumer.Change, env *Env, hb *Heartbeat) error {
	old := g.members[hb.ID]
	cur := g.current[hb.ID]
	switch {
	case old == nil && hb.Epoch != 0:
		return consumer.UnknownMember(g.id, hb.ID)
	case old == nil && len(g.members) >= env.MaxSize:
		return consumer.GroupFull("share", env.MaxSize)
	case hb.Epoch < 0:
		g.Remove(ch, hb.ID)
		return nil
	case hb.Epoch != 0 && hb.Epoch != cur.epoch && hb.Epoch != cur.previous:
		return consumer.FencedEpoch("share", hb.Epoch, cur.epoch)
	case hb.Topics == nil && hb.Rack == nil: // The member is unchanged.
		g.markUsed(ch, env, old.Topics)
		return nil
	}

	m := hb.Member
	m.Topics = slices.Compact(slices.Sorted(slices.Values(m.Topics)))
	if old != nil {
		m.Rack = cmp.Or(m.Rack, old.Rack)
		if hb.Topics == nil {
			m.Topics = old.Topics
		}
	}

	return g.within(ch, env, func() {
		subscribed := g.subscribers()
		g.track(ch, env, m.Topics, func(name string) bool { return subscribed[name] != nil })
		g.markUsed(ch, env, m.Topics)
		g.put(ch, kindMember, hb.ID, m.encode())
	})
}

// within calls f, and undoes its changes if they make the group too large.
func (g *Group) within(ch *consumer.Change, env *Env, f func()) error {
	return ch.Try(func() error {
		before := g.bytes
		f()

		if g.bytes > max(before, env.MaxBytes) {
			return fmt.Errorf("%w: its subscriptions are too large", consumer.ErrGroupFull)
		}
		if g.bytes-before > env.FreeBytes {
			return consumer.ErrNoMemory
		}
		return nil
	})
}

// Remove removes a member.
func (g *Group) Remove(ch *consumer.Change, id string) {
	for _, kind := range []int16{kindCurrent, kindTarget, kindMember} {
		g.put(ch, kind, id, nil)
	}
}

// subscribers returns the sorted ids of the members that subscribe to each topic.
func (g *Group) subscribers() map[string][]string {
	all := map[string][]string{}
	for _, id := range g.Members() {
		for _, name := range g.members[id].Topics {
			all[name] = append(all[name], id)
		}
	}
	return all
}

// Settle begins a new epoch with a new target if the members, their subscriptions or the partitions
// that can be assigned have changed.
func (g *Group) Settle(ch *consumer.Change, env *Env) {
	if g.settled == env.Topics.Version || !g.Written() {
		return
	}

	subscribers := g.subscribers()
	names := slices.Sorted(maps.Keys(subscribers))
	g.track(ch, env, names, func(string) bool { return true })

	ready, hash := g.assignorInputs(env, names, subscribers)
	if hash != g.hash || g.targetEpoch != g.epoch {
		g.put(ch, kindGroup, "", encodeGroup(max(g.epoch, 1)+1, hash))

		target := assign(ready, subscribers, g.target)
		for _, id := range g.Members() {
			g.put(ch, kindTarget, id, consumer.EncodeTarget(target[id]))
		}
		g.put(ch, kindTargetEpoch, "", consumer.EncodeEpoch(g.epoch, 0))
	}

	g.settled = env.Topics.Version
}

// assignorInputs returns those of the named topics that have partitions to assign, and a hash of everything that the
// target depends on: the members, their subscriptions and these partitions. The hash is stored in the log.
func (g *Group) assignorInputs(env *Env, names []string, subscribers map[string][]string) (ready []Topic, hash int64) {
	h := fnv.New64a()
	fmt.Fprintf(h, "%q", g.Members())

	for _, name := range names {
		fmt.Fprintf(h, "%q%q", name, subscribers[name])
		if t, ok := g.named(env, name); ok && t.Ready > 0 {
			fmt.Fprint(h, t.ID, t.Ready)
			ready = append(ready, t)
		}
	}
	return ready, int64(h.Sum64())
}

// Answer moves the sender of a heartbeat to its target, and returns the heartbeat's response.
func (g *Group) Answer(ch *consumer.Change, hb *Heartbeat) consumer.Answer {
	if hb.Epoch < 0 {
		return consumer.Answer{Member: hb.ID, Epoch: hb.Epoch}
	}

	old := g.current[hb.ID]
	target := g.target[hb.ID]
	if old.epoch != g.targetEpoch {
		g.put(ch, kindCurrent, hb.ID, current{epoch: g.targetEpoch, previous: hb.Epoch, assigned: target}.encode())
	}

	return consumer.Answer{
		Member:     hb.ID,
		Epoch:      g.targetEpoch,
		Assignment: target,
		Changed:    hb.Topics != nil || hb.Epoch != old.epoch || !old.assigned.Equal(target),
	}
}

// Description describes a group to an administrator.
type Description struct {
	State              string
	Epoch, TargetEpoch int32
	Members            []DescribedMember
	Topics             []Topic
}

// DescribedMember describes a member.
type DescribedMember struct {
	*Member
	ID       string
	Epoch    int32
	Assigned consumer.Assignment
}

// Describe describes the group.
func (g *Group) Describe() Description {
	d := Description{State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Topics: g.topics}
	for _, id := range g.Members() {
		cur := g.current[id]
		d.Members = append(d.Members, DescribedMember{Member: g.members[id], ID: id, Epoch: cur.epoch, Assigned: cur.assigned})
	}
	return d
}

// GroupEpoch returns the group epoch.
func (g *Group) GroupEpoch() int32 { return g.epoch }

// Identity returns the identity of a member.
func (g *Group) Identity(id string) consumer.Identity {
	m := g.members[id]
	if m == nil {
		return consumer.Identity{}
	}
	return consumer.Identity{ClientID: m.ClientID, ClientHost: m.ClientHost, Version: m}
}
