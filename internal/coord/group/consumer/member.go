package consumer

import (
	"bytes"
	"slices"
)

// Member is a member's description of itself. It is immutable.
type Member struct {
	ID                   string
	Instance, Rack       *string
	ClientID, ClientHost string
	Topics               []string // sorted
	Regex                string   // a regular expression for further topics, or empty
	RebalanceTimeout     int32    // ms; -1: not known
	Assignor             *string  // nil: no preference
	// Classic is set for a member that uses the classic protocol, and nil for a member that uses the consumer protocol.
	Classic *Classic
}

// Classic has the fields that only a member of the classic protocol sends.
type Classic struct {
	SessionTimeout int32 // ms
	Protocols      []Protocol
}

// Protocol is an assignment protocol that a classic member supports, with the member's metadata for
// it.
type Protocol struct {
	Name     string
	Metadata []byte
}

// same reports whether all fields of two members are equal.
func (m *Member) same(o *Member) bool {
	return m.Classic.same(o.Classic) &&
		m.ID == o.ID &&
		equalOptional(m.Instance, o.Instance) &&
		equalOptional(m.Rack, o.Rack) &&
		m.ClientID == o.ClientID &&
		m.ClientHost == o.ClientHost &&
		m.sameSubscription(o) &&
		m.RebalanceTimeout == o.RebalanceTimeout &&
		equalOptional(m.Assignor, o.Assignor)
}

// same reports whether c and o are equal. Both may be nil.
func (c *Classic) same(o *Classic) bool {
	if c == nil || o == nil {
		return c == o
	}
	sameProtocol := func(a, b Protocol) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) }
	return c.SessionTimeout == o.SessionTimeout && slices.EqualFunc(c.Protocols, o.Protocols, sameProtocol)
}

func equalOptional(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }

func (m *Member) sameSubscription(o *Member) bool {
	return slices.Equal(m.Topics, o.Topics) && m.Regex == o.Regex
}

// MemberState is the progress of a member towards its target.
type MemberState int8

// States of a member. The numbers are those in the log.
const (
	// Stable: the member has its target.
	Stable MemberState = iota
	// Unrevoked: the member must give up partitions.
	Unrevoked
	// Unreleased: other members must give up partitions that this one will get.
	Unreleased
)

// Current is a member's current assignment. It is immutable.
type Current struct {
	// Epoch is the member epoch. Previous is the one before, which the member still sends if it did
	// not get the answer with Epoch.
	Epoch, Previous int32
	State           MemberState
	// Assigned has the partitions that the member may use. Since has the epoch in which it got each
	// of them, and is nil if the epochs are not known.
	Assigned Assignment
	Since    []int32
	// Revoking has the partitions that the member must give up. RevokingSince is like Since for them.
	Revoking      Assignment
	RevokingSince []int32
}

// justJoined is the current assignment of a new member.
var justJoined = &Current{Epoch: 0, Previous: -1}

// held returns the partitions that no other member can get: those that the member may use, and those that it has yet to
// revoke.
func (c *Current) held() Assignment {
	if len(c.Revoking) == 0 {
		return c.Assigned
	}
	return NewAssignment(slices.Concat(c.Assigned, c.Revoking))
}

// reconciled reports whether the member has reached the target of an epoch.
func (c *Current) reconciled(targetEpoch int32) bool {
	return c.State == Stable && c.Epoch == targetEpoch
}
