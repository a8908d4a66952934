package sim

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// outage describes a cluster, and how node 1 becomes unavailable.
type outage struct {
	nodes  int
	racks  bool // the nodes take turns in three racks
	factor int16
	topics string // see createTopics
	event  string // see fail
	busy   bool   // all user partitions get records, and the disk of node 2 is a little slow
	full   int32  // a node whose disk has filled before, or 0
}

// outageTrial is a cluster with production timeouts that undergoes an outage.
type outageTrial struct {
	trial
	outage
	lost []int32
}

// besideAFullDisk stops node 1 while the disk of node 4 is full.
var besideAFullDisk = outage{nodes: 5, factor: 5, topics: "rotated", event: "stop", full: 4}

// outageRebalance is the interval of the transfers to preferred leaders.
const outageRebalance = 30 * time.Second

func TestLeadershipsSpreadWhenANodeIsLost(t *testing.T) {
	outages := []outage{
		{nodes: 3, factor: 3, topics: "rotated", event: "stop"},
		{nodes: 3, factor: 3, topics: "rotated", event: "kill"},
		{nodes: 3, factor: 3, topics: "new", event: "kill"},
		{nodes: 3, factor: 3, topics: "rotated", event: "kill", busy: true},
		{nodes: 3, factor: 3, topics: "small", event: "degrade"},
		{nodes: 6, racks: true, factor: 3, topics: "new", event: "rack"},
		besideAFullDisk,
	}
	for _, o := range long.Or(outages, allOutages()) {
		t.Run(fmt.Sprintf("%+v", o), func(t *testing.T) { startOutageTrial(t, o).play() })
	}
}

func allOutages() (all []outage) {
	for _, o := range []outage{
		{nodes: 3, factor: 3, topics: "rotated"},
		{nodes: 3, factor: 3, topics: "rotated", busy: true},
		{nodes: 3, factor: 3, topics: "new"},
		{nodes: 3, factor: 3, topics: "small", racks: true},
		{nodes: 5, factor: 3, topics: "grown"},
		{nodes: 5, factor: 5, topics: "rotated", racks: true, busy: true},
		{nodes: 6, factor: 3, topics: "new", racks: true},
		{nodes: 6, factor: 5, topics: "small"},
		{nodes: 9, factor: 3, topics: "new"},
		{nodes: 9, factor: 3, topics: "small", racks: true},
		{nodes: 9, factor: 5, topics: "grown", racks: true},
	} {
		for _, o.event = range []string{"stop", "kill", "hang", "drain", "degrade", "rack"} {
			sameAsKill := o.event == "rack" && (!o.racks || o.nodes == 3)
			refused := o.event == "drain" && int(o.factor) == o.nodes
			if !sameAsKill && !refused {
				all = append(all, o)
			}
		}
	}
	return append(all, besideAFullDisk)
}

func startOutageTrial(t *testing.T, o outage) *outageTrial {
	script := newScript(o.nodes, 1, func(set *settings) {
		set.tick = 100 * ms
		set.beat = 2
		set.replication = o.factor
		set.offsetParts = 50
		set.txnStates = 50
		set.walFile = 1 << 20
		set.walCache = 4 << 20
		set.limits.FlushInterval = time.Minute
		for i := 0; o.racks && i < o.nodes; i++ {
			set.sharedRacks = append(set.sharedRacks, string(rune('a'+i%3)))
		}
	})
	t.Cleanup(script.Close)

	w := script.w
	configure := w.Config.Configure
	w.Config.Configure = func(c *config.Node) {
		configure(c)
		c.Kafka[config.LeaderCheck] = fmt.Sprint(outageRebalance.Seconds())
	}

	s := &outageTrial{trial: trial{script, t}, outage: o}
	s.await("all nodes serve", w.allRegistered)
	s.createTopics()
	s.awaitPreferredLeaders()
	return s
}

func (s *outageTrial) play() {
	s.must(s.Run(6 * time.Second)) // Idle partitions fall asleep.
	if s.full > 0 {
		s.fillDisk(s.full)
		s.must(s.Run(15 * time.Second))
		s.checkShares()
	}

	producing := s.busy
	if s.busy {
		s.w.Nodes[1].Process.Slowness = engine.Slowness{Sync: 10 * ms, Until: s.w.Clock.Now().Add(5 * time.Second)}
		s.produceWhile(&producing)
		s.must(s.Run(300 * ms))
	}

	began := s.w.Clock.Now()
	s.fail()
	s.poll("all partitions have new leaders", 20*time.Second, func() bool {
		return len(s.leaders()) == s.w.LatestImage().Groups.Len()
	})
	producing = false
	s.t.Logf("the failover took %v, and left a deviation of %.0f %%", s.w.Clock.Now().Sub(began), 100*s.deviation())
	if s.event == "stop" {
		s.Kill(1)
	}
	planned := s.topics == "new" || s.topics == "rotated" && s.event == "stop"
	if planned && s.nodes == 3 && !s.busy {
		s.checkShares() // No second leader change is needed.
	}

	s.must(s.Run(15 * time.Second))
	s.checkShares()
	// A drain goes on to move replicas, and a degraded node gets a probation once its disk is idle.
	if s.event != "drain" && s.event != "degrade" {
		s.checkNoElections()
	}

	if s.event == "kill" || s.event == "rack" {
		for _, id := range s.lost {
			s.must(s.Start(id))
		}
		s.lost = nil
		s.awaitPreferredLeaders()
		s.checkNoElections()
	}
}

func (s *outageTrial) fail() {
	s.lost = append(s.lost, 1)
	p := s.w.Nodes[0].Process
	switch s.event {
	case "stop":
		s.w.Spawn(p, func() { p.Core.TransferLeaderships(context.Background()) })
	case "kill":
		s.Kill(1)
	case "hang":
		s.Pause(1, true)
	case "drain":
		s.drain(1)
	case "degrade":
		p.Slowness = engine.Slowness{Sync: 300 * ms, Until: s.w.Clock.Now().Add(time.Hour)}
	case "rack":
		s.Kill(1)
		for id := int32(4); int(id) <= s.nodes; id += 3 {
			s.Kill(id)
			s.lost = append(s.lost, id)
		}
	}
}

// fillDisk leaves a node enough space to follow, but too little to lead.
func (s *outageTrial) fillDisk(id int32) {
	n := s.w.Nodes[id-1]
	n.Full = true
	s.w.NewClient(func(c *clients.Client) {
		for range 1200 { // The node frees space now and then. This outlasts the trial.
			n.FS.SetCapacity(n.FS.Used() + engine.ReserveBytes/2)
			c.Sleep(100 * ms)
		}
	})

	s.lost = append(s.lost, id)
	s.poll("the other nodes lead all partitions", time.Minute, func() bool {
		return len(s.leaders()) == s.w.LatestImage().Groups.Len()
	})
}

// createTopics creates the internal topics, and 20 user partitions for each node.
func (s *outageTrial) createTopics() {
	partitions := int32(20 * s.nodes)
	switch s.topics {
	case "new":
		s.must(s.Topic("t", partitions, s.factor, ""))
	case "small":
		for i := range partitions {
			s.must(s.Topic(fmt.Sprint("t", i), 1, s.factor, ""))
		}
	case "grown":
		s.must(s.Topic("t", 4, s.factor, ""))
		for count := int32(8); count <= partitions; count += 4 {
			topics := []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: count}}
			s.ask(&kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: 5000, Topics: topics})
		}
	case "rotated": // as release 0.7.0 has placed them
		topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1}
		for i := range partitions {
			a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i}
			for j := range int32(s.factor) {
				a.Replicas = append(a.Replicas, 1+(i+j)%int32(s.nodes))
			}
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, a)
		}
		s.ask(&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}})
	}

	want := int(partitions)
	for kind := range []string{group.Topic, txn.Topic} {
		s.ask(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "key", CoordinatorType: int8(kind)})
		want += 50
	}
	s.await("all partitions exist", func() bool { return s.w.LatestImage().Groups.Len() == want })
}

func (s *outageTrial) ask(req kmsg.Request) {
	var err error
	s.asClient(func(c *clients.Client) {
		k := c.Dial(2)
		defer k.Close()
		_, err = k.Ask(req, nil)
	})
	s.must(err)
}

// produceWhile writes to all partitions of topic t, from several clients.
func (s *outageTrial) produceWhile(producing *bool) {
	b := record.NewBuilder()
	b.Add(epochTime(s.Script), nil, []byte("value"))
	records, err := b.Build()
	s.must(err)

	for _, p := range s.w.LatestImage().Topics.At("t").Partitions {
		topic := kmsg.ProduceRequestTopic{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.Index, Records: records}}}
		req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{topic}}
		s.w.NewClient(func(c *clients.Client) {
			k := c.Dial(p.Replicas[0].Node)
			defer k.Close()
			for *producing {
				if _, err := k.Ask(req, nil); err != nil {
					return
				}
				c.Sleep(c.Between(ms, 20*ms))
			}
		})
	}
}

// poll is await for conditions that are too expensive to check after every event.
func (s *outageTrial) poll(what string, within time.Duration, cond func() bool) {
	s.t.Helper()
	for end := s.w.Clock.Now().Add(within); !cond(); s.must(s.Run(within / 2000)) {
		if s.w.Clock.Now().After(end) {
			s.t.Fatalf("%s: not within %v", what, within)
		}
	}
}

// leaderTerm is a node that serves a partition.
type leaderTerm struct {
	node int32
	term uint64
}

// leaders returns the partitions' leaders on the nodes that are not lost, by Raft group.
func (s *outageTrial) leaders() map[uint64]leaderTerm {
	leaders := map[uint64]leaderTerm{}
	for _, n := range s.w.Nodes {
		if slices.Contains(s.lost, n.ID) || n.Process.Core == nil {
			continue
		}
		for _, r := range n.Process.Core.RaftGroups().Replicas() {
			if st := r.Status(); st.Ready && r.GroupID() != metadata.MetadataGroup {
				leaders[r.GroupID()] = leaderTerm{n.ID, st.Term}
			}
		}
	}
	return leaders
}

func (s *outageTrial) awaitPreferredLeaders() {
	s.poll("the preferred leaders lead", 3*outageRebalance, func() bool {
		leaders := s.leaders()
		for raftGroup, ref := range s.w.LatestImage().Groups.All() {
			if leaders[raftGroup].node != ref.Partition.Replicas[0].Node {
				return false
			}
		}
		return true
	})
}

// counts returns how many partitions each survivor leads: of each internal topic, and of all others under "".
func (s *outageTrial) counts() map[string]map[int32]int {
	counts := map[string]map[int32]int{}
	img := s.w.LatestImage()
	for raftGroup, leader := range s.leaders() {
		name := ""
		if t := img.Groups.At(raftGroup).Topic; t.Internal {
			name = t.Name
		}
		if counts[name] == nil {
			counts[name] = map[int32]int{}
		}
		counts[name][leader.node]++
	}
	return counts
}

// deviation returns the largest difference between one of the counts and its share, as a fraction of the share.
func (s *outageTrial) deviation() (most float64) {
	for _, byNode := range s.counts() {
		total := 0
		for _, count := range byNode {
			total += count
		}

		share := float64(total) / float64(s.nodes-len(s.lost))
		for _, n := range s.w.Nodes {
			if !slices.Contains(s.lost, n.ID) {
				most = max(most, math.Abs(float64(byNode[n.ID])-share)/share)
			}
		}
	}
	return most
}

func (s *outageTrial) checkShares() {
	s.t.Helper()
	if d := s.deviation(); d > 0.2001 {
		s.t.Errorf("a node is %.0f %% off its share: %v", 100*d, s.counts())
	}
}

// checkNoElections checks that no leader changes, also in a periodic rebalance.
func (s *outageTrial) checkNoElections() {
	s.t.Helper()
	before := s.leaders()
	s.must(s.Run(outageRebalance))
	for raftGroup, now := range s.leaders() {
		if was := before[raftGroup]; now != was {
			s.t.Errorf("the leader of Raft group %d has changed from %+v to %+v", raftGroup, was, now)
		}
	}
}
