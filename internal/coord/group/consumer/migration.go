package consumer

import (
	"cmp"
	"fmt"
	"slices"
)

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
		taken := takenPartitions{}
		assigned := make([]Assignment, len(members))  // what the leader has assigned to each member
		reported := make([][]Partition, len(members)) // what each member owned when it last joined
		total := 0
		for i := range members {
			m := members[i].Member
			topics, owned, rack, err := classicSubscription(env.Topics, m.Classic.Protocols)
			if err != nil {
				return err
			}
			fromLeader, err := classicAssignment(env.Topics, members[i].Assignment)
			if err != nil {
				return err
			}

			total += len(fromLeader) + len(owned)
			if len(fromLeader) > maxOwned || total > maxGroupOwned {
				return fmt.Errorf("%w: a member has more than %d partitions, or all have more than %d",
					ErrInconsistentProtocol, maxOwned, maxGroupOwned)
			}

			assigned[i] = taken.take(fromLeader)
			reported[i] = owned
			m.Rack = rack
			m.Topics = topics
			ch.member(g, m.ID, &m)
		}

		epoch := max(generation, 1)
		ch.epoch(g, epoch, 0) // The hash 0 makes the next heartbeat or join begin a new epoch with the present topics.
		for i := range members {
			ch.target(g, members[i].ID, assigned[i], true)
		}
		ch.targetEpoch(g, epoch, env.Now)

		for i := range members {
			state := Stable
			revoking := taken.take(reported[i])
			if len(revoking) > 0 {
				state = Unrevoked
			}

			// With an epoch that it has not seen, the member would be fenced and lose its partitions.
			memberEpoch := cmp.Or(members[i].Generation, epoch)
			c := justJoined.advance(state, memberEpoch, assigned[i], revoking, memberEpoch)
			c.Previous = memberEpoch
			ch.current(g, members[i].ID, c)
		}
		return nil
	})
}

// takenPartitions has the partitions that Upgrade has given to a member. A classic leader may have assigned a partition
// twice, but in a consumer group it must have one owner.
type takenPartitions map[Partition]bool

// take returns those of the partitions that no member has yet, and marks them as taken. It overwrites the slice.
func (taken takenPartitions) take(partitions []Partition) Assignment {
	free := slices.DeleteFunc(partitions, func(p Partition) bool { return taken[p] })
	for _, p := range free {
		taken[p] = true
	}
	return NewAssignment(slices.Clone(free)) // Drop the spare capacity, which memory accounting would miss.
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
		m := g.members[id]
		c := g.Current(id)
		assignment := encodeClassic(c.held(), env.Topics, m.Classic.Protocols[0].Metadata)
		members = append(members, ClassicMember{Member: *m, Assignment: assignment, Generation: c.Epoch})
	}
	return g.epoch, members
}
