package conformance

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerPlay has members of a group by the consumer protocol (KIP-848). Those that are called
// static share an instance id.
type consumerPlay struct {
	t       *troupe
	topic   string
	group   string
	members map[string]*consumerMember
}

// consumerMember is a client's view of its membership.
type consumerMember struct {
	consumer
	instance *string
	assigned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

func newConsumerPlay(t *troupe) play {
	t.topic(t.name("t"), groupPartitions)
	return consumerPlayIn(t)
}

func consumerPlayIn(t *troupe) *consumerPlay {
	p := &consumerPlay{t: t, topic: t.name("t"), group: t.name("g"), members: map[string]*consumerMember{}}
	t.heard(t.coordinator(p.group), p.topic)
	return p
}

// drawConsumers draws the steps of a consumer group's members.
func drawConsumers(r *rand.Rand) []string {
	clients := [][]string{{"a", "b"}, {"a", "b", "c"}, {"a", "static"}, {"a", "static", "static2"}}[r.IntN(4)]
	return append((&drawing{Rand: r}).members(clients, 16), "end describes")
}

// drawMixed draws the steps of members of both protocols in one group.
func drawMixed(r *rand.Rand) []string {
	clients := [][]string{{"old", "a"}, {"a", "old"}, {"a", "old", "old2"}, {"old", "a", "b"}}[r.IntN(4)]
	return append((&drawing{Rand: r}).members(clients, 18), "end describes", "old looks")
}

// consumer draws a member's next step by the consumer protocol.
func (d *drawing) consumer(c string) {
	if !d.joined[c] && d.IntN(8) > 0 {
		if d.joined[c] = true; strings.Contains(c, "static") {
			d.steps = append(d.steps, c+" joins")
			return
		}
		d.say(c, "joins")
		return
	}
	switch n := d.IntN(24); {
	case n < 3 && !strings.Contains(c, "static"): // a static member that joins again is a known difference, see allowed.go
		d.say(c, "joins")
	case n < 8:
		d.say(c, "beats")
	case n < 17:
		d.say(c, "adopts")
	case n < 19:
		d.say(c, "commits")
	case n < 21:
		d.say(c, "leaves")
		d.joined[c] = false
	case n < 22:
		d.say(c, "quits")
		d.joined[c] = false
	case n < 23:
		d.steps = append(d.steps, c+" repeats")
	default:
		d.steps = append(d.steps, c+" falls silent")
		d.joined[c] = false
	}
}

func (p *consumerPlay) do(client, verb string, args []string) string {
	m := p.members[client]
	if m == nil {
		m = &consumerMember{consumer: consumer{group: p.group, id: p.t.name(client)}}
		if strings.Contains(client, "static") {
			m.instance = ptr("i")
		}
		p.members[client] = m
	}
	coordinator := func() int32 { return p.t.coordinator(p.group) }
	beat := func(req *kmsg.ConsumerGroupHeartbeatRequest) string {
		req.InstanceID = m.instance
		return p.t.call(client, coordinator, at(req, 1), func(r kmsg.Response) string { return p.beaten(m, r.(*kmsg.ConsumerGroupHeartbeatResponse)) })
	}
	switch verb {
	case "joins":
		m.epoch, m.assigned = 0, nil
		req := enterOf(m.consumer, p.topic)
		req.RebalanceTimeoutMillis = p.t.timeoutMillis()
		return beat(req)
	case "beats":
		return beat(beatOf(m.consumer))
	case "adopts": // the assignment that it was told last
		req := beatOf(m.consumer)
		req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.assigned...)
		return beat(req)
	case "leaves":
		gone := m.consumer
		if gone.epoch = -1; m.instance != nil {
			gone.epoch = -2 // and comes back
		}
		return beat(beatOf(gone))
	case "quits":
		gone := m.consumer
		gone.epoch = -1
		return beat(beatOf(gone))
	case "commits":
		req := p.t.commitOf(member{group: p.group, id: m.id, generation: m.epoch, instance: m.instance}, p.topic, 0, 5)
		return p.t.call(client, coordinator, at(req, 9), codeOf)
	case "falls": // silent after one more heartbeat, until its session ends
		p.session(p.t.timeoutMillis())
		said := beat(beatOf(m.consumer))
		p.session(60_000)
		p.t.elapse()
		return said
	case "describes":
		return p.describe()
	}
	panic("no such step")
}

// session sets the session timeout of the group. The coordinator uses it from each member's next
// heartbeat on.
func (p *consumerPlay) session(ms int32) {
	value, name := fmt.Sprint(ms), "consumer.session.timeout.ms"
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: p.group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}, {Name: "consumer.heartbeat.interval.ms", Value: ptr("10")}}}}
	if code := firstError(p.t.must(p.t.controller(), at(req, 1))); code != 0 {
		panic("preparing: session timeout: " + named(code))
	}
	node := p.t.coordinator(p.group)
	until(func() bool {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: p.group, ConfigNames: []string{name}}}
		r := p.t.must(node, at(req, 4)).(*kmsg.DescribeConfigsResponse).Resources[0]
		return len(r.Configs) == 1 && r.Configs[0].Value != nil && *r.Configs[0].Value == value
	})
}

// beaten has a member learn from the answer to a heartbeat.
func (p *consumerPlay) beaten(m *consumerMember, r *kmsg.ConsumerGroupHeartbeatResponse) string {
	if r.ErrorCode != 0 {
		return named(r.ErrorCode)
	}
	said := fmt.Sprint("epoch ", p.t.epoch(r.MemberEpoch))
	if r.Assignment != nil {
		n := 0
		for _, t := range r.Assignment.Topics {
			n += len(t.Partitions)
		}
		said += ", " + partitions(n)
	}
	if p.t.deaf {
		return said
	}
	m.epoch = max(r.MemberEpoch, 0)
	if r.Assignment != nil {
		m.assigned = nil
		for _, t := range r.Assignment.Topics {
			m.assigned = append(m.assigned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	return said
}

func (p *consumerPlay) describe() string {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{p.group}
	g := p.t.must(p.t.coordinator(p.group), at(req, 1)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	if g.ErrorCode != 0 {
		return named(g.ErrorCode)
	}
	state := g.State
	if state == "Assigning" { // Kafka computes the next assignment at a member's next heartbeat, Chronik at once
		state = "Reconciling"
	}
	return fmt.Sprintf("%s, epoch %d, %d members", state, p.t.epoch(g.Epoch), len(g.Members))
}

// mixedPlay has members of both protocols in one group. Those of the classic protocol have names
// that begin with "old".
type mixedPlay struct {
	old      *classicPlay
	consumer *consumerPlay
}

func newMixedPlay(t *troupe) play {
	t.topic(t.name("t"), groupPartitions)
	t.epochs = []int32{0} // when the last consumer leaves, Chronik begins one epoch more
	return &mixedPlay{classicPlayIn(t), consumerPlayIn(t)}
}

func (p *mixedPlay) do(client, verb string, args []string) string {
	if isClassic(client) {
		return p.old.do(client, verb, args)
	}
	return p.consumer.do(client, verb, args)
}
