package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicPlay has members of a group by the classic protocol. Those that are called static share an
// instance id.
type classicPlay struct {
	t       *troupe
	topic   string
	group   string
	members map[string]*classicMember
	leader  string // the member that has led the group last
}

// classicMember is a client's view of its membership.
type classicMember struct {
	member
	all []string // the members' ids, if it leads
}

// groupPartitions is a number that one, two and three members can share evenly. Which member would
// have one more is a matter of taste.
const groupPartitions = 6

func newClassicPlay(t *troupe) play {
	t.topic(t.name("t"), groupPartitions)
	return classicPlayIn(t)
}

func classicPlayIn(t *troupe) *classicPlay {
	return &classicPlay{t: t, topic: t.name("t"), group: t.name("g"), members: map[string]*classicMember{}}
}

// drawing draws the steps of a sequence.
type drawing struct {
	*rand.Rand
	steps []string
	// joined are the clients that are members, as far as a client can think so.
	joined map[string]bool
}

// say adds a step. Now and then its answer is lost, and the client may send its request again.
func (d *drawing) say(client, does string) {
	if d.IntN(7) > 0 {
		d.steps = append(d.steps, client+" "+does)
		return
	}
	d.steps = append(d.steps, client+" "+does+", unheard")
	if d.IntN(4) > 0 {
		d.steps = append(d.steps, client+" repeats")
	}
}

// members draws the steps of members, each of them by the protocol that its name says.
func (d *drawing) members(clients []string, steps int) []string {
	d.joined = map[string]bool{}
	for slept := 0; len(d.steps) < steps; {
		client := clients[d.IntN(len(clients))]
		if len(d.steps) == 0 {
			client = clients[0]
		}
		if isClassic(client) {
			d.classic(client)
		} else {
			d.consumer(client)
		}
		if d.IntN(12) == 0 && slept < 2 {
			d.steps = append(d.steps, "time passes")
			slept++
		}
	}
	return d.steps
}

func isClassic(client string) bool { return strings.HasPrefix(client, "old") }

// drawClassic draws the steps of a classic group's members.
func drawClassic(r *rand.Rand) []string {
	clients := [][]string{{"old1", "old2"}, {"old1", "old2", "old3"}, {"old1", "old-static"}, {"old1", "old-static", "old-static2"}}[r.IntN(4)]
	return append((&drawing{Rand: r}).members(clients, 16), "end looks")
}

// classic draws a member's next step by the classic protocol.
func (d *drawing) classic(c string) {
	if !d.joined[c] && d.IntN(8) > 0 {
		d.joined[c] = true
		d.steps = append(d.steps, c+" joins")
		if !strings.Contains(c, "static") {
			d.steps = append(d.steps, c+" joins") // with the id that it was given
		}
		return
	}
	switch n := d.IntN(24); {
	case n < 6:
		d.say(c, "joins")
	case n < 13:
		d.say(c, "syncs")
	case n < 16:
		d.say(c, "beats")
	case n < 18:
		d.say(c, "commits")
	case n < 19:
		d.say(c, "leaves")
		d.joined[c] = false
	case n < 20:
		d.steps = append(d.steps, c+" hangs up", c+" repeats")
	case n < 21:
		d.steps = append(d.steps, c+" restarts")
		d.joined[c] = false
	default:
		d.steps = append(d.steps, c+" joins", c+" syncs")
	}
}

func (p *classicPlay) do(client, verb string, args []string) string {
	m := p.members[client]
	if m == nil {
		m = &classicMember{member: member{group: p.group, generation: -1}}
		if strings.Contains(client, "static") {
			m.instance = ptr("i")
		}
		p.members[client] = m
	}
	coordinator := func() int32 { return p.t.coordinator(p.group) }
	switch verb {
	case "restarts":
		m.id, m.generation, m.all = "", -1, nil
		return "ok"
	case "joins":
		req := at(subscribing(p.group, m.id, p.topic), 9)
		req.InstanceID, req.RebalanceTimeoutMillis = m.instance, p.t.timeoutMillis()
		p.t.begin(client, coordinator(), req, func(r kmsg.Response) string { return p.joined(m, r.(*kmsg.JoinGroupResponse)) })
		return ""
	case "syncs":
		req := at(syncOf(m.member), 5)
		req.GroupAssignment = p.assign(m.all)
		p.t.begin(client, coordinator(), req, synced)
		return ""
	case "beats":
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.Generation, req.InstanceID = p.group, m.id, m.generation, m.instance
		return p.t.call(client, coordinator, at(req, 4), codeOf)
	case "commits":
		return p.t.call(client, coordinator, at(p.t.commitOf(m.member, p.topic, 0, 5), 8), codeOf)
	case "leaves":
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group, req.Members = p.group, []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instance}}
		return p.t.call(client, coordinator, at(req, 5), codeOf)
	case "looks":
		return p.look()
	}
	panic("no such step")
}

// joined has a member learn from the answer to its join.
func (p *classicPlay) joined(m *classicMember, r *kmsg.JoinGroupResponse) string {
	if !p.t.deaf {
		m.id = r.MemberID
		if r.ErrorCode == kerr.UnknownMemberID.Code {
			m.id = ""
		}
	}
	if r.ErrorCode != 0 {
		return named(r.ErrorCode)
	}
	var all []string
	for _, x := range r.Members {
		all = append(all, x.MemberID)
	}
	if !p.t.deaf {
		m.generation, m.all = r.Generation, all
	}
	if leads := r.LeaderID == r.MemberID; leads && (len(all) == 1 || r.MemberID == p.leader) {
		p.leader = r.MemberID
		return fmt.Sprintf("generation %d, leads %d", p.t.epoch(r.Generation), len(all))
	} else if !leads && (r.LeaderID == "" || r.LeaderID == p.leader) { // a consumer group has no leader
		return fmt.Sprintf("generation %d, follows", p.t.epoch(r.Generation))
	}
	p.t.over = true // each of several members may be the new leader
	return fmt.Sprintf("generation %d, a new leader", p.t.epoch(r.Generation))
}

// assign gives each partition to one of the members.
func (p *classicPlay) assign(members []string) []kmsg.SyncGroupRequestGroupAssignment {
	members = slices.Sorted(slices.Values(members))
	var out []kmsg.SyncGroupRequestGroupAssignment
	for i, id := range members {
		t := kmsg.ConsumerMemberAssignmentTopic{Topic: p.topic}
		for n := i; n < groupPartitions; n += len(members) {
			t.Partitions = append(t.Partitions, int32(n))
		}
		a := kmsg.ConsumerMemberAssignment{Version: 1, Topics: []kmsg.ConsumerMemberAssignmentTopic{t}}
		out = append(out, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: a.AppendTo(nil)})
	}
	return out
}

func synced(r kmsg.Response) string {
	resp := r.(*kmsg.SyncGroupResponse)
	if resp.ErrorCode != 0 {
		return named(resp.ErrorCode)
	}
	if len(resp.MemberAssignment) == 0 {
		return "no assignment"
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(resp.MemberAssignment); err != nil {
		return "an unreadable assignment"
	}
	n := 0
	for _, t := range a.Topics {
		n += len(t.Partitions)
	}
	return partitions(n)
}

func partitions(n int) string { return fmt.Sprint(n, " partitions") }

// look describes the group.
func (p *classicPlay) look() string {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{p.group}
	g := p.t.must(p.t.coordinator(p.group), at(req, 5)).(*kmsg.DescribeGroupsResponse).Groups[0]
	return fmt.Sprintf("%s, %d members", g.State, len(g.Members))
}
