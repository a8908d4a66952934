package consumer

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A consumer group can have members that use the classic protocol, while an application changes from one protocol to
// the other. These members join, sync and send heartbeats as before. Their generation is their member epoch, and they
// get their assignment from the group instead of a leader.

// ClassicJoin is a join of the classic protocol.
type ClassicJoin struct {
	Member string
	// New: the client had no member id, and Member is a new one.
	New                              bool
	Instance                         *string
	ClientID, ClientHost             string
	SessionTimeout, RebalanceTimeout int32 // ms
	Protocols                        []Protocol
}

// JoinClassic handles a join of the classic protocol. The epoch of its answer is the member's
// generation.
func (g *Group) JoinClassic(ch *Change, env *Env, j *ClassicJoin) (a Answer, err error) {
	topics, owned, rack, err := classicSubscription(env.Topics, j.Protocols)
	if err != nil {
		return Answer{}, err
	}
	if !g.sharesProtocol(j.Protocols) {
		return Answer{}, ErrInconsistentProtocol
	}
	none := ""
	hb := &Heartbeat{Member: j.Member, Instance: j.Instance, ClientID: j.ClientID, ClientHost: j.ClientHost, Rack: rack,
		RebalanceTimeout: j.RebalanceTimeout, Topics: topics, Regex: &none,
		Classic: &Classic{SessionTimeout: j.SessionTimeout, Protocols: j.Protocols}}
	err = ch.Try(func() error {
		bytes, members := g.Bytes(), g.Size()
		m, err := g.admitClassic(ch, j)
		if err != nil {
			return err
		}
		if err := g.update(ch, env, hb, m); err != nil {
			return err
		}
		if err := g.checkGrowth(env, bytes, members); err != nil {
			return err
		}
		g.updateEpoch(ch, env)
		g.updateTarget(ch, env)
		next, err := g.reconcile(j.Member, NewAssignment(owned), true)
		if err != nil {
			return err
		}
		if !g.members[j.Member].sameSubscription(m) {
			next = g.revokeUnsubscribed(env.Topics, j.Member, next)
		}
		if next != g.Current(j.Member) {
			ch.current(g, j.Member, next)
		}
		a = Answer{Member: j.Member, Epoch: next.Epoch, Assignment: next.Assigned, Changed: true}
		return nil
	})
	return a, err
}

// sharesProtocol reports whether all classic members support one of these protocols.
func (g *Group) sharesProtocol(protocols []Protocol) bool {
	common := make(map[string]int, len(protocols)) // by name: how many of the members checked so far support it
	for _, p := range protocols {
		common[p.Name] = 0
	}
	n := 0
	for _, id := range g.ids {
		c := g.members[id].Classic
		if c == nil {
			continue
		}
		some := false
		for _, p := range c.Protocols {
			if have, ok := common[p.Name]; ok && have == n {
				common[p.Name], some = n+1, true
			}
		}
		if n++; !some {
			return false
		}
	}
	return len(common) > 0
}

// admitClassic returns the member of a join, or a new one. A static member that was restarted
// replaces its old incarnation, whichever protocol that used.
func (g *Group) admitClassic(ch *Change, j *ClassicJoin) (*Member, error) {
	if j.Instance != nil {
		old := g.statics[*j.Instance]
		switch {
		case old == "" && !j.New:
			return nil, fmt.Errorf("%w: the instance %s is not known", ErrUnknownMember, *j.Instance)
		case old != "" && j.New:
			return g.replace(ch, old, j.Member), nil
		case old != "" && old != j.Member:
			return nil, fmt.Errorf("%w: %s, instance %s", ErrFencedInstance, old, *j.Instance)
		}
	}
	if m := g.members[j.Member]; m != nil {
		return m, nil
	}
	return &Member{ID: j.Member, RebalanceTimeout: -1}, nil
}

// classicMember returns the member that sends a request of the classic protocol.
func (g *Group) classicMember(id string, instance *string) (*Member, error) {
	m, err := g.findMember(id, instance)
	if err == nil && m.Classic == nil {
		return nil, fmt.Errorf("%w: %s, by the classic protocol", ErrUnknownMember, id)
	}
	return m, err
}

// findMember returns the member with an id. A static member can be identified by its instance id
// alone.
func (g *Group) findMember(id string, instance *string) (*Member, error) {
	if instance != nil {
		switch old := g.statics[*instance]; {
		case old == "":
			return nil, fmt.Errorf("%w: the instance %s is not known", ErrUnknownMember, *instance)
		case id == "":
			id = old // An administrator means the member that has this instance id now.
		case old != id:
			// The message omits the member id old, which may be long, because each entry of a LeaveGroup request gets
			// an error.
			return nil, fmt.Errorf("%w: instance %s", ErrFencedInstance, *instance)
		}
	}
	m := g.members[id]
	if m == nil {
		return nil, fmt.Errorf("%w: %s", ErrUnknownMember, id)
	}
	return m, nil
}

// SyncClassic returns the assignment of a classic member, encoded for its protocol.
func (g *Group) SyncClassic(env *Env, id string, instance *string, generation int32, protocolType, protocol *string) (assignment []byte, err error) {
	m, err := g.classicMember(id, instance)
	if err != nil {
		return nil, err
	}
	c := g.Current(m.ID)
	switch {
	case id == "":
		return nil, ErrUnknownMember
	case generation != c.Epoch:
		return nil, fmt.Errorf("%w: expected %d, got %d", ErrIllegalGeneration, c.Epoch, generation)
	case g.epoch > c.Epoch && c.State != Unrevoked:
		return nil, ErrRebalanceInProgress
	case protocolType != nil && *protocolType != "consumer", protocol != nil && *protocol != m.Classic.Protocols[0].Name:
		return nil, ErrInconsistentProtocol
	}
	return encodeClassic(c.Assigned, env.Topics, m.Classic.Protocols[0].Metadata), nil
}

// encodeClassic encodes an assignment in the version of the member's subscription.
func encodeClassic(a Assignment, topics *Topics, metadata []byte) []byte {
	out := kmsg.ConsumerMemberAssignment{}
	if len(metadata) >= 2 {
		out.Version = min(int16(metadata[0])<<8|int16(metadata[1]), 3)
	}
	a.EachTopic(func(id TopicID, partitions []int32) {
		if t := topics.byID[id]; t != nil {
			out.Topics = append(out.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: partitions})
		}
	})
	return out.AppendTo(nil)
}

// HeartbeatClassic handles the heartbeat of a classic member. It returns ErrRebalanceInProgress if
// the member must join again: because there is a new epoch, because the member must give up
// partitions, or because all partitions for which it waits are free.
func (g *Group) HeartbeatClassic(ch *Change, env *Env, id string, instance *string, generation int32) error {
	m, err := g.classicMember(id, instance)
	if err != nil {
		return err
	}
	g.updateEpoch(ch, env)
	switch c := g.Current(m.ID); {
	case id == "":
		return ErrUnknownMember
	case generation != c.Epoch:
		return fmt.Errorf("%w: expected %d, got %d", ErrIllegalGeneration, c.Epoch, generation)
	case g.epoch > c.Epoch, c.State == Unrevoked, c.State == Unreleased && !g.waitsForOthers(m.ID, c):
		return ErrRebalanceInProgress
	}
	return nil
}

// waitsForOthers reports whether another member still has a partition of this member's target.
func (g *Group) waitsForOthers(id string, c *Current) bool {
	return slices.ContainsFunc(g.target[id].minus(c.Assigned), func(p Partition) bool { return g.owners[p] != "" })
}

// LeaveClassic removes a member of either protocol, because administrators use LeaveGroup for both.
// A static member can be identified by its instance id alone.
func (g *Group) LeaveClassic(ch *Change, id string, instance *string) error {
	m, err := g.findMember(id, instance)
	if err == nil {
		g.Remove(ch, m.ID)
	}
	return err
}

// AllClassic reports whether the group has members, and all of them use the classic protocol.
func (g *Group) AllClassic() bool { return len(g.members) > 0 && g.classic == len(g.members) }

// ClassicMember is a member of a classic group.
type ClassicMember struct {
	Member
	Assignment []byte // as encoded by the group's leader
	Generation int32  // the last generation that the member received; 0: the group's generation
}

// Upgrade adds the members of a classic group to an empty group:
//
//  1. The group epoch is the classic group's generation, and each member has the partitions that
//     the last leader assigned to it. Its own epoch is the generation that it knows.
//  2. When a member last joined, it may have reported partitions that the leader then did not
//     assign to it. Members of a cooperative protocol give these up only after they have seen their
//     new assignment. So the member counts as their owner until it joins again. (Kafka's
//     fromClassicGroup treats them as free at once.)
//  3. The assignments may be outdated if the classic group was about to rebalance. The next
//     heartbeat or join begins a new epoch, as in Kafka.
func (g *Group) Upgrade(ch *Change, env *Env, generation int32, members []ClassicMember) error {
	return ch.Try(func() error {
		had, owned := make([]Assignment, len(members)), make([][]Partition, len(members))
		taken, total := map[Partition]bool{}, 0
		// take returns those of the partitions that no member has yet. The leader may have assigned
		// a partition twice.
		take := func(partitions []Partition) Assignment {
			free := slices.DeleteFunc(partitions, func(p Partition) bool { return taken[p] })
			for _, p := range free {
				taken[p] = true
			}
			return NewAssignment(slices.Clone(free)) // Drop the spare capacity, which memory accounting would miss.
		}
		for i := range members {
			m := members[i].Member
			topics, has, rack, err := classicSubscription(env.Topics, m.Classic.Protocols)
			if err != nil {
				return err
			}
			var assigned partitionSet
			if b := members[i].Assignment; len(b) > 0 {
				if err := readAssignment(b, func(name string, p int32) { assigned.add(env.Topics, name, p) }); err != nil {
					return fmt.Errorf("%w: its assignment can't be read: %w", ErrInconsistentProtocol, err)
				}
			}
			total += len(assigned.list) + len(has)
			if len(assigned.list) > maxOwned || total > maxGroupOwned {
				return fmt.Errorf("%w: a member has more than %d partitions, or all have more than %d", ErrInconsistentProtocol, maxOwned, maxGroupOwned)
			}
			had[i], owned[i] = take(assigned.list), has
			m.Rack, m.Topics = rack, topics
			ch.member(g, m.ID, &m)
		}
		epoch := max(generation, 1)
		ch.epoch(g, epoch, 0) // The hash 0 makes the next heartbeat or join begin a new epoch with the present topics.
		for i := range members {
			ch.target(g, members[i].ID, had[i], true)
		}
		ch.targetEpoch(g, epoch, env.Now)
		for i := range members {
			state := Stable
			revoking := take(owned[i])
			if len(revoking) > 0 {
				state = Unrevoked
			}
			known := cmp.Or(members[i].Generation, epoch) // An epoch that the member has not seen would cost it its partitions.
			c := justJoined.advance(state, known, had[i], revoking, known)
			c.Previous = known
			ch.current(g, members[i].ID, c)
		}
		return nil
	})
}

// Downgrade returns the state that a classic group needs to continue this group, all of whose
// members are classic:
//   - The group epoch as its generation. It is higher than the generations that the members know.
//   - The members with the partitions that they have. This includes partitions that a member must
//     give up, because the group may become a consumer group again before the member joins.
//     (Kafka's fromConsumerGroup returns the members' targets instead, and then partitions can be
//     assigned again while they are in use.)
func (g *Group) Downgrade(env *Env) (generation int32, members []ClassicMember) {
	for _, id := range g.ids {
		m, c := g.members[id], g.Current(id)
		members = append(members, ClassicMember{*m, encodeClassic(c.held(), env.Topics, m.Classic.Protocols[0].Metadata), c.Epoch})
	}
	return g.epoch, members
}
