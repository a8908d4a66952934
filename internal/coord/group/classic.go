package group

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// State is the state of a classic group, with Kafka's names.
type State uint8

// States of a classic group.
const (
	// Empty: the group has no members, but may have offsets.
	Empty State = iota
	// PreparingRebalance: the group waits for its members to join.
	PreparingRebalance
	// CompletingRebalance: the group waits for the leader's assignment.
	CompletingRebalance
	// Stable: every member can get its assignment.
	Stable
	// Dead: there is no such group.
	Dead
)

var stateNames = [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"}

// String returns Kafka's name.
func (s State) String() string { return stateNames[s] }

// consumerProtocol is the protocol type of consumers, whose metadata has the topics that they
// subscribe to.
const consumerProtocol = "consumer"

// classicGroup is the state of a group under the classic protocol.
type classicGroup struct {
	state        State
	since        int64 // when the group changed to state, ms since 1970; -1: not known
	generation   int32
	protocolType string // "" before the first member, or if the group has only offsets
	protocol     string // "" if none is chosen
	leader       string // a member id, "" if there is none

	members   map[string]*member // by id
	order     []*member          // in the order in which they first joined
	instances map[string]*member // by group.instance.id
	supported map[string]int     // number of members that support a protocol
	bytes     int                // size of the members' protocols
	joining   int                // number of members that wait for the next generation
	// otherBytes is the total size of the members' names and assignments, of pendingIDs, and of subscribed.
	otherBytes int

	// pendingIDs has the member ids that the coordinator has assigned and that no member has used
	// yet (KIP-394).
	pendingIDs map[string]*member
	awaitedIDs int // number of pendingIDs that a rebalance waits for

	joinTimer coord.Timer // ends the wait for members to join
	syncTimer coord.Timer // ends the wait for members to request their assignments

	// initial is set during the first rebalance since the group was Empty.
	initial bool
	// newcomers says that members have joined since joinTimer was set. If initial and newcomers are both set when
	// joinTimer is due, the wait is extended, at most until initialEnd.
	newcomers  bool
	initialEnd time.Duration

	// assigned says that the leader has sent the assignments of this generation. While they are being
	// written, they can't be replaced.
	assigned bool

	// emptyUnwritten says that the group has become empty, and the log does not say so yet. Until it does,
	// the group's offsets do not expire.
	emptyUnwritten bool
	// consumersLeft is set if this group was converted from an empty consumer group. It is when that group's last
	// member left, in ms since 1970, or 0 if that is not known. The record of generation 0 stores this time.
	consumersLeft int64

	unwrittenJoins int           // generations that are being written, and whose joins are not answered yet
	onJoinsWritten []func(error) // called when unwrittenJoins is 0 again

	// subscribed has the sorted topics that the members subscribe to, or nil if they are not known. It is set only for
	// protocol type "consumer", once a protocol has been chosen.
	subscribed []string
}

// Protocol is a protocol that a member supports, with the member's metadata for it. The coordinator
// does not interpret the metadata.
type Protocol struct {
	Name     string
	Metadata []byte
}

// member is a member of a classic group.
type member struct {
	incarnation
	instance   *string
	assignment []byte
	written    *incarnation // the incarnation in the log, while a later one is being written; else nil

	onJoin func(JoinResult, error) // answers the member's join, nil if none waits
	onSync func(SyncResult, error) // answers the member's sync, nil if none waits
	isNew  bool                    // joins for the first time, and has no session yet
	synced bool                    // has requested its assignment in this generation
	// awaited says that the client has only been given this member id so far, and that a rebalance waits for the client
	// to join with the id.
	awaited bool
	removed bool // see classicGroup.updateOrder
	// consumerEpoch is the member's last epoch before a downgrade to the classic protocol, or 0. It
	// remains valid until the next generation begins.
	consumerEpoch      int32
	previousAssignment []byte // the assignment of the previous generation, until the leader sends a new one

	joined   time.Duration // when the member joined, or 0 if it was loaded
	deadline time.Duration // when the session expires, or the member id if no client has joined with it
	timer    coord.Timer

	countedBytes int // its part of classicGroup.otherBytes
}

// incarnation is the part of a static member that changes when its process is restarted and joins
// with the same group.instance.id (KIP-345).
type incarnation struct {
	id         string
	clientID   string
	clientHost string
	// Timeouts are in ms.
	sessionTimeout, rebalanceTimeout int32
	protocols                        []Protocol
}

func (s *shard) newClassicGroup(g *group, now int64) *classicGroup {
	c := &classicGroup{state: Empty, since: now}
	c.joinTimer = coord.NewTimer(func(time.Duration) {
		s.joinTimeout(g)
		s.updateMemory(g)
	})
	c.syncTimer = coord.NewTimer(func(time.Duration) {
		s.syncTimeout(g)
		s.updateMemory(g)
	})
	return c
}

// hasOnlyOffsets reports whether nothing but offsets, if any, is known of the group.
func (c *classicGroup) hasOnlyOffsets() bool {
	return c.state == Empty && !c.hasRecord() && c.protocolType == "" && len(c.pendingIDs) == 0
}

// hasRecord reports whether the log may have a record of the classic group.
func (c *classicGroup) hasRecord() bool { return c.generation > 0 || c.consumersLeft > 0 }

// deletable reports whether the group has no members, and none is joining.
func (c *classicGroup) deletable() bool { return c.state == Empty && len(c.pendingIDs) == 0 }

func (c *classicGroup) setState(s State, now int64) {
	c.state = s
	c.since = now
}

func (c *classicGroup) add(m *member) {
	if c.members == nil {
		c.members = map[string]*member{}
		c.supported = map[string]int{}
		c.instances = map[string]*member{}
	}

	c.members[m.id] = m
	c.order = append(c.order, m)
	if m.instance != nil {
		c.instances[*m.instance] = m
	}

	c.count(m.protocols, 1)
	c.recount(m)
}

// remove removes a member. The caller must answer the member's waiting requests, and call updateOrder after the last
// removal.
func (c *classicGroup) remove(m *member) {
	delete(c.members, m.id)
	m.removed = true
	if m.instance != nil && c.instances[*m.instance] == m {
		delete(c.instances, *m.instance)
	}

	c.count(m.protocols, -1)
	c.otherBytes -= m.countedBytes
}

// updateOrder deletes the removed members from order, and replaces the leader if it is among them.
func (c *classicGroup) updateOrder() {
	leaderRemoved := slices.ContainsFunc(c.order, func(m *member) bool { return m.removed && m.id == c.leader })
	c.order = slices.DeleteFunc(c.order, func(m *member) bool { return m.removed })

	if leaderRemoved {
		c.leader = ""
		if len(c.order) > 0 {
			c.leader = c.order[0].id
		}
	}
}

// count adds protocols of a member to supported and bytes, or removes them if by is -1.
func (c *classicGroup) count(protocols []Protocol, by int) {
	seen := make(map[string]bool, len(protocols))
	for _, p := range protocols {
		if seen[p.Name] {
			continue
		}
		seen[p.Name] = true

		c.supported[p.Name] += by
		if c.supported[p.Name] == 0 {
			delete(c.supported, p.Name)
		}
	}

	c.bytes += by * protocolBytes(protocols)
}

// protocolBytes returns about how much memory protocols take.
func protocolBytes(protocols []Protocol) (n int) {
	for _, p := range protocols {
		n += len(p.Name) + len(p.Metadata) + consumer.EntryBytes
	}
	return n
}

// accepts reports whether a member with these protocols can join. It must support a protocol that
// all members support.
func (c *classicGroup) accepts(protocolType string, protocols []Protocol) bool {
	if c.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	return protocolType == c.protocolType && slices.ContainsFunc(protocols, func(p Protocol) bool {
		return c.supported[p.Name] == len(c.members)
	})
}

// chooseProtocol returns the protocol with the most votes. Each member votes for the first protocol
// on its list that all members support. If two have the same number of votes, the one that got its
// first vote earlier wins.
func (c *classicGroup) chooseProtocol() string {
	votes := map[string]int{}
	var candidates []string // in the order of their first votes
	for _, m := range c.order {
		for _, p := range m.protocols {
			if c.supported[p.Name] != len(c.members) {
				continue
			}
			votes[p.Name]++
			if votes[p.Name] == 1 {
				candidates = append(candidates, p.Name)
			}
			break
		}
	}

	best := ""
	for _, name := range candidates {
		if best == "" || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// rebalanceTimeout returns the longest rebalance timeout of the members.
func (c *classicGroup) rebalanceTimeout() time.Duration {
	longest := int32(0)
	for _, m := range c.order {
		longest = max(longest, m.rebalanceTimeout)
	}
	return time.Duration(longest) * time.Millisecond
}

// allJoined reports whether all members have joined, and no client with a newly assigned member id is still expected.
func (c *classicGroup) allJoined() bool { return c.joining == len(c.members) && c.awaitedIDs == 0 }

// metadata returns the member's metadata for a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// sameProtocols reports whether the member has exactly these protocols.
func (m *member) sameProtocols(protocols []Protocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}

// isCurrent reports whether a generation that a member sends is the current one, or the epoch that
// the member still has (consumerEpoch).
func (c *classicGroup) isCurrent(m *member, generation int32) bool {
	return generation == c.generation || m.consumerEpoch > 0 && generation == m.consumerEpoch
}

// find returns the member that sends a request. If the request has an instance id, it must be that
// of the member (KIP-345).
func (c *classicGroup) find(id string, instance *string) (*member, error) {
	if instance != nil {
		m := c.instances[*instance]
		switch {
		case m == nil:
			return nil, ErrUnknownMember
		case m.id != id:
			return nil, ErrFencedInstance
		}
		return m, nil
	}

	if m := c.members[id]; m != nil {
		return m, nil
	}
	return nil, ErrUnknownMember
}

// readSubscriptions reads the topics that consumers subscribe to from their metadata. The topics stay unknown if they
// are many and need more than budget bytes. The only consequence is that offsets are kept longer.
func (c *classicGroup) readSubscriptions(budget int) {
	budget = max(budget+subscribedSize(c.subscribed), memberBytes*len(c.members))
	c.setSubscribed(nil)
	if c.protocolType != consumerProtocol || c.protocol == "" || len(c.members) == 0 {
		return
	}

	topics := map[string]bool{}
	for _, m := range c.order {
		err := consumer.ReadTopics(m.metadata(c.protocol), func(name string) {
			if len(topics) <= consumer.MaxTopics && !topics[name] {
				topics[strings.Clone(name)] = true
			}
		})
		if err != nil || len(topics) > consumer.MaxTopics {
			return // These members use the protocol type "consumer" with metadata of their own.
		}
	}

	names := slices.AppendSeq(make([]string, 0, len(topics)), maps.Keys(topics))
	if subscribedSize(names) <= budget {
		slices.Sort(names)
		c.setSubscribed(names)
	}
}

// setSubscribed sets subscribed, and updates its part of otherBytes.
func (c *classicGroup) setSubscribed(topics []string) {
	c.otherBytes += subscribedSize(topics) - subscribedSize(c.subscribed)
	c.subscribed = topics
}

// checkDeleteOffsets returns an error if the group allows no deletion of offsets at all.
func (c *classicGroup) checkDeleteOffsets() error {
	if c.state != Empty && c.protocolType != consumerProtocol {
		return ErrNonEmptyGroup
	}
	return nil
}

// subscribes reports whether a member subscribes to the topic, or may do so because the
// subscriptions are not known.
func (c *classicGroup) subscribes(topic string) bool {
	if c.state == Empty || c.protocolType != consumerProtocol {
		return false
	}
	_, found := slices.BinarySearch(c.subscribed, topic)
	return c.subscribed == nil || found
}

// unusedSince returns since when (ms since 1970) no member has needed an offset. ok is false while
// a member needs it.
func (c *classicGroup) unusedSince(topic string, o *offset) (since int64, ok bool) {
	switch {
	case c.protocolType == "": // The group has only offsets.
		return max(c.consumersLeft, o.committed), c.state == Empty
	case c.state == Empty:
		return max(c.since, o.committed), true
	case c.state == Stable && c.protocolType == consumerProtocol && c.subscribed != nil:
		return o.committed, !c.subscribes(topic)
	}
	return 0, false
}

// record returns the record that has the group's generation and members.
func (c *classicGroup) record(id string) coord.Record {
	v := kmsg.GroupMetadataValue{
		Version:               groupMetadataVersion,
		ProtocolType:          c.protocolType,
		Generation:            c.generation,
		CurrentStateTimestamp: c.since,
	}
	if c.protocol != "" {
		v.Protocol = &c.protocol
	}
	if c.leader != "" {
		v.Leader = &c.leader
	}

	for _, m := range c.order {
		r := kmsg.NewGroupMetadataValueMember()
		r.MemberID = m.id
		r.InstanceID = m.instance
		r.ClientID = m.clientID
		r.ClientHost = m.clientHost
		r.SessionTimeoutMillis = m.sessionTimeout
		r.RebalanceTimeoutMillis = m.rebalanceTimeout
		r.Subscription = m.metadata(c.protocol)
		r.Assignment = m.assignment
		v.Members = append(v.Members, r)
	}

	value := v.AppendTo(nil)
	if c.awaitsDowngraded() {
		// The members' epochs follow the value, where Kafka reads no further.
		for _, m := range c.order {
			value = binary.BigEndian.AppendUint32(value, uint32(m.consumerEpoch))
		}
	}
	return coord.Record{Key: groupKey(id), Value: value}
}

// awaitsDowngraded reports whether the group was a consumer group, and has had no generation since.
func (c *classicGroup) awaitsDowngraded() bool {
	return slices.ContainsFunc(c.order, func(m *member) bool { return m.consumerEpoch > 0 })
}
