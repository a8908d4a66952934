package consumer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// client is the client side of a member. It has the partitions that were assigned to it and that it
// has not given up yet.
type client struct {
	id       string
	instance *string
	topics   []string
	regex    *string
	epoch    int32
	owns     Assignment
	target   Assignment // the last assignment that it got
	alive    bool
	lost     bool   // an answer was lost, so that the next heartbeat has all fields
	classic  string // "eager" or "cooperative" for a member by the classic protocol, else ""
	rejoin   bool   // a classic member must join again
	zombie   bool   // the group has removed the member, and the client does not know yet
}

// TestNoPartitionHasTwoOwnersAndGroupsConverge runs clients that join, leave, crash, change their
// subscriptions and lose answers. Meanwhile topics grow and are deleted, writes fail, and
// coordinators are replaced. Two running clients must never have the same partition. After the last
// fault every client must get its target, and every partition must have an owner.
func TestNoPartitionHasTwoOwnersAndGroupsConverge(t *testing.T) {
	long.OneThread(t)
	for seed := range testenv.Seeds(0, long.Or[uint64](15, 60)).All() {
		m := &model{world: newWorld(t, topic(1, 4), topic(2, 3)), rnd: rand.New(rand.NewPCG(seed, 7))}
		m.run()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

type model struct {
	*world
	rnd     *rand.Rand
	clients []*client
	seq     int
	deleted [4]int // by topic: how often it was deleted
}

func (m *model) run() {
	for i := range 6 {
		c := &client{}
		if i >= 4 {
			c.classic = []string{"eager", "cooperative"}[i-4]
		}
		if i == 0 {
			instance := "static"
			c.instance = &instance
		}
		m.clients = append(m.clients, c)
	}
	for range 400 {
		m.disturb()
		m.step(m.clients[m.rnd.IntN(len(m.clients))], m.rnd.IntN(8) == 0, m.rnd.IntN(12) == 0)
		m.check()
		if m.t.Failed() {
			return
		}
	}
	for range 40 {
		for _, id := range slices.Clone(m.g.Members()) {
			if !slices.ContainsFunc(m.clients, func(c *client) bool { return c.alive && c.id == id }) {
				m.remove(id) // its session ends
			}
		}
		for _, c := range m.clients {
			m.step(c, false, false)
			m.check()
		}
	}
	m.settled()
}

// remove removes a member, and its client does not know.
func (m *model) remove(id string) {
	m.world.remove(id)
	for _, c := range m.clients {
		c.zombie = c.zombie || c.id == id
	}
}

// disturb causes at most one random fault or change.
func (m *model) disturb() {
	c := m.clients[m.rnd.IntN(len(m.clients))]
	switch m.rnd.IntN(14) {
	case 0:
		before := m.state()
		m.reload()
		if after := m.state(); !reflect.DeepEqual(before, after) {
			m.t.Errorf("reloaded\n%v\nwas\n%v", after, before)
		}
	case 1: // The client crashes. Its session ends now or later, perhaps after the client has joined again with another id.
		c.alive, c.rejoin, c.owns, c.target = false, false, nil, nil
		if m.rnd.IntN(2) == 0 && m.g.Member(c.id) != nil {
			m.remove(c.id)
		}
	case 2:
		if c.alive {
			hb := &Heartbeat{Version: 1, Group: "g", Member: c.id, Epoch: leaveEpoch, Instance: c.instance}
			if c.instance != nil && m.rnd.IntN(2) == 0 {
				hb.Epoch = staticLeaveEpoch
			}
			_, _ = m.heartbeat(hb)
			c.alive, c.owns, c.target = false, nil, nil
		}
	case 3:
		topics := []Topic{topic(1, int32(1+m.rnd.IntN(6)))}
		for n := 2; n <= 3; n++ {
			if m.rnd.IntN(3) == 0 {
				m.deleted[n]++ // When the topic is created again, it gets another id.
				continue
			}
			topics = append(topics, Topic{fmt.Sprint("t", n), topicID(n + 10*m.deleted[n]), int32(1 + m.rnd.IntN(5))})
		}
		m.topics(topics...)
	case 4:
		m.subscribe(c)
	case 5: // A member has not given up its partitions in time.
		for _, id := range m.g.Members() {
			if m.g.Current(id).State == Unrevoked && m.rnd.IntN(2) == 0 {
				m.remove(id)
				break
			}
		}
	}
}

func (m *model) subscribe(c *client) {
	c.topics, c.regex = []string{}, nil
	for i := range 3 {
		if m.rnd.IntN(2) == 0 {
			c.topics = append(c.topics, fmt.Sprint("t", i+1))
		}
	}
	expression := ""
	if m.rnd.IntN(3) == 0 {
		expression = []string{"t[12]", "t.*", "x"}[m.rnd.IntN(3)]
	}
	c.regex = &expression
}

// state returns the part of the group's state that the log must have.
func (m *model) state() string {
	out := fmt.Sprint(m.g.epoch, m.g.hash, m.g.targetEpoch, m.g.subscriptionBytes, m.g.statics, sortedKeys(m.g.resolved), m.g.ids)
	for i, id := range m.g.ids {
		cur, r := m.g.Current(id), m.g.rows[i]
		if target, has := m.g.target[id]; r.member != m.g.members[id] || r.hasTarget != has ||
			!r.target.Equal(target) || !r.assigned.Equal(cur.Assigned) {
			m.t.Fatalf("the row of %s differs from the maps: %+v", id, r)
		}
		out += fmt.Sprintf("\n%s %s %v %v %+v", id, m.g.members[id].Regex, m.g.members[id].Topics, m.g.target[id], *cur)
	}
	owners := make([]string, 0, len(m.g.owners))
	for p, id := range m.g.owners {
		owners = append(owners, fmt.Sprint(p, id))
	}
	slices.Sort(owners)
	return out + fmt.Sprint(owners)
}

// step sends one heartbeat of a client. Its change may fail to be written, or its answer may be
// lost.
func (m *model) step(c *client, lostAnswer, notWritten bool) {
	if c.classic != "" {
		m.stepClassic(c, lostAnswer, notWritten)
		return
	}
	joins := !c.alive
	if joins {
		if c.id == "" || m.rnd.IntN(2) == 0 {
			m.seq++
			c.id = fmt.Sprintf("m%03d", m.seq)
		}
		c.epoch, c.owns, c.target = 0, nil, nil
		if c.topics == nil {
			m.subscribe(c)
		}
	}
	// The client gives up partitions at some time after it was told to.
	if m.rnd.IntN(2) == 0 {
		c.owns = c.owns.intersect(c.target)
	}
	hb := heartbeatOf(c.id, c.epoch, c.owns)
	hb.Instance, hb.Topics, hb.Regex = c.instance, c.topics, c.regex
	if joins || c.lost {
		hb.RebalanceTimeout = 1000
	}
	if err := hb.Check(m.env); err != nil {
		m.t.Fatal(err)
	}
	before := ""
	if notWritten {
		before = m.state()
	}
	ch := &Change{}
	a, err := m.g.Heartbeat(ch, m.env, hb)
	if err != nil && len(ch.Records) > 0 {
		m.t.Errorf("refused with %v and %d records", err, len(ch.Records))
	}
	if notWritten {
		ch.Undo()
		if after := m.state(); after != before {
			m.t.Errorf("undone\n%v\nwas\n%v", after, before)
		}
	} else {
		m.write(ch)
	}
	switch {
	case errors.Is(err, ErrUnreleasedInstance):
		if old := m.g.statics[*c.instance]; m.rnd.IntN(2) == 0 {
			m.remove(old) // the session of the old incarnation ends
		}
		c.alive = false
	case joins && err != nil:
		m.t.Errorf("%s can't join: %v", c.id, err)
	case err != nil:
		c.alive, c.owns, c.target = false, nil, nil // The client gives up all partitions and joins again.
	case notWritten, lostAnswer:
		c.lost = true
	default:
		c.alive, c.lost, c.zombie, c.epoch = true, false, false, a.Epoch
		if a.Changed {
			c.target = a.Assignment
			c.owns = NewAssignment(append(append(Assignment{}, c.owns...), a.Assignment...))
		}
	}
}

// stepClassic sends a heartbeat of a classic client, or a join and a sync.
func (m *model) stepClassic(c *client, lostAnswer, notWritten bool) {
	if c.alive && !c.rejoin {
		ch := &Change{}
		err := m.g.HeartbeatClassic(ch, m.env, c.id, nil, c.epoch)
		m.write(ch)
		switch {
		case errors.Is(err, ErrRebalanceInProgress):
			c.rejoin = true
		case err != nil:
			c.alive, c.owns = false, nil
		}
		return
	}
	if !c.alive {
		if c.id == "" || m.rnd.IntN(2) == 0 {
			m.seq++
			c.id = fmt.Sprintf("m%03d", m.seq)
		}
		c.owns = nil
	}
	if len(c.topics) == 0 {
		c.topics = []string{"t1", "t2"}
	}
	meta := kmsg.ConsumerMemberMetadata{Version: 1, Topics: c.topics}
	if c.classic == "eager" {
		c.owns = nil // An eager client gives up all partitions before it joins.
	}
	c.owns.EachTopic(func(id TopicID, partitions []int32) {
		if t := m.env.Topics.WithID(id); t != nil {
			meta.OwnedPartitions = append(meta.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: t.Name, Partitions: partitions})
		}
	})
	ch := &Change{}
	a, err := m.g.JoinClassic(ch, m.env, &ClassicJoin{Member: c.id, SessionTimeout: 1000, RebalanceTimeout: 1000,
		Protocols: []Protocol{{"range", meta.AppendTo(nil)}}})
	if notWritten {
		ch.Undo()
		return
	}
	m.write(ch)
	switch {
	case err != nil:
		c.alive, c.owns = false, nil
		return
	case lostAnswer:
		return
	}
	c.alive, c.epoch, c.rejoin, c.zombie = true, a.Epoch, false, false
	data, err := m.g.SyncClassic(m.env, c.id, nil, c.epoch, nil, nil)
	if err != nil {
		c.rejoin = true
		return
	}
	var assigned kmsg.ConsumerMemberAssignment
	if err := assigned.ReadFrom(data); err != nil {
		m.t.Fatal(err)
	}
	var now []Partition
	for _, t := range assigned.Topics {
		for _, p := range t.Partitions {
			now = append(now, Partition{m.env.Topics.Named(t.Topic).ID, p})
		}
	}
	had := c.owns
	c.owns = NewAssignment(now)
	c.target = c.owns
	c.rejoin = c.classic == "cooperative" && len(had.minus(c.owns)) > 0 // The client has given up partitions.
}

func (m *model) check() {
	owners := map[Partition]string{}
	for _, c := range m.clients {
		if cur := m.g.Current(c.id); !c.alive || c.zombie || cur == nil || cur.Epoch < c.epoch {
			continue
		}
		for _, p := range c.owns {
			if other := owners[p]; other != "" {
				m.t.Errorf("%s and %s own %v", other, c.id, p)
			}
			owners[p] = c.id
		}
	}
	for _, id := range m.g.ids {
		cur := m.g.Current(id)
		for _, p := range slices.Concat(cur.Assigned, cur.Revoking) {
			if m.g.owners[p] != id {
				m.t.Errorf("%s has %v, which belongs to %q", id, p, m.g.owners[p])
			}
		}
		if cur.Epoch > m.g.targetEpoch || m.g.targetEpoch > m.g.epoch {
			m.t.Errorf("epochs: member %d, target %d, group %d", cur.Epoch, m.g.targetEpoch, m.g.epoch)
		}
	}
}

func (m *model) settled() {
	if s := m.g.State(); s != "Stable" {
		m.t.Errorf("after the last fault the group is %s: %s", s, m.state())
	}
	p := m.g.problem(m.env.Topics)
	var out []Assignment
	for i, c := range m.clients {
		if !c.alive || !c.owns.Equal(m.g.target[c.id]) {
			m.t.Errorf("client %d (%s) owns %v, its target is %v", i, c.id, c.owns, m.g.target[c.id])
		}
	}
	for _, s := range p.members {
		out = append(out, s.had)
	}
	if t, ok := m.t.(*testing.T); ok {
		checkOwners(t, p, out)
	}
}
