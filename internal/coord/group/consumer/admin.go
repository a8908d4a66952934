package consumer

import (
	"fmt"
	"slices"
)

// Description describes a group to an administrator.
type Description struct {
	State              string
	Epoch, TargetEpoch int32
	Assignor           string
	Members            []DescribedMember
}

// DescribedMember describes a member.
type DescribedMember struct {
	*Member
	Epoch int32
	// Assigned includes the partitions that the member has yet to revoke.
	Assigned, Target Assignment
}

// Describe describes the group.
func (g *Group) Describe(assignors []string) Description {
	d := Description{State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Assignor: g.Assignor(assignors)}
	for _, id := range g.ids {
		c := g.Current(id)
		d.Members = append(d.Members, DescribedMember{Member: g.members[id], Epoch: c.Epoch, Assigned: c.held(), Target: g.target[id]})
	}
	return d
}

// minCommitVersion is the first version of OffsetCommit that members of the consumer protocol may use.
const minCommitVersion = 9

// CheckCommit returns nil if the sender of a commit may commit the offsets of the given partitions. epoch
// is the sender's member epoch, or negative if it is not a member. An earlier epoch of the member is
// accepted for partitions that the member has had since then, even if it is revoking them (KIP-1251).
func (g *Group) CheckCommit(id string, epoch int32, version int16, partitions []Partition) error {
	if epoch < 0 && len(g.members) == 0 {
		return nil // The sender is an administrator, or a consumer that does not use membership.
	}

	m := g.members[id]
	if m == nil {
		return fmt.Errorf("%w: %s", ErrUnknownMember, id)
	}
	if m.Classic == nil && version < minCommitVersion {
		return ErrUnsupportedVersion
	}

	c := g.Current(id)
	if epoch == c.Epoch {
		return nil
	}
	notOwnedInEpoch := func(p Partition) bool {
		since := c.since(p)
		return since < 0 || epoch < since
	}
	if epoch > c.Epoch || slices.ContainsFunc(partitions, notOwnedInEpoch) {
		return m.wrongEpoch(c.Epoch, epoch)
	}
	return nil
}

// wrongEpoch returns the error of the member's protocol for a commit or fetch with a wrong epoch.
func (m *Member) wrongEpoch(expected, got int32) error {
	kind := ErrStaleMemberEpoch
	if m.Classic != nil {
		kind = ErrIllegalGeneration
	}
	return fmt.Errorf("%w: expected %d, got %d", kind, expected, got)
}

// CheckFetch returns nil if the sender of a request may fetch offsets. id and epoch identify the
// sender as a member. If it does not claim to be one, id is nil and epoch is negative.
func (g *Group) CheckFetch(id *string, epoch int32) error {
	if id == nil && epoch < 0 {
		return nil
	}

	var m *Member
	if id != nil {
		m = g.members[*id]
	}
	if m == nil {
		return ErrUnknownMember
	}
	if c := g.Current(m.ID); epoch != c.Epoch {
		return m.wrongEpoch(c.Epoch, epoch)
	}
	return nil
}

// EmptySince returns when the last member left, in ms since 1970, or 0 if the group has members. The change that
// removes the last member computes the last target. Earlier releases did not compute that target. For their groups,
// known is false until Settle has computed one.
func (g *Group) EmptySince() (since int64, known bool) {
	if len(g.members) > 0 {
		return 0, true
	}
	return g.targetTime, !g.written || g.targetEpoch >= g.epoch
}

// Epoch returns the group epoch.
func (g *Group) Epoch() int32 { return g.epoch }

// Identity names the client behind a member. It is zero if there is no such member.
type Identity struct {
	ClientID, ClientHost string
	// Version is a comparable value that changes with the member's record.
	Version any
}

// Identity returns the identity of a member.
func (g *Group) Identity(id string) Identity {
	m := g.members[id]
	if m == nil {
		return Identity{}
	}
	return Identity{ClientID: m.ClientID, ClientHost: m.ClientHost, Version: m}
}

// StaticMember returns the id of the member that has an instance id, or "".
func (g *Group) StaticMember(instance string) string { return g.statics[instance] }

// Owners returns the members that have a partition, or have yet to revoke it.
func (g *Group) Owners(p Partition) (ids []string) {
	for _, id := range g.ids {
		if g.Current(id).since(p) >= 0 {
			ids = append(ids, id)
		}
	}
	return ids
}
