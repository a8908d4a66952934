package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// faultyMove is a change of replicas on five nodes. Node 1 leads the partition, and node 5 the
// metadata.
type faultyMove struct {
	name     string
	from, to []int32 // without to, node 3 is drained
	then     []int32 // the second target; a cancellation if it equals from
	late     bool    // the Raft group has reached the first target, and has not reported that
	victims  []int32 // one of these nodes has the fault
}

var faultyMoves = []faultyMove{
	{name: "grow", from: []int32{1, 2, 3}, to: []int32{1, 2, 3, 4}, victims: []int32{1, 2, 4}},
	{name: "grow from one", from: []int32{1}, to: []int32{1, 2}, victims: []int32{2}},
	{name: "shrink", from: []int32{1, 2, 3}, to: []int32{1, 2}, victims: []int32{2, 3}},
	{name: "shrink to one", from: []int32{1, 2, 3}, to: []int32{2}, victims: []int32{2, 3}},
	{name: "move", from: []int32{1, 2, 3}, to: []int32{2, 3, 4}, victims: []int32{1, 2, 4}},
	{name: "move and shrink", from: []int32{1, 2, 3}, to: []int32{2, 4}, victims: []int32{1, 2, 4}},
	{name: "drain", from: []int32{1, 2, 3}, victims: []int32{1, 3, 4}},
	{name: "cancel", from: []int32{1, 2, 3}, to: []int32{1, 2, 4}, then: []int32{1, 2, 3}, victims: []int32{2, 3, 4}},
	{name: "other target", from: []int32{1, 2, 3}, to: []int32{1, 2, 4}, then: []int32{2, 5}, victims: []int32{2, 3, 4}},
	{name: "late cancel", from: []int32{1, 2, 3}, to: []int32{1, 2, 4}, then: []int32{1, 2, 3}, late: true, victims: []int32{2, 3, 4}},
	{name: "late cancel of growth", from: []int32{1, 2}, to: []int32{1, 2, 3}, then: []int32{1, 2}, late: true, victims: []int32{2, 3}},
	{name: "late cancel of a move", from: []int32{1, 2}, to: []int32{1, 3}, then: []int32{1, 2}, late: true, victims: []int32{2}},
	{name: "late other target", from: []int32{1, 2}, to: []int32{1, 3, 4}, then: []int32{2, 3}, late: true, victims: []int32{2, 3, 4}},
	{name: "late larger target", from: []int32{1, 2}, to: []int32{1, 3}, then: []int32{1, 2, 3}, late: true, victims: []int32{2}},
	{name: "late cancel of a shrink", from: []int32{1, 2}, to: []int32{1}, then: []int32{1, 2}, late: true, victims: []int32{2}},
}

// One replica has a fault while the replicas change, and the Raft group has a majority without it.
// Each change ends with all records. A node that is dead for good is drained, as the manual says.
func TestEveryChangeOfReplicasSurvivesOneFault(t *testing.T) {
	long.TestOrRace(t)
	for _, c := range faultyMoves {
		for _, victim := range c.victims {
			for _, fault := range []string{"fenced", "damaged", "dead"} {
				t.Run(fmt.Sprintf("%s/node %d/%s", c.name, victim, fault), func(t *testing.T) { c.run(t, victim, fault) })
			}
		}
	}
}

func (c faultyMove) run(t *testing.T, victim int32, fault string) {
	s := newScript(5, 1, func(s *settings) { s.scrub = time.Second })
	t.Cleanup(s.Close)
	m := mover{trial{s, t}}
	m.must(m.Topic("t", 1, int16(len(c.from)), "", c.from...))
	if c.late {
		m.expectNoDegradedNode() // The controller must stay behind the broken link.
	}
	m.lead(5, metadata.MetadataTopic)
	m.lead(1, "t")
	for range 8 {
		m.put(1, strings.Repeat("x", 2000))
	}
	cut := c.begin(m)
	m.strike(victim, fault)
	m.must(m.Run(2 * time.Second))
	if cut != 0 {
		m.Cut(1, cut, false)
	}
	if fault == "dead" {
		m.trial.drain(victim)
	}
	m.must(m.Throttle("t", "", -1))

	var nodes []int32
	ended := m.w.Run(time.Minute, func() bool {
		p := m.image(5)
		nodes = checks.NodesOf(p)
		return p.Change == nil && !slices.ContainsFunc(m.w.Nodes, func(n *engine.Node) bool {
			have := m.replica(n, "t")
			if !slices.Contains(nodes, n.ID) {
				return have != nil
			}
			return have == nil || m.raft(n.ID, "t") == nil || m.raft(n.ID, "t").Fenced() ||
				len(have.Damage()) > 0 || have.HighWatermark() < 8 || c.to == nil && n.ID == 3
		})
	})
	m.must(m.failure())
	if !ended {
		t.Fatalf("the change does not end: %+v %q", m.image(5).Change, m.Status("t"))
	}
	want := c.to
	if c.then != nil {
		want = c.then
	}
	if want != nil && (len(nodes) != len(want) || fault != "dead" && !slices.Equal(nodes, want)) {
		t.Errorf("the partition is on the nodes %v, want %v", nodes, want)
	}
	for _, n := range nodes {
		m.await("all records", func() bool {
			got, err := m.Read(n, "t", "")
			return err == nil && strings.Count(got, "(2000 bytes)") == 8
		})
	}
}

// begin starts the change and holds it up. It returns the node that it has cut off from node 1 for
// that, or 0.
func (c faultyMove) begin(m mover) (cut int32) {
	m.must(m.Throttle("t", "", 2000))
	shrinks := len(c.to) > 0 && !slices.ContainsFunc(c.to, func(n int32) bool { return !slices.Contains(c.from, n) })
	if shrinks && !c.late {
		cut = 2 // a shrink has nothing to copy, but waits for a replica that stays
		m.Cut(1, cut, true)
		m.must(m.Run(2 * time.Second))
	}
	if c.to == nil {
		m.trial.drain(3)
	} else {
		m.move(5, c.to...)
	}
	m.await("the change", func() bool { return m.image(5).Change != nil })
	if shrinks && c.late {
		m.await("the shrink", m.voters(len(c.to))) // its report follows a step later
	} else {
		m.must(m.Run(time.Second))
	}
	if c.late {
		cut = 5
		m.Cut(1, cut, true)
		m.await("the first target", m.voters(len(c.to)))
	}
	if c.then != nil {
		first := m.image(5).Change.Number
		if slices.Equal(c.then, c.from) {
			m.move(5)
		} else {
			m.move(5, c.then...)
		}
		m.await("the second target", func() bool { now := m.image(5).Change; return now == nil || now.Number != first })
	}
	return cut
}

// voters returns a condition: the configuration of node 1 has n voters and no other members, and
// is not joint.
func (m mover) voters(n int) func() bool {
	is := false
	return func() bool {
		m.raft(1, "t").Configuration(func(c multiraft.Configuration, _ error) {
			is = len(c.Voters) == n && len(c.Progress) == n && len(c.Outgoing) == 0
		})
		m.w.Recheck(m.w.Nodes[0].Process)
		return is
	}
}

// strike fences a node's replica, damages its first batch, or kills the node.
func (m mover) strike(node int32, fault string) {
	n, p := m.w.Nodes[node-1], m.w.LatestImage().Topics.At("t").Partitions[0]
	switch fault {
	case "dead":
		m.Kill(node)
	case "fenced":
		for _, r := range p.All() {
			if r.Node == node {
				m.damage(n, p.LogOf(r))
			}
		}
	case "damaged":
		for _, f := range n.LogFiles() {
			if strings.Contains(f, "/t/") && strings.HasSuffix(f, "00000000.log") && n.FS.FlipBit(f, 500, 0) == nil {
				n.FlippedBits++
			}
		}
		if n.FlippedBits == 0 {
			m.t.Fatalf("node %d has no batch to damage", node)
		}
	}
}

// A follower fails shortly before its Raft group falls asleep. The leader must notice that all the
// same. Otherwise it would later begin a change that needs this follower, and the partition would
// stop.
func TestAShrinkWaitsForAReplicaThatFailedBeforeTheGroupSlept(t *testing.T) {
	long.Test(t)
	for _, fault := range []string{"dead", "fenced"} {
		for _, after := range []time.Duration{70 * ms, 120 * ms, 170 * ms} {
			t.Run(fmt.Sprint(fault, " after ", after), func(t *testing.T) {
				m := newMover(t, 5, 1, 2, 3)
				m.lead(5, metadata.MetadataTopic)
				m.lead(1, "t")
				m.Cut(2, 5, true) // so that a fenced replica is not replaced
				m.must(m.Run(2 * time.Second))
				m.put(1, "second")
				m.must(m.Run(after))
				m.strike(2, fault)
				m.must(m.Run(5 * time.Second))
				m.move(5, 1, 2)
				m.must(m.Run(3 * time.Second))
				m.put(1, "third")
			})
		}
	}
}

// A shrink waits for a replica that was fenced long ago. The other follower pauses, so the leader
// counts both as active to stay in office. The shrink must not begin then: it would need the fenced
// replica, and the partition would stop.
func TestAShrinkWaitsForAFencedReplicaWhileAnotherIsSlow(t *testing.T) {
	m := newMover(t, 5, 1, 2, 3)
	m.lead(5, metadata.MetadataTopic)
	m.lead(1, "t")
	m.Cut(2, 5, true) // so that the fenced replica is not replaced yet
	m.must(m.Run(2 * time.Second))
	m.strike(2, "fenced")
	m.must(m.Run(2 * time.Second))
	m.move(5, 1, 2)
	m.must(m.Run(2 * time.Second))
	m.put(1, "second")

	m.Pause(3, true)
	m.must(m.Run(600 * ms))
	m.Pause(3, false)
	m.must(m.Run(2 * time.Second))
	m.Cut(2, 5, false)
	m.must(m.Moved("t", 1, 2))
	m.lead(1, "t")
	m.put(1, "third")
}

// A shrink waits for a dead node. The node returns with a full disk, so its replica answers and
// can't catch up. The shrink must go on waiting: writes would need this replica.
func TestAShrinkWaitsForAReplicaThatLags(t *testing.T) {
	m := newMover(t, 5, 1, 2, 3)
	m.lead(5, metadata.MetadataTopic)
	m.lead(1, "t")
	m.Kill(2)
	for range 100 {
		m.put(1, strings.Repeat("x", 8000))
	}
	m.must(m.Run(2 * time.Second))
	m.move(5, 1, 2)
	m.must(m.Run(time.Second))

	full := m.w.Nodes[1]
	m.Cut(1, 2, true)
	m.must(m.Start(2))
	m.must(m.Run(time.Second))
	full.Full = true
	full.FS.SetCapacity(full.FS.Used() + 100<<10)
	m.Cut(1, 2, false)
	m.must(m.Run(5 * time.Second))
	m.put(1, "second")

	full.FS.SetCapacity(1 << 40)
	m.must(m.Moved("t", 1, 2))
}

// A move is cancelled in the joint configuration. The only incoming voter that is among the
// previous replicas has a full disk and can't catch up. The leader must not keep offering it the
// leadership: each attempt stops the writes, and the change does not go on.
func TestACancelledMoveEndsBesideAReplicaThatLags(t *testing.T) {
	m := newMover(t, 5, 1, 2, 3)
	m.lead(5, metadata.MetadataTopic)
	m.lead(1, "t")
	m.lagOnAFullDisk(2)
	m.move(5, 2, 4, 5)
	joint := false
	m.await("the joint configuration", func() bool {
		m.raft(1, "t").Configuration(func(c multiraft.Configuration, _ error) { joint = len(c.Outgoing) > 0 })
		m.w.Recheck(m.w.Nodes[0].Process)
		return joint
	})
	m.move(5)
	if !m.w.Run(2*time.Second, func() bool { return m.raft(4, "t").Status().Ready || m.raft(5, "t").Status().Ready }) {
		t.Fatalf("no replica that keeps up has taken the lead: %q", m.Status("t"))
	}
	m.must(m.Moved("t", 1, 2, 3))
}

// lagOnAFullDisk makes a node's replica answer the leader on node 1 without catching up.
func (m mover) lagOnAFullDisk(node int32) {
	m.Kill(node)
	for range 100 {
		m.put(1, strings.Repeat("x", 8000))
	}
	m.must(m.Run(2 * time.Second))
	full := m.w.Nodes[node-1]
	m.Cut(1, node, true)
	m.must(m.Start(node))
	m.must(m.Run(time.Second))
	full.Full = true
	full.FS.SetCapacity(full.FS.Used() + 100<<10)
	m.Cut(1, node, false)
	m.must(m.Run(3 * time.Second))
}

// A replica that stays has the whole log but applies nothing, because its writes of records hang.
// Raft does not let it campaign. The leader that is to go must turn to another one.
func TestAMoveEndsBesideAReplicaThatAppliesNothing(t *testing.T) {
	m := newMover(t, 5, 1, 2, 3)
	m.lead(5, metadata.MetadataTopic)
	m.lead(1, "t")
	m.must(m.Run(time.Second))
	m.w.Nodes[1].Process.StallAppliers(time.Hour)
	m.move(5, 2, 3, 4)
	m.await("the change", func() bool { return m.image(5).Change != nil })
	if !m.w.Run(20*time.Second, func() bool { return m.image(5).Change == nil }) {
		t.Fatalf("the move does not end: %q", m.Status("t"))
	}
	m.put(3, "second")
}

// Eight partitions are to move to a node whose log hangs. Its new replicas answer the leader, and
// get nowhere. They must not keep other partitions from being repaired or moved.
func TestMovesToAHangingDiskDoNotHoldUpOthers(t *testing.T) {
	m := mover{newTrial(t, 5)}
	m.lead(2, metadata.MetadataTopic)
	for i := range 8 {
		topic := fmt.Sprint("moved", i)
		m.must(m.Topic(topic, 1, 1, "", 1))
		_, err := m.Put(1, topic, strings.Repeat("x", 8000))
		m.must(err)
	}
	m.must(m.Topic("t", 1, 1, "", 1))
	m.Cut(1, 5, true) // so that the new replicas are open before they get entries
	m.must(m.Run(time.Second))
	begin := func(topic string, node int32) {
		if got, err := m.BeginMove(topic, node); err != nil || got != "accepted" {
			t.Fatal(got, err)
		}
	}
	for i := range 8 {
		begin(fmt.Sprint("moved", i), 5)
	}
	m.must(m.Run(time.Second))
	m.Cut(1, 5, false)
	m.must(m.Run(50 * ms))
	m.w.Nodes[4].Process.StallLog(time.Hour)
	m.must(m.Run(2 * time.Second))
	begin("t", 4)
	if !m.w.Run(40*time.Second, func() bool { return slices.Equal(checks.NodesOf(m.image(2)), []int32{4}) && m.image(2).Change == nil }) {
		t.Fatalf("the move does not end: %q", m.Status("t"))
	}
}

// besideNode5 creates n partitions on the nodes 1 and 5, and then t on node 1. Node 1 leads
// them. Once the log of node 5 hangs, its replicas answer heartbeats, and nothing is committed.
func besideNode5(t *testing.T, n int) (m mover, topics []string) {
	m = mover{newTrial(t, 5)}
	m.lead(2, metadata.MetadataTopic)
	for i := range n {
		topics = append(topics, fmt.Sprint("stopped", i))
		m.must(m.Topic(topics[i], 1, 2, "", 1, 5))
		m.lead(1, topics[i])
	}
	m.must(m.Topic("t", 1, 1, "", 1))
	return m, topics
}

// moveAll asks node 2 to move the topics' partitions, or without nodes to cancel their moves.
func (m mover) moveAll(topics []string, nodes ...int32) {
	for _, topic := range topics {
		m.asClient(func(c *clients.Client) {
			k := c.Dial(2)
			defer k.Close()
			if _, err := k.Ask(moveRequest(topic, 0, nodes), nil); err != nil {
				m.t.Error(err)
			}
		})
	}
}

// spreads fails the test unless a move of t to another node ends within a time.
func (m mover) spreads(within time.Duration) {
	m.t.Helper()
	if !m.w.Run(within, func() bool { p := m.image(2); return p.Change == nil && !slices.Equal(checks.NodesOf(p), []int32{1}) }) {
		m.t.Fatalf("the move does not end: %+v %q", m.image(2).Change, m.Status("t"))
	}
}

// Eight partitions can't commit the entry that adds their new replica. They must not keep the
// places for catching up.
func TestMovesThatCommitNothingDoNotHoldUpOthers(t *testing.T) {
	m, topics := besideNode5(t, 8)
	m.w.Nodes[4].Process.StallLog(time.Hour)
	m.moveAll(topics, 1, 3)
	m.must(m.Run(time.Second))
	m.moveAll([]string{"t"}, 4)
	m.spreads(20 * time.Second)
}

// The moves of partitions that commit nothing are cancelled. Their leader waits in vain to be
// confirmed. It must not do so for one after the other, before it reports the end of another move.
func TestCancelledMovesThatCommitNothingDoNotHoldUpOthers(t *testing.T) {
	m, topics := besideNode5(t, 8)
	m.w.Nodes[4].Process.StallLog(time.Hour)
	for _, topic := range topics { // most moves have not begun when they are cancelled
		m.moveAll([]string{topic}, 1, 3)
		m.moveAll([]string{topic})
	}
	m.must(m.Run(time.Second))
	m.moveAll([]string{"t"}, 1, 4)
	m.spreads(30 * time.Second)
}

// As many partitions as may move at a time need a node whose log hangs. A drain goes on with the
// others.
func TestAHangingDiskDoesNotStopADrain(t *testing.T) {
	m, _ := besideNode5(t, 16)
	m.trial.drain(1)
	m.w.Nodes[4].Process.StallLog(time.Hour)
	m.spreads(70 * time.Second)
}

// As many moves as may run at a time are cancelled after their Raft groups have dropped the replica
// on a dead node. They wait for that node. This must stop neither the drain of another node, nor
// that of the dead one.
func TestMovesTurnedBackToADeadNodeDoNotStopADrain(t *testing.T) {
	m := mover{newTrial(t, 5)}
	m.lead(2, metadata.MetadataTopic)
	var topics []string
	for i := range 16 {
		topics = append(topics, fmt.Sprint("cancelled", i))
		m.must(m.Topic(topics[i], 1, 3, "", 1, 3, 5))
		m.lead(1, topics[i])
	}
	m.must(m.Topic("t", 1, 1, "", 2))
	m.Kill(3)
	m.Cut(1, 4, true) // so that the moves wait until their ends can't be reported
	m.moveAll(topics, 1, 4, 5)
	m.must(m.Run(time.Second))
	m.Cut(1, 2, true)
	m.Cut(1, 4, false)
	m.must(m.Run(3 * time.Second))
	m.moveAll(topics)
	m.Cut(1, 2, false)
	m.must(m.Run(time.Second))

	empties := func(node int32, topics ...string) {
		m.trial.drain(node)
		holds := func(topic string) bool {
			return slices.Contains(m.w.Nodes[1].Image().Topics.At(topic).Partitions[0].Nodes(), node)
		}
		if !m.w.Run(time.Minute, func() bool { return !slices.ContainsFunc(topics, holds) }) {
			t.Errorf("node %d is not emptied", node)
		}
	}
	empties(2, "t")
	empties(3, topics...)
}

// As many moves as may run at a time stand still, for reasons that the controller can't see. A
// drain goes on with another partition.
func TestMovesThatStandStillDoNotStopADrain(t *testing.T) {
	long.Test(t)
	for name, stop := range map[string]func(m mover, topics []string){
		"broken link": func(m mover, topics []string) { m.moveAll(topics, 1, 4, 5) },
		"removed replica": func(m mover, topics []string) {
			m.Kill(3)
			m.moveAll(topics, 1, 4, 5)
			m.must(m.Run(time.Second))
			m.Cut(1, 2, true) // so that the ends can't be reported
			m.Cut(1, 4, false)
			m.must(m.Run(3 * time.Second))
			m.moveAll(topics, 1, 3, 4)
			m.Cut(1, 2, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := mover{newTrial(t, 6)}
			m.lead(2, metadata.MetadataTopic)
			var topics []string
			for i := range 16 {
				topics = append(topics, fmt.Sprint("still", i))
				m.must(m.Topic(topics[i], 1, 3, "", 1, 3, 5))
				m.lead(1, topics[i])
			}
			m.must(m.Topic("t", 1, 1, "", 6))
			m.Cut(1, 4, true)
			stop(m, topics)
			m.must(m.Run(time.Second))
			m.trial.drain(6)
			emptied := func() bool { return !slices.Contains(checks.NodesOf(m.image(2)), 6) }
			if !m.w.Run(2*time.Minute, emptied) {
				t.Error("node 6 is not emptied")
			}
		})
	}
}

// Eight partitions are to move to a disk that has space for none of them. Each copy fails and is
// removed, so the disk never counts as full. They must not keep the places for catching up.
func TestCopiesThatDoNotFitDoNotHoldUpOthers(t *testing.T) {
	long.Test(t)
	m := mover{newTrial(t, 5)}
	m.lead(2, metadata.MetadataTopic)
	var topics []string
	for i := range 8 {
		topic := fmt.Sprint("big", i)
		topics = append(topics, topic)
		m.must(m.Topic(topic, 1, 1, "", 1))
		for range 100 {
			_, err := m.Put(1, topic, strings.Repeat("x", 8000))
			m.must(err)
		}
		m.asClient(func(c *clients.Client) {
			k := c.Dial(1)
			defer k.Close()
			req := kmsg.NewPtrDeleteRecordsRequest()
			req.Version, req.TimeoutMillis = 1, 5000
			start := []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}} // forces a full copy
			req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: start}}
			if _, err := k.Ask(req, nil); err != nil {
				t.Error(err)
			}
		})
	}
	m.must(m.Topic("t", 1, 1, "", 1))
	for range 100 { // so that the write-ahead log lets go of the other partitions' entries
		m.put(1, strings.Repeat("x", 8000))
	}
	m.must(m.Run(3 * time.Second))
	m.Cut(1, 5, true) // so that the new replicas are open before the disk shrinks
	m.must(m.Run(time.Second))
	m.moveAll(topics, 5)
	m.must(m.Run(time.Second))
	full := m.w.Nodes[4]
	full.Full = true
	full.FS.SetCapacity(full.FS.Used() + 600<<10)
	m.Cut(1, 5, false)
	m.must(m.Run(3 * time.Second))
	m.moveAll([]string{"t"}, 4)
	m.spreads(20 * time.Second)
}
