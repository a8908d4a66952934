package consumer

import (
	"encoding/binary"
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
	// New says that the client had no member id, and that Member is a new one.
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

	noRegex := ""
	hb := &Heartbeat{
		Member:           j.Member,
		Instance:         j.Instance,
		ClientID:         j.ClientID,
		ClientHost:       j.ClientHost,
		Rack:             rack,
		RebalanceTimeout: j.RebalanceTimeout,
		Topics:           topics,
		Regex:            &noRegex,
		Classic:          &Classic{SessionTimeout: j.SessionTimeout, Protocols: j.Protocols},
	}

	err = ch.Try(func() error {
		bytesBefore := g.Bytes()
		sizeBefore := g.Size()
		old, err := g.admitClassic(ch, j)
		if err != nil {
			return err
		}
		if err := g.update(ch, env, hb, old); err != nil {
			return err
		}
		if err := g.checkGrowth(env, bytesBefore, sizeBefore); err != nil {
			return err
		}

		g.updateEpoch(ch, env)
		g.updateTarget(ch, env)

		next, err := g.reconcile(j.Member, NewAssignment(owned), true)
		if err != nil {
			return err
		}
		if !g.members[j.Member].sameSubscription(old) {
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
	// A protocol is still a candidate while its count equals the number of classic members that were checked.
	supporters := make(map[string]int, len(protocols))
	for _, p := range protocols {
		supporters[p.Name] = 0
	}

	checked := 0
	for _, id := range g.ids {
		c := g.members[id].Classic
		if c == nil {
			continue
		}

		supportsCandidate := false
		for _, p := range c.Protocols {
			if count, ok := supporters[p.Name]; ok && count == checked {
				supporters[p.Name] = checked + 1
				supportsCandidate = true
			}
		}
		if !supportsCandidate {
			return false
		}
		checked++
	}
	return len(supporters) > 0
}

// maxAssignmentVersion is the latest version of Kafka's ConsumerProtocolAssignment.
const maxAssignmentVersion = 3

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
		old := g.statics[*instance]
		switch {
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
		out.Version = min(int16(binary.BigEndian.Uint16(metadata)), maxAssignmentVersion)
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

	c := g.Current(m.ID)
	switch {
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
