package clients

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// groupMember is a client that consumes as a member of a group. By the classic protocol it finds
// the coordinator, joins, assigns partitions if it leads, consumes, commits, and sends heartbeats.
// It leaves, or disappears without leaving, and comes back as a new member. Sometimes it hangs for
// longer than its session and then continues as if nothing had happened.
type groupMember struct {
	*Client
	g    *checks.Group
	name string
	conn *Conn // to the coordinator
	// joined is true if the member belongs to a generation. positioned is true if it also has an assignment and has
	// fetched its committed offsets.
	id                 string
	generation         int32
	joined, positioned bool
	owned              []*ownedPartition
	turn               int
	lastHeartbeat      time.Time // when it last sent a heartbeat that was accepted
	session            time.Duration
	rebalance          time.Duration
	isLate             bool // it only makes one late request
	restarting         bool // its process is to end and start again
	consumerMember
	refusal *kerr.Error
}

// ownedPartition is a partition that a member consumes.
type ownedPartition struct {
	*consumer
	committed  int64 // -1 while the last commit is not acknowledged
	positioned bool  // the committed offset has been fetched
	none       bool  // no offset was committed
	again      bool  // commit it again: an earlier commit was written late and may have replaced it
}

// State implements Member.
func (m *groupMember) State() checks.MemberState {
	return checks.MemberState{Name: m.name, ID: m.id, Generation: m.generation, Positioned: m.positioned, Owned: m.partitions()}
}

// CommitAgain implements Member.
func (m *groupMember) CommitAgain(p *checks.Partition) {
	for _, o := range m.owned {
		o.again = o.again || o.part == p
	}
}

// newGroups starts the groups of a run. Each consumes all topics.
func (w *Load) newGroups() {
	for i := range w.Workload.Groups {
		g := w.NewGroup(fmt.Sprint("group", i), w.Model.Partitions)
		for k := range w.Workload.Members {
			newMember(g, fmt.Sprint("m", k), w.Model.Rules.Session, w.Model.Rules.Rebalance).run(w)
		}
		w.NewClient(func(c *Client) { c.watchOffsets(g) })
	}
	w.newKeepers()
}

// watchOffsets fetches the offsets of a group again and again, without being a member. It keeps asking the same node
// even if that node stops responding for a while. This tests former coordinators that do not know yet that they have
// been replaced.
func (c *Client) watchOffsets(g *checks.Group) {
	m := &groupMember{Client: c, g: g, name: "onlooker", generation: -1}
	node := int32(1)
	for !c.w.Healed {
		c.Sleep(c.Between(20*ms, 200*ms))
		if slices.Contains(c.w.Created, false) {
			continue
		}
		if m.conn == nil || m.conn.broken {
			m.conn = c.Dial(node)
		}
		if (m.conn == nil || !m.fetchOffsets(g.Partitions)) && c.Rand.IntN(3) == 0 {
			m.hangUp()
			node = 1 + c.Rand.Int32N(int32(len(c.w.Nodes)))
		}
	}
}

func newMember(g *checks.Group, name string, session, rebalance time.Duration) *groupMember {
	m := &groupMember{g: g, name: name, generation: -1, session: session, rebalance: rebalance}
	g.Members = append(g.Members, m)
	return m
}

// membersOf returns the members of a group. newMember has made them all.
func membersOf(g *checks.Group) (out []*groupMember) {
	for _, m := range g.Members {
		out = append(out, m.(*groupMember))
	}
	return out
}

// run starts the member.
func (m *groupMember) run(w *Load) {
	m.Client = w.NewClient(func(*Client) {
		for slices.Contains(w.Created, false) {
			m.Sleep(50 * ms)
		}
		for {
			m.drawProtocol()
			m.participate()
			m.forget()
			if !w.Healed {
				m.Sleep(m.Between(20*ms, 2*time.Second))
			}
		}
	})
}

// forget makes the member forget its id, so that it joins as a new member the next time.
func (m *groupMember) forget() {
	m.id, m.generation, m.joined, m.positioned, m.owned = "", -1, false, false, nil
	m.consumerMember = consumerMember{lives: m.lives}
	m.hangUp()
}

func (m *groupMember) hangUp() {
	if m.conn != nil {
		m.conn.Close()
		m.conn = nil
	}
}

// participate runs a member from its first join to its end. After healing it does not end.
func (m *groupMember) participate() {
	w := m.w
	turn := w.Clock.Now().Add(m.Between(200*ms, 6*time.Second))
	for {
		if now := w.Clock.Now(); !w.Healed && now.After(turn) {
			turn = now.Add(m.Between(200*ms, 6*time.Second))
			if m.static() {
				turn = now.Add(m.Between(200*ms, 3*time.Second)) // so that it is restarted more often
			}
			switch what := m.Rand.IntN(4); {
			case what == 0 && !(m.static() && m.Rand.IntN(3) > 0):
				m.leave()
				return
			case what <= 1:
				w.Counts["members gone without leaving"]++
				if m.static() && m.positioned && m.Rand.IntN(3) > 0 {
					m.startFormerProcess()
				}
				return
			default:
				m.stopForAWhile()
			}
		}
		if m.fenced {
			return
		}
		if m.conn == nil || m.conn.broken {
			m.conn = nil
			m.findCoordinator()
			continue
		}
		switch {
		case !m.joined && m.byHeartbeat:
			m.joinByHeartbeat()
		case !m.joined:
			m.join()
		case !m.positioned:
			m.fetchPositions()
		default:
			m.step()
		}
	}
}

// step takes a member's next action while its group is stable.
func (m *groupMember) step() {
	w := m.w
	if m.restarting {
		m.Restart()
		return
	}
	if (m.changed || w.Clock.Now().Sub(m.lastHeartbeat) >= m.session/5) && !m.sendHeartbeat() {
		return
	}
	if len(m.owned) > 0 {
		m.turn++
		o := m.owned[m.turn%len(m.owned)]
		if o.consumer.conn == nil || o.consumer.conn.broken {
			o.connect()
		} else {
			o.poll()
		}
		if w.Healed || m.Rand.IntN(4) == 0 {
			m.commit()
		}
	}
	if w.Ending {
		m.Sleep(m.Between(5*ms, 20*ms)) // there may be much to consume
		return
	}
	m.Sleep(m.Between(5*ms, 4*w.Workload.Pace))
}

// findCoordinator finds the coordinator and connects to it.
func (m *groupMember) findCoordinator() {
	if m.conn = m.connectCoordinator(coordinatorOfGroups, m.g.Name); m.conn != nil {
		m.conn.clientID = m.name
	}
}

// handleCode handles the error code of a coordinator's response, or a connection error. It returns true on success.
func (m *groupMember) handleCode(what string, code int16, err error) bool {
	w := m.w
	if err != nil {
		m.hangUp()
		return false
	}
	k := typed(code)
	if m.refusal = k; k != nil {
		w.Counts[what+": "+k.Message]++
	}
	switch k {
	case nil:
		return true
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable:
		m.hangUp()
	case kerr.CoordinatorLoadInProgress:
	case kerr.GroupIDNotFound, kerr.StaleMemberEpoch, kerr.FencedMemberEpoch, kerr.UnreleasedInstanceID, kerr.FencedInstanceID, kerr.InconsistentGroupProtocol:
		m.handleConsumerCode(what, k)
	case kerr.RebalanceInProgress, kerr.IllegalGeneration:
		if m.positioned && !w.Model.Rules.Scripted && m.Rand.IntN(2) == 0 {
			m.commitLate()
		}
		m.joined, m.positioned = false, false
	case kerr.UnknownMemberID:
		m.loseMembership()
	default:
		w.Fail("%s: %s of %s: %v", m.g.Name, what, m.name, k)
	}
	m.Sleep(m.Between(5*ms, 50*ms))
	return false
}

// joinRequest returns a request to join the next generation.
func (m *groupMember) joinRequest() *kmsg.JoinGroupRequest {
	topics := kmsg.NewConsumerMemberMetadata()
	for _, p := range m.g.Partitions {
		if !slices.Contains(topics.Topics, p.Topic) {
			topics.Topics = append(topics.Topics, p.Topic)
		}
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.SetVersion(7)
	if m.static() && m.Rand.IntN(2) == 0 {
		req.SetVersion(9) // its answer tells a returning leader that it leads and need not assign again (KIP-814)
	}
	req.Group, req.MemberID, req.ProtocolType, req.InstanceID = m.g.Name, m.id, "consumer", m.instanceID()
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(m.session/time.Millisecond), int32(m.rebalance/time.Millisecond)
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", topics.AppendTo(nil)
	req.Protocols = append(req.Protocols, p)
	return req
}

func (m *groupMember) askJoin(req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	k, sent := m.conn, m.w.Clock.Now()
	// The rebalance may wait for a whole session timeout, if a new member was given an id and has not joined with it.
	return k.askWithin(2*(m.session+m.rebalance)+RequestTimeout, req, func(resp kmsg.Response) {
		if r := resp.(*kmsg.JoinGroupResponse); r.ErrorCode == 0 {
			m.g.CheckJoin(r)
			if req.MemberID != "" {
				m.g.CheckAccepted("join", req.MemberID, sent, k.p)
			}
		}
	})
}

// join joins the next generation, and gets an assignment.
func (m *groupMember) join() {
	req := m.joinRequest()
	m.owned = nil
	m.g.NoteReleased(m.id, nil) // it has given up all partitions
	resp, err := m.askJoin(req)
	if err != nil {
		m.handleCode("join", 0, err)
		return
	}
	r := resp.(*kmsg.JoinGroupResponse)
	if r.ErrorCode == kerr.MemberIDRequired.Code {
		m.id = r.MemberID
		return
	}
	if m.handleCode("join", r.ErrorCode, nil) {
		m.id, m.generation, m.joined = r.MemberID, r.Generation, true
		m.lastHeartbeat = m.w.Clock.Now()
		m.w.Log("%s: %s is %s in generation %d, led by %s", m.g.Name, m.name, m.id, m.generation, r.LeaderID)
		m.sync(r)
	}
}

// sync gets the assignment of the member. A leader sends those of all members.
func (m *groupMember) sync(join *kmsg.JoinGroupResponse) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.SetVersion(5)
	req.Group, req.MemberID, req.Generation, req.InstanceID = m.g.Name, m.id, m.generation, m.instanceID()
	req.ProtocolType, req.Protocol = kmsg.StringPtr("consumer"), kmsg.StringPtr("range")
	if join.LeaderID == m.id && !join.SkipAssignment {
		req.GroupAssignment = assign(m.g.Partitions, join.Members)
	}
	for m.joined {
		if m.conn == nil || m.conn.broken {
			m.findCoordinator()
			continue
		}
		k, sent := m.conn, m.w.Clock.Now()
		resp, err := k.askWithin(m.rebalance+RequestTimeout, req, func(resp kmsg.Response) {
			if r := resp.(*kmsg.SyncGroupResponse); r.ErrorCode == 0 {
				m.g.CheckRenewal("sync", req.MemberID, sent, k.p)
				m.g.CheckSync(req.Generation, req.MemberID, r.MemberAssignment)
				m.noteAssignment(k, req.MemberID, r.MemberAssignment)
			}
		})
		if err != nil {
			m.handleCode("sync", 0, err)
			continue
		}
		r := resp.(*kmsg.SyncGroupResponse)
		if !m.handleCode("sync", r.ErrorCode, nil) {
			continue
		}
		m.takeAssignment(r.MemberAssignment)
		return
	}
}

// assign spreads partitions over the members of a group.
func assign(parts []*checks.Partition, members []kmsg.JoinGroupResponseMember) (out []kmsg.SyncGroupRequestGroupAssignment) {
	slices.SortFunc(members, func(a, b kmsg.JoinGroupResponseMember) int { return strings.Compare(a.MemberID, b.MemberID) })
	for i, member := range members {
		a := kmsg.NewConsumerMemberAssignment()
		for k, p := range parts {
			if k%len(members) != i {
				continue
			}
			t := kmsg.NewConsumerMemberAssignmentTopic()
			t.Topic, t.Partitions = p.Topic, []int32{p.Index}
			a.Topics = append(a.Topics, t)
		}
		s := kmsg.NewSyncGroupRequestGroupAssignment()
		s.MemberID, s.MemberAssignment = member.MemberID, a.AppendTo(nil)
		out = append(out, s)
	}
	return out
}

// takeAssignment takes over the partitions of an assignment.
func (m *groupMember) takeAssignment(assignment []byte) {
	m.owned = nil
	if len(assignment) == 0 {
		return
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(assignment); err != nil {
		m.w.Fail("%s: the assignment of %s can't be read: %v", m.g.Name, m.name, err)
		return
	}
	for _, t := range a.Topics {
		for _, p := range m.g.Partitions {
			if p.Topic == t.Topic && slices.Contains(t.Partitions, p.Index) {
				m.owned = append(m.owned, &ownedPartition{consumer: &consumer{Client: m.Client, part: p, ofGroup: true}})
			}
		}
	}
}

// fetchPositions finds out where to continue with each partition.
func (m *groupMember) fetchPositions() {
	var parts []*checks.Partition
	for _, o := range m.owned {
		if !o.positioned {
			parts = append(parts, o.part)
		}
	}
	m.positioned = len(parts) == 0 || m.fetchOffsets(parts)
}

// fetchOffsets fetches committed offsets. The member's newly assigned partitions resume from these offsets.
func (m *groupMember) fetchOffsets(parts []*checks.Partition) bool {
	if m.conn == nil || m.conn.broken {
		m.conn = nil
		if m.findCoordinator(); m.conn == nil {
			return false
		}
	}
	req := m.fetchRequest(parts)
	ops := map[*checks.Partition]*checks.OffsetOp{}
	for _, p := range parts {
		ops[p] = m.g.BeginOp(p, -1, m.generation, true)
	}
	resp, err := m.conn.Ask(req, func(resp kmsg.Response) {
		found, code := fetched(resp.(*kmsg.OffsetFetchResponse))
		for i, p := range parts {
			if code == 0 {
				if code := typed(found[i].code); code != nil {
					m.w.Fail("%s: the offset of %s: %v", m.g.Name, p, code)
				}
				m.g.CheckFetched(ops[p], found[i].offset, found[i].metadata)
			}
		}
	})
	if err != nil {
		return m.handleCode("fetch of offsets", 0, err)
	}
	if _, code := fetched(resp.(*kmsg.OffsetFetchResponse)); !m.handleCode("fetch of offsets", code, nil) {
		return false
	}
	for _, p := range parts {
		m.g.EndOp(ops[p])
	}
	for _, o := range m.owned {
		if op := ops[o.part]; op != nil && !o.positioned {
			o.positioned, o.none = true, op.Offset < 0
			o.at = max(op.Offset, 0)
			o.committed = o.at
		}
	}
	return true
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// sendHeartbeat sends a heartbeat, and returns whether the member may continue.
func (m *groupMember) sendHeartbeat() bool {
	if m.byHeartbeat {
		return m.consumerHeartbeat()
	}
	req := kmsg.NewPtrHeartbeatRequest()
	req.SetVersion(4)
	req.Group, req.MemberID, req.Generation, req.InstanceID = m.g.Name, m.id, m.generation, m.instanceID()
	k, sent := m.conn, m.w.Clock.Now()
	resp, err := k.Ask(req, func(resp kmsg.Response) {
		if resp.(*kmsg.HeartbeatResponse).ErrorCode == 0 {
			m.g.CheckRenewal("heartbeat", req.MemberID, sent, k.p)
		}
	})
	if err != nil {
		return m.handleCode("heartbeat", 0, err)
	}
	code := resp.(*kmsg.HeartbeatResponse).ErrorCode
	if code == kerr.RebalanceInProgress.Code && m.positioned && m.Rand.IntN(2) == 0 {
		m.commit() // as consumers do before they give up their partitions
	}
	if !m.handleCode("heartbeat", code, nil) {
		return false
	}
	m.lastHeartbeat = m.w.Clock.Now()
	return true
}

// commit commits the consumed offsets, if there is anything new.
func (m *groupMember) commit() (*kerr.Error, error) {
	w := m.w
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(8)
	if m.byHeartbeat {
		req.SetVersion(9)
	}
	req.Group, req.MemberID, req.Generation, req.InstanceID = m.g.Name, m.id, m.generation, m.instanceID()
	var ops []*checks.OffsetOp
	var owned []*ownedPartition
	for _, o := range m.owned {
		if o.at == o.committed && !o.again || !o.positioned {
			continue
		}
		o.again = false
		o.committed = -1 // If this commit fails, the next call repeats it.
		op := m.g.BeginOp(o.part, o.at, m.generation, false)
		op.Late, op.Member = m.isLate, m.id
		ops, owned = append(ops, op), append(owned, o)
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = o.part.Topic
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.Metadata = o.part.Index, o.at, kmsg.StringPtr(strconv.Itoa(op.ID))
		t.Partitions = append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
	}
	if len(ops) == 0 || m.conn == nil || m.conn.broken {
		for _, op := range ops {
			op.Refused = true // it was never sent
		}
		return nil, errReset
	}
	stale := m.generation < m.g.Generation
	resp, err := m.conn.Ask(req, func(resp kmsg.Response) {
		for i, t := range resp.(*kmsg.OffsetCommitResponse).Topics {
			switch typed(t.Partitions[0].ErrorCode) {
			case nil:
				m.g.CheckCommitted(ops[i])
			case kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.RebalanceInProgress, kerr.CoordinatorLoadInProgress,
				kerr.StaleMemberEpoch, kerr.GroupIDNotFound, kerr.FencedInstanceID:
				m.g.CheckRefused(ops[i])
			}
		}
	})
	if err != nil {
		for _, op := range ops {
			op.Late = true // a server that was paused may still carry it out
		}
		m.handleCode("commit", 0, err)
		return nil, err
	}
	r := resp.(*kmsg.OffsetCommitResponse)
	code := r.Topics[0].Partitions[0].ErrorCode
	if stale && (code == kerr.IllegalGeneration.Code || code == kerr.UnknownMemberID.Code) {
		w.Counts["commits of an old generation refused"]++
	}
	if m.handleCode("commit", code, nil) {
		for i, op := range ops {
			m.g.EndOp(op)
			owned[i].committed = op.Offset
		}
	}
	return typed(code), nil
}

// leave leaves the group.
func (m *groupMember) leave() {
	if m.id == "" || m.conn == nil || m.conn.broken {
		return
	}
	if m.byHeartbeat {
		m.leaveByHeartbeat()
		return
	}
	m.g.NoteLeaving(m.id)
	req := kmsg.NewPtrLeaveGroupRequest()
	req.SetVersion(4)
	req.Group = m.g.Name
	l := kmsg.NewLeaveGroupRequestMember()
	l.MemberID, l.InstanceID = m.id, m.instanceID()
	req.Members = append(req.Members, l)
	k, sent := m.conn, m.w.Clock.Now()
	resp, err := k.Ask(req, func(resp kmsg.Response) {
		if r := resp.(*kmsg.LeaveGroupResponse); r.ErrorCode == 0 && len(r.Members) == 1 && r.Members[0].ErrorCode == 0 {
			m.g.CheckAccepted("leaving", l.MemberID, sent, k.p)
		}
	})
	if err != nil {
		return
	}
	switch r := resp.(*kmsg.LeaveGroupResponse); {
	case r.ErrorCode != 0:
	case len(r.Members) == 1 && r.Members[0].ErrorCode == kerr.FencedInstanceID.Code:
		m.handleCode("leave", r.Members[0].ErrorCode, nil)
	default:
		m.w.Counts["members left"]++
	}
}
