package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Throttles check on the wire that replicas which catch up are sent no more than replication throttles allow (KIP-73).
// They do not rely on the nodes' own accounting. Only learners are throttled. A leader's traffic counts when the leader
// confirms later that the receiver was a learner.
type Throttles struct {
	w       *Model
	Used    bool // there has been a throttle in this run
	budgets []*budget
	flows   []*flow
	// led has, for each leader and term, the time when the leader first reported its Raft group's learners.
	led map[ledTerm]time.Time
}

// budget counts the bytes that one process sends as a leader, or receives as a follower, under a
// throttle.
type budget struct {
	p      *engine.Process
	side   string // leader or follower
	seen   map[string]throttled
	pieces []piece
}

// throttled is the throttle of a topic, as a node knows it.
type throttled struct {
	rate  int64  // bytes a second, -1 if there is no throttle
	was   int64  // the rate before
	among string // the replicas, as in leader.replication.throttled.replicas
	since time.Time
}

// piece is a message that counts against a budget.
type piece struct {
	at   time.Time
	size int
	rate int64
	most int64 // the higher of rate and the previous rate
	of   *flow
}

// flow is a leader's traffic to one replica, for one budget.
type flow struct {
	leader    *engine.Process
	group, to uint64
	budget    *budget
	waiting   []piece // until the leader says whether the replica is a learner
}

type ledTerm struct {
	p           *engine.Process
	group, term uint64
}

// Sides are the prefixes of the configurations for the sending leaders, and for the receiving
// followers.
var Sides = [2]string{"leader", "follower"}

// Settling is how long traffic is not counted after a change of a throttle or of a leader, because earlier requests are
// still under way.
const Settling = time.Second

// chunkHead is an upper bound on the size of a delta chunk (a message that copies log data to a lagging replica) that
// has no records.
const chunkHead = 64

// catchUpBytes returns how many bytes of a message may count against a throttle.
func catchUpBytes(env *transport.Envelope) (n int) {
	switch {
	case env.Kind == transport.KindDeltaChunk && len(env.Body) > chunkHead:
		return len(env.Body)
	case env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp:
		for i := range env.Raft.Entries {
			n += len(env.Raft.Entries[i].Data)
		}
	}
	return n
}

// Sent counts a message that a process sends.
func (t *Throttles) Sent(p *engine.Process, env *transport.Envelope) {
	if !t.Used {
		return
	}
	if env.Kind == transport.KindAllowance {
		t.w.Counts["throttle allowances sent"]++
	}
	if size := catchUpBytes(env); size > 0 {
		t.count(p, p, "leader", env, size)
	}
}

// Arrived counts a message that a process receives.
func (t *Throttles) Arrived(leader, p *engine.Process, env *transport.Envelope) {
	if size := catchUpBytes(env); t.Used && size > 0 && !leader.Dead {
		t.count(leader, p, "follower", env, size)
	}
}

// count adds a message to a budget of a process, if the process knows a throttle for it.
func (t *Throttles) count(leader, p *engine.Process, side string, env *transport.Envelope, size int) {
	if leader.Core == nil || p.Core == nil {
		return
	}
	r, ok := leader.Core.RaftGroups().Group(env.Group)
	if !ok || !r.Status().IsLeader {
		return
	}
	topic, now := p.Core.Metadata().Image().Topics.At(r.Topic()), t.w.Clock.Now()
	if topic == nil {
		return
	}
	b := t.budget(p, side)
	is := b.throttleOf(topic, now)
	if is.rate < 0 || is.among != "*" && !slices.Contains(strings.Split(is.among, ","), fmt.Sprintf("%d:%d", r.Partition(), p.Node.ID)) ||
		now.Sub(is.since) < Settling {
		return
	}
	f := t.flow(leader, env.Group, env.To, b)
	f.waiting = append(f.waiting, piece{now, size, is.rate, max(is.rate, is.was), f})
}

// throttleOf returns the throttle of a topic, as the process knows it now.
func (b *budget) throttleOf(topic *metadata.Topic, now time.Time) throttled {
	is := throttled{rate: -1, among: topic.Configs[b.side+".replication.throttled.replicas"], since: now}
	if v, ok := b.p.Core.Metadata().Image().BrokerConfigs[b.p.Node.ID][b.side+".replication.throttled.rate"]; ok {
		is.rate, _ = strconv.ParseInt(v, 10, 64)
	}
	was, ok := b.seen[topic.Name]
	if ok && was.rate == is.rate && was.among == is.among {
		return was
	}
	is.was = was.rate
	b.seen[topic.Name] = is
	return is
}

func (t *Throttles) budget(p *engine.Process, side string) *budget {
	for _, b := range t.budgets {
		if b.p == p && b.side == side {
			return b
		}
	}
	b := &budget{p: p, side: side, seen: map[string]throttled{}}
	t.budgets = append(t.budgets, b)
	return b
}

func (t *Throttles) flow(leader *engine.Process, group, to uint64, b *budget) *flow {
	for _, f := range t.flows {
		if f.leader == leader && f.group == group && f.to == to && f.budget == b {
			return f
		}
	}
	f := &flow{leader: leader, group: group, to: to, budget: b}
	t.flows = append(t.flows, f)
	return f
}

// Observe looks at the throttles that every node knows, and asks the leaders of partitions that are
// moved for their learners.
func (t *Throttles) Observe() {
	if !t.Used {
		return
	}
	for _, n := range t.w.Members {
		if !n.Up() || n.Process.Core == nil || n.Process.Paused {
			continue
		}
		p := n.Process
		img := p.Core.Metadata().Image()
		for _, topic := range img.Topics.All() {
			for _, side := range Sides {
				t.budget(p, side).throttleOf(topic, t.w.Clock.Now())
			}
		}
		for _, r := range p.Core.RaftGroups().Replicas() {
			topic := img.Topics.At(r.Topic())
			if topic == nil || int(r.Partition()) >= len(topic.Partitions) || topic.Partitions[r.Partition()].Change == nil || !r.Status().Ready {
				continue
			}
			id := r.GroupID()
			p.AskLearners(r, func(term uint64, learners []uint64) { t.learn(p, id, term, learners) })
		}
	}
}

// learn is called when a leader has reported its learners. It charges the messages that were sent to them so far to
// their budgets.
func (t *Throttles) learn(p *engine.Process, group, term uint64, learners []uint64) {
	now, lead := t.w.Clock.Now(), ledTerm{p, group, term}
	if _, ok := t.led[lead]; !ok {
		t.led[lead] = now
	}
	for _, f := range t.flows {
		if f.leader != p || f.group != group {
			continue
		}
		for _, x := range f.waiting {
			if slices.Contains(learners, f.to) && x.at.Sub(t.led[lead]) >= Settling {
				f.budget.pieces = append(f.budget.pieces, x)
				t.w.Counts["bytes for learners under a throttle"] += x.size
			}
		}
		f.waiting = nil
	}
}

// Check checks everything that was counted.
func (t *Throttles) Check() {
	for _, b := range t.budgets {
		b.check(t.w)
	}
}

// check runs a token bucket over the messages. A second's worth may come at once, and one message
// on credit. A follower gives each leader an allowance of up to a second's worth, or one chunk. The
// leader may use it later, also after the rate was lowered. Slow links also let messages arrive
// together.
func (b *budget) check(w *Model) {
	slices.SortStableFunc(b.pieces, func(x, y piece) int { return x.at.Compare(y.at) })
	speed := 1.0
	if w.Counts[engine.FaultPrefix+"clock drift"] > 0 {
		speed = 1.35
	}
	var flows []*flow
	level, largest := 0.0, 0
	for i, x := range b.pieces {
		if i == 0 || b.pieces[i-1].rate != x.rate {
			level, flows = 0, nil
		} else {
			level = max(0, level-x.at.Sub(b.pieces[i-1].at).Seconds()*float64(x.rate)*speed)
		}
		if !slices.Contains(flows, x.of) {
			flows = append(flows, x.of)
		}
		level, largest = level+float64(x.size), max(largest, x.size)
		most := float64(x.rate)*speed + float64(largest)
		if b.side == "follower" {
			most = 1.5*speed*float64(x.most) + float64(largest) + float64(len(flows))*(float64(x.most)+float64(largest))
		}
		if level > most {
			w.Fail("node %d: its %s.replication.throttled.rate is %d, and at %v learners had been sent "+
				"%.0f bytes more than that allows, where %.0f are tolerated", b.p.Node.ID, b.side,
				x.rate, x.at.Sub(engine.Epoch), level, most)
			return
		}
	}
}

// underThrottle returns whether any replicas of a topic are throttled.
func (w *Model) underThrottle(topic string) bool {
	img := w.LatestImage()
	if img == nil || img.Topics.At(topic) == nil {
		return false
	}
	c := img.Topics.At(topic).Configs
	return cmp.Or(c["leader.replication.throttled.replicas"], c["follower.replication.throttled.replicas"]) != ""
}
