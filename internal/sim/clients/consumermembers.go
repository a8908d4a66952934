package clients

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// consumerMember is the part of a member that uses the consumer protocol (KIP-848). The member sends heartbeats, and
// their answers say which partitions to give back and which to use. It may be static, may subscribe by a regular
// expression, and may leave temporarily.
type consumerMember struct {
	byHeartbeat bool // it uses the consumer protocol, until it joins as a new member
	lives       int
	instance    string // group.instance.id of a static member, which it keeps
	regex       bool
	version     int16 // of its heartbeats
	changed     bool  // the coordinator does not know its present partitions yet
	fenced      bool  // another member has taken its place
	earlier     int32 // an earlier epoch, 0: none
}

// drawProtocol decides which protocol the member uses until its next start, and how.
func (m *groupMember) drawProtocol() {
	m.lives++
	switch m.w.Workload.Protocols {
	case "classic":
		m.drawStatic()
		return
	case "mixed":
		if m.Rand.IntN(2) == 0 {
			m.drawStatic()
			return
		}
	}
	m.byHeartbeat, m.version, m.regex = true, 1, m.Rand.IntN(3) == 0
	if m.Rand.IntN(5) == 0 {
		m.version, m.regex = 0, false // the server chooses the member id
	} else {
		m.id = fmt.Sprintf("%s.%s.%d", m.g.Name, m.name, m.lives)
	}
	if m.name == "m0" || m.name == "m2" {
		m.instance = m.g.Name + "-" + m.name
	}
}

// partitions returns the partitions that the member owns.
func (m *groupMember) partitions() []*checks.Partition {
	parts := make([]*checks.Partition, len(m.owned))
	for i, o := range m.owned {
		parts[i] = o.part
	}
	return parts
}

// heartbeat builds a minimal heartbeat request with the given member epoch.
func (m *groupMember) heartbeat(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.SetVersion(m.version)
	req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = m.g.Name, m.id, epoch, -1
	if m.instance != "" {
		req.InstanceID = &m.instance
	}
	return req
}

// subscribe adds the subscription to a heartbeat.
func (m *groupMember) subscribe(req *kmsg.ConsumerGroupHeartbeatRequest) {
	req.RebalanceTimeoutMillis = int32(m.rebalance.Milliseconds())
	if m.regex {
		req.SubscribedTopicRegex = kmsg.StringPtr("t[0-9]*")
		return
	}
	for _, p := range m.g.Partitions {
		if !slices.Contains(req.SubscribedTopicNames, p.Topic) {
			req.SubscribedTopicNames = append(req.SubscribedTopicNames, p.Topic)
		}
	}
}

// addOwned adds the member's partitions to a heartbeat.
func (m *groupMember) addOwned(req *kmsg.ConsumerGroupHeartbeatRequest) {
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for id, name := range m.w.TopicNames {
		t := kmsg.NewConsumerGroupHeartbeatRequestTopic()
		for _, o := range m.owned {
			if t.TopicID = id; o.part.Topic == name {
				t.Partitions = append(t.Partitions, o.part.Index)
			}
		}
		if len(t.Partitions) > 0 {
			req.Topics = append(req.Topics, t)
		}
	}
	slices.SortFunc(req.Topics, func(a, b kmsg.ConsumerGroupHeartbeatRequestTopic) int {
		return strings.Compare(string(a.TopicID[:]), string(b.TopicID[:]))
	})
	m.g.NoteReleased(m.id, m.partitions())
}

// joinByHeartbeat joins the group.
func (m *groupMember) joinByHeartbeat() {
	m.owned, m.positioned, m.changed = nil, false, false
	req := m.heartbeat(0)
	m.subscribe(req)
	m.addOwned(req)
	m.send(req, "join by heartbeat")
}

// consumerHeartbeat sends a heartbeat, sometimes with everything that it can contain.
func (m *groupMember) consumerHeartbeat() bool {
	if m.earlier > 0 && !m.w.Model.Rules.Scripted && m.Rand.IntN(20) == 0 {
		m.heartbeatLate()
	}
	req := m.heartbeat(m.generation)
	full := m.Rand.IntN(4) == 0
	if full {
		m.subscribe(req)
	}
	// A client needs time to give a partition back. Until then its heartbeats say nothing about
	// partitions.
	if m.changed && (m.w.Model.Rules.Scripted || m.Rand.IntN(3) > 0) || full {
		m.addOwned(req)
	}
	if !m.send(req, "consumer heartbeat") {
		return false
	}
	return m.positioned
}

// send sends a heartbeat and acts on the answer.
func (m *groupMember) send(req *kmsg.ConsumerGroupHeartbeatRequest, what string) bool {
	w, k, id, sent := m.w, m.conn, m.id, m.w.Clock.Now()
	var told []*checks.Partition
	resp, err := k.Ask(req, func(resp kmsg.Response) {
		r := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		if r.ErrorCode != 0 {
			return
		}
		if r.MemberID != nil {
			id = *r.MemberID
		}
		if r.Assignment != nil {
			for _, t := range r.Assignment.Topics {
				for _, p := range t.Partitions {
					told = m.g.AppendPartition(told, w.TopicOf(t.TopicID), p)
				}
			}
		}
		if req.MemberEpoch >= 0 { // A temporary leave does not extend the session.
			m.g.NoteRequest(id, sent, k.p)
		}
		m.g.CheckHeartbeat(id, r, told)
		if r.Assignment != nil && !k.broken {
			m.g.NoteOwned(id, told)
		}
	})
	if err != nil {
		return m.handleCode(what, 0, err)
	}
	r := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
	if !m.handleCode(what, r.ErrorCode, nil) {
		return false
	}
	if req.MemberEpoch < 0 || m.isLate {
		return true
	}
	if r.MemberEpoch > m.generation && m.generation > 0 {
		m.earlier = m.generation
	}
	m.id, m.generation, m.joined, m.lastHeartbeat = id, r.MemberEpoch, true, w.Clock.Now()
	if req.Topics != nil {
		m.changed = false
	}
	if r.Assignment != nil {
		m.assigned(told)
	}
	if m.positioned = !slices.ContainsFunc(m.owned, func(o *ownedPartition) bool { return !o.positioned }); !m.positioned {
		m.fetchPositions()
	}
	return m.joined
}

// assigned applies a new assignment. The member gives up its revoked partitions, usually after a last commit, and adds
// the new partitions.
func (m *groupMember) assigned(to []*checks.Partition) {
	if slices.ContainsFunc(m.owned, func(o *ownedPartition) bool { return !slices.Contains(to, o.part) }) {
		m.changed = true
		if m.Rand.IntN(3) > 0 {
			m.commit()
		}
		if m.Rand.IntN(6) == 0 && !m.w.Model.Rules.Scripted {
			m.commitLate()
		}
		m.owned = slices.DeleteFunc(m.owned, func(o *ownedPartition) bool { return !slices.Contains(to, o.part) })
	}
	for _, p := range to {
		if !slices.ContainsFunc(m.owned, func(o *ownedPartition) bool { return o.part == p }) {
			m.changed = true
			m.owned = append(m.owned, &ownedPartition{consumer: &consumer{Client: m.Client, part: p, ofGroup: true}})
		}
	}
}

// noteAssignment notes which partitions the classic protocol has assigned to a member, if the
// answer can still reach it.
func (m *groupMember) noteAssignment(k *Conn, member string, assignment []byte) {
	if !k.broken {
		m.g.NoteOwned(member, m.g.PartitionsOf(assignment))
	}
}

// loseMembership makes the member join again, because it is no member any more.
func (m *groupMember) loseMembership() {
	m.g.NoteReleased(m.id, nil)
	if !m.byHeartbeat || m.version == 0 {
		m.id = ""
	}
	m.joined, m.positioned, m.owned, m.changed = false, false, nil, false
	m.generation = -1
}

// handleConsumerCode handles the error codes of the consumer protocol.
func (m *groupMember) handleConsumerCode(what string, code *kerr.Error) {
	switch code {
	case kerr.UnreleasedInstanceID: // Retry until the previous member's session expires.
	case kerr.StaleMemberEpoch: // The next heartbeat response says what to do.
	case kerr.InconsistentGroupProtocol:
		if m.w.Workload.Protocols != "mixed" {
			m.w.Fail("%s: %s of %s: %v", m.g.Name, what, m.name, code)
		}
		m.loseMembership()
	case kerr.FencedInstanceID:
		m.w.Counts["static members fenced"]++
		m.fenced = true
	case kerr.FencedMemberEpoch:
		m.w.Counts["members fenced"]++
		if m.positioned && !m.w.Model.Rules.Scripted && m.Rand.IntN(2) == 0 {
			m.commitLate()
		}
		m.loseMembership()
		if m.byHeartbeat && m.version > 0 && m.Rand.IntN(2) == 0 {
			m.lives++
			m.id = fmt.Sprintf("%s.%s.%d", m.g.Name, m.name, m.lives)
		}
	default:
		m.loseMembership()
	}
}

// leaveByHeartbeat leaves the group. A static member sometimes leaves only temporarily (epoch -2).
func (m *groupMember) leaveByHeartbeat() {
	if !m.joined {
		return
	}
	epoch := int32(-1)
	if m.instance != "" && !m.w.Model.Rules.Scripted && m.Rand.IntN(2) == 0 {
		epoch = -2
		m.g.NoteReleased(m.id, nil)
	} else {
		m.g.NoteLeaving(m.id)
	}
	if m.send(m.heartbeat(epoch), "leave by heartbeat") {
		m.w.Counts["members left by heartbeat"]++
	}
}

// fetchRequest returns a request for committed offsets, as a member if that is possible.
func (m *groupMember) fetchRequest(parts []*checks.Partition) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	if m.byHeartbeat && m.joined {
		req.SetVersion(9)
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.MemberID, g.MemberEpoch = m.g.Name, &m.id, m.generation
		for _, p := range parts {
			t := kmsg.NewOffsetFetchRequestGroupTopic()
			t.Topic, t.Partitions = p.Topic, []int32{p.Index}
			g.Topics = append(g.Topics, t)
		}
		req.Groups = append(req.Groups, g)
		return req
	}
	req.SetVersion(7)
	req.Group = m.g.Name
	for _, p := range parts {
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = p.Topic, []int32{p.Index}
		req.Topics = append(req.Topics, t)
	}
	return req
}

type fetchedOffset struct {
	offset   int64
	metadata string
	code     int16
}

// fetched returns the offsets in the answer to fetchRequest, in the order of the partitions, and
// the error code.
func fetched(r *kmsg.OffsetFetchResponse) (out []fetchedOffset, code int16) {
	if r.Version >= 8 {
		for _, t := range r.Groups[0].Topics {
			p := &t.Partitions[0]
			out = append(out, fetchedOffset{p.Offset, deref(p.Metadata), p.ErrorCode})
		}
		return out, r.Groups[0].ErrorCode
	}
	for _, t := range r.Topics {
		p := &t.Partitions[0]
		out = append(out, fetchedOffset{p.Offset, deref(p.Metadata), p.ErrorCode})
	}
	return out, r.ErrorCode
}
