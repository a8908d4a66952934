package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// voteInAbsence returns a cluster whose metadata has just entered the joint configuration from the
// voters 1, 2 and 3 to the voters 1, 2, 4, 5 and 6. Node 3 is removed, and node 4 is down. If empty
// is true, node 4 has stopped before it heard that it is registered.
func voteInAbsence(t *testing.T, empty bool) trial {
	s := newTrial(t, 3)
	s.serves(3)
	s.lead(1, metadata.MetadataTopic)
	first, absent := s.w.Nodes[0], s.w.AddNode()
	absent.Boot(-1, vfs.LoseUnsynced())
	for id := range int32(3) {
		s.w.Network.Link(id+1, 4).Delay = 50 * ms // so that there is a moment before the answer
	}
	if empty {
		s.await("node 4 is registered", func() bool { return first.Image().Nodes[4] != nil })
		if absent.Process.Core != nil {
			t.Fatal("node 4 has got its answer")
		}
	} else {
		s.serves(4)
	}
	s.Kill(4)
	s.Kill(3)
	answer, err := s.Remove(3)
	s.must(err)
	if answer != "removed" {
		t.Fatal(answer)
	}
	for range 2 {
		_, err := s.Join()
		s.must(err)
	}
	s.await("the joint configuration", func() bool {
		return slices.ContainsFunc(first.Process.Core.RaftGroups().Replicas(), func(r *multiraft.Replica) bool {
			return r.Topic() == metadata.MetadataTopic && len(r.MemberIDs()) == 3+5
		})
	})
	return s
}

// The joint configuration with an absent voter ends although another new voter fails in it, and
// the leader loses its power.
func TestAJointConfigurationWithAnAbsentVoterEnds(t *testing.T) {
	s := voteInAbsence(t, false)
	s.Kill(5)
	s.Power(1)
	s.must(s.Start(1))
	s.serves(1)
	s.must(s.Run(5 * time.Second)) // the joint configuration is left
	s.must(s.Start(4))
	s.serves(4)
	s.Kill(2) // the old voters have no majority now
	s.must(s.Topic("t", 1, 1, "", 4))
}

// A node that got its vote while it was down returns. Its vote then counts for a majority. A node
// without metadata must register first, so it can't complete a majority with its return.
func TestAnAbsentVoterReturns(t *testing.T) {
	for _, c := range []struct {
		name          string
		empty         bool
		before, after []int32 // the nodes that fail before and after the return
	}{
		{"to a leader", false, []int32{1}, []int32{2}},
		{"without metadata", true, []int32{1}, []int32{2}},
		{"to the new voters alone", false, []int32{1, 2}, nil},
		{"to the old voters alone", false, []int32{5, 6}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := voteInAbsence(t, c.empty)
			s.must(s.Run(time.Second)) // the joint configuration is left
			for _, n := range c.before {
				s.Kill(n)
			}
			s.must(s.Run(5 * time.Second)) // a leader without a majority steps down
			s.must(s.Start(4))
			s.serves(4)
			for _, n := range c.after {
				s.Kill(n)
			}
			s.must(s.Topic("t", 1, 1, "", 4))
		})
	}
}

// Node 3 is lost. The image has given node 2's vote to node 4, which is down, so the Raft group
// still needs node 2. Node 2 confirms the leader for its own removal, and stops. If the removal
// went into the log, node 2 would commit it after a restart, and no majority would be left.
func TestANodeIsNotRemovedWhileTheRaftGroupNeedsItsVote(t *testing.T) {
	s := newTrial(t, 4)
	s.serves(4)
	s.lead(1, metadata.MetadataTopic)
	first := s.w.Nodes[0]
	s.Kill(3)
	s.Kill(4)
	s.drain(2)
	s.w.Network.Link(2, 1).Delay = 50 * ms // so that node 2's last answer arrives after its end
	s.must(s.Run(time.Second))
	s.w.Network.Link(1, 4).Delay = 10 * time.Second // so that node 4 runs, and does not catch up
	s.must(s.Start(4))
	s.await("the vote is given away", func() bool { return first.Image().Nodes[4].Voter })
	s.Kill(4)
	s.w.Network.Link(1, 4).Delay = 0
	s.must(s.Run(time.Second))
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = 2
		_, _ = k.Ask(req, nil) // a refusal or a timeout
	})
	s.must(s.Run(20 * ms))
	s.Kill(2)
	s.must(s.Run(5 * time.Second))
	s.must(s.Start(2))
	if s.w.Run(5*time.Second, func() bool { return first.Image().Nodes[2] == nil }) {
		s.w.SetStanding(s.w.Nodes[1], engine.Removed)
	}
	s.must(s.Start(4))
	s.must(s.Topic("t", 1, 1, "", 1))
}

// Node 1 is drained, and the image gives the only vote to node 2, which stops. Its removal is asked
// for while the joint configuration waits for node 1's disk. If both were committed, the Raft group
// would need a removed node for ever.
func TestTheOnlyVoterIsNotRemovedWhileItGetsItsVote(t *testing.T) {
	s := newTrial(t, 1)
	s.serves(1)
	first := s.w.Nodes[0]
	_, err := s.Join()
	s.must(err)
	s.drain(1)
	s.await("the vote is given away", func() bool { return first.Image().Nodes[2].Voter })
	s.must(s.Run(20 * ms))
	first.Process.StallLog(time.Second)
	s.Kill(2)
	s.must(s.Run(500 * ms))
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = 2
		_, _ = k.Ask(req, nil) // a refusal or a timeout
	})
	s.must(s.Run(5 * time.Second))
	if first.Image().Nodes[2] == nil {
		s.w.SetStanding(s.w.Nodes[1], engine.Removed)
	} else {
		s.must(s.Start(2))
	}
	s.must(s.Topic("t", 1, 1, "", 1))
}

// The image gives the only vote to node 2 and takes it back. Before node 1 has applied that, it
// proposes the joint configuration, which waits for its disk while node 2 is to be removed.
func TestANodeIsNotRemovedWhileItGetsAVoteThatWasTakenBack(t *testing.T) {
	s := newTrial(t, 1)
	s.serves(1)
	first := s.w.Nodes[0]
	_, err := s.Join()
	s.must(err)
	s.drain(1)
	s.w.Network.Link(1, 2).Delay = 10 * time.Second // so that node 2 does not catch up
	s.await("the vote is given away", func() bool { return first.Image().Nodes[2].Voter })
	s.Kill(2)
	s.w.Network.Link(1, 2).Delay = 0
	s.asClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.Drain, Op: kmsg.IncrementalAlterConfigOpDelete}}}}
		_, err = k.Ask(req, nil)
	})
	s.must(err)
	s.drain(2)
	first.Process.StallAppliers(5 * time.Second)
	s.must(s.Run(2500 * ms)) // the command that takes the vote back is committed
	first.Process.StallLog(3500 * ms)
	s.must(s.Start(2))
	s.must(s.Run(time.Second))
	s.Kill(2)
	s.must(s.Run(500 * ms))
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = 2
		_, _ = k.Ask(req, nil) // a refusal or a timeout
	})
	s.must(s.Run(5 * time.Second))
	if first.Image().Nodes[2] == nil {
		s.w.SetStanding(s.w.Nodes[1], engine.Removed)
	} else {
		s.must(s.Start(2))
	}
	s.must(s.Topic("t", 1, 1, "", 1))
}
