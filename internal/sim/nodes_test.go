package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// These tests are about nodes that join, leave and return.

// One of two nodes is down, and somebody asks for its removal. That can't be decided without it, so
// the request fails. When the node is back, the cluster must work. It must not carry the request
// out then, because the node that is left can't go on without the vote of the one that it has
// removed.
func TestANodeThatIsBackIsNotRemoved(t *testing.T) {
	s := newTrial(t, 2)
	s.must(s.Topic("t", 1, 1, "", 1))
	s.Kill(2)
	s.must(s.Run(100 * ms)) // node 1 has noticed, and still leads the metadata
	answered := ""
	s.w.NewClient(func(c *clients.Client) {
		for answered == "" {
			if refused, err := c.Unregister(2); err != nil {
				answered = err.Error()
			} else if refused != nil {
				answered = refused.Message
			} else {
				answered = "removed"
			}
			if answered == "connection refused" {
				answered = ""
				c.Sleep(ms)
			}
		}
	})
	s.must(s.Run(5 * time.Second))
	s.must(s.Start(2))
	s.must(s.Run(60 * time.Second))
	t.Logf("the request for the removal was answered: %q", answered)
	if err := s.Topic("new", 1, 1, "", 1); err != nil {
		t.Errorf("no topic can be created a minute after the node is back: %v", err)
	}
}

// One node has founded the cluster, and a second one has joined. The first is drained, so that its
// vote on the metadata goes to the second. Before that is done, the second node stops and the first
// one restarts. The first one still is the only voter: it must start, and serve.
func TestTheOnlyVoterRestartsWhileItsVoteGoesToAnotherNode(t *testing.T) {
	s := newTrial(t, 1)
	s.must(s.Run(time.Second))
	second, err := s.Join()
	s.must(err)
	s.drain(1)
	first := s.w.Nodes[0]
	s.await("the vote is given away", func() bool { return !first.Image().Nodes[1].Voter })
	s.Kill(second)
	s.Kill(1)
	s.must(s.Start(1))
	err = s.until("node 1 serves", func() bool { return first.Up() && first.Process.Registered })
	if err != nil {
		t.Errorf("%v", err)
	}
	if n := s.w.Nodes[second-1]; !n.Up() {
		s.must(s.Start(second))
	}
	if err := s.Run(10 * time.Second); err != nil {
		t.Errorf("afterwards: %v", err)
	}
	for _, line := range s.Events() {
		t.Log(line)
	}
	t.Logf("node 1 up %v, node %d up %v", first.Up(), second, s.w.Nodes[second-1].Up())
}

// A node was down while another one joined and got a vote on the cluster's metadata. If the new
// node leads the metadata when the old one comes back, the old one must learn of it, and serve
// again.
func TestNodeReturnsToAMetadataLeaderItDoesNotKnow(t *testing.T) {
	s := newTrial(t, 5)
	s.must(s.Run(2 * time.Second))
	s.Kill(5)
	joined, err := s.Join()
	s.must(err)
	s.Kill(1)
	answer, err := s.Remove(1)
	s.must(err)
	if answer != "removed" {
		t.Fatal(answer)
	}
	_, err = s.Quorum(2, 3, 4, 5, joined)
	s.must(err)
	s.lead(joined, metadata.MetadataTopic)
	s.must(s.Start(5))
	n := s.w.Nodes[4]
	if err := s.until("node 5 serves", func() bool { return n.Up() && n.Process.Registered }); err != nil {
		t.Fatalf("%v; its metadata is at %d, node %d's at %d", err, n.Image().Index, joined, s.w.Nodes[joined-1].Image().Index)
	}
}

// The metadata's leader has lost its majority and has not noticed yet. A request that it can't
// decide before the client's timeout must not be carried out when the other nodes are back.
func TestARequestWithoutAMajorityIsNotCarriedOutLater(t *testing.T) {
	s := newTrial(t, 3)
	s.must(s.Topic("t", 1, 1, "", 1))
	s.lead(1, metadata.MetadataTopic)
	s.Kill(2)
	s.Kill(3)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "late", 1, 1
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(5)
	create.TimeoutMillis, create.Topics = 500, append(create.Topics, topic)
	answer, err := s.client(func(c *clients.Client) string {
		k := c.Dial(1)
		defer k.Close()
		resp, err := k.Ask(create, nil)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
	})
	s.must(err)
	s.must(s.Start(2)) // with node 3 it could elect a leader without node 1's last entries
	s.must(s.Topic("next", 1, 1, "", 1))
	if s.w.Nodes[0].Image().Topics.At("late") != nil {
		t.Errorf("a topic exists whose creation was answered %q", answer)
	}
}

// The metadata's leader loses its majority just after it has written a decision to its log. The
// client is told that the change may still be carried out. The cluster's status names the change
// until it is decided.
func TestWhatMayStillBeDoneIsSaid(t *testing.T) {
	s := newTrial(t, 3)
	s.must(s.Topic("t", 1, 1, "", 1))
	for _, n := range s.w.Nodes {
		s.await("the nodes are registered", func() bool { return n.Process.Registered })
	}
	s.lead(1, metadata.MetadataTopic)
	for _, to := range []int32{2, 3} {
		s.w.Network.Link(1, to).Delay = 50 * ms // so that there is a moment between writing and committing
	}
	answer := ""
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "late", 1, 1
		create := kmsg.NewPtrCreateTopicsRequest()
		create.SetVersion(5)
		create.TimeoutMillis, create.Topics = 2000, append(create.Topics, topic)
		resp, err := k.Ask(create, nil)
		if err != nil {
			answer = err.Error()
			return
		}
		got := resp.(*kmsg.CreateTopicsResponse).Topics[0]
		answer = fmt.Sprintf("%v %s", kerr.ErrorForCode(got.ErrorCode), *got.ErrorMessage)
	})
	undecided := func() []string { return s.w.Nodes[0].Process.Core.Undecided() }
	s.await("the decision is in the log", func() bool { return len(undecided()) > 0 })
	s.Kill(2)
	s.Kill(3)
	s.await("an answer", func() bool { return answer != "" })
	if !strings.HasPrefix(answer, kerr.RequestTimedOut.Message) || !strings.Contains(answer, "may have been done, or be done") {
		t.Errorf("the client is told %q", answer)
	}
	describe := kmsg.NewPtrDescribeQuorumRequest()
	describe.SetVersion(2)
	describe.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: metadata.MetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	describe.UnknownTags.Set(adminapi.UndecidedTag, nil)
	field := ""
	message, err := s.client(func(c *clients.Client) string {
		k := c.Dial(1)
		defer k.Close()
		for {
			if resp, err := k.Ask(describe, nil); err != nil {
				return err.Error()
			} else if r := resp.(*kmsg.DescribeQuorumResponse); r.ErrorCode != 0 {
				r.UnknownTags.Each(func(_ uint32, text []byte) { field = string(text) })
				return *r.ErrorMessage
			}
			c.Sleep(10 * ms) // The node has not noticed yet that it has lost the others.
		}
	})
	s.must(err)
	if !strings.HasSuffix(message, "; undecided changes: create topic late") || field != `["create topic late"]` {
		t.Errorf("the node that had led the metadata says %q, and in the field %s", message, field)
	}
	s.must(s.Start(2))
	s.must(s.Start(3))
	s.must(s.Topic("next", 1, 1, "", 1))
	if left := undecided(); len(left) > 0 {
		t.Errorf("undecided although the metadata has a leader: %v", left)
	}
}

// While a node was down, all the others were replaced. It finds the new nodes by its --peers, and
// serves again.
func TestNodeReturnsAfterAllOthersWereReplaced(t *testing.T) {
	s := newTrial(t, 3)
	_, err := s.Join()
	s.must(err)
	s.drain(1)
	s.await("node 1 does not vote", func() bool { return !s.w.Nodes[3].Image().Nodes[1].Voter })
	s.Kill(1)
	for range 2 {
		_, err := s.Join()
		s.must(err)
	}
	for _, gone := range []int32{2, 3} {
		s.Kill(gone)
		s.must(s.Run(5 * time.Second)) // perhaps a leader has to be elected
		answer, err := s.Remove(gone)
		s.must(err)
		if answer != "removed" {
			t.Fatal(answer)
		}
		s.w.SetStanding(s.w.Nodes[gone-1], engine.Removed)
	}
	s.must(s.Start(1))
	s.serves(1)
}

// follows waits until a node has the metadata that another node has now.
func (s trial) follows(node, other int32) {
	s.t.Helper()
	n, want := s.w.Nodes[node-1], s.w.Nodes[other-1].Image().Index
	s.await(fmt.Sprintf("node %d has the metadata of node %d", node, other), func() bool {
		return n.Image().Index >= want
	})
}

// A node is cut off while another node joins and comes to lead the metadata. The first node keeps
// running, so it does not register again. It must follow the metadata once its links are back.
func TestANodeThatWasCutOffFollowsAMetadataLeaderItDoesNotKnow(t *testing.T) {
	s := newTrial(t, 4)
	s.serves(4)
	s.Isolate(4, true)
	joined, err := s.Join()
	s.must(err)
	s.Isolate(4, true)
	s.drain(1)
	_, err = s.Quorum(2, 3, joined)
	s.must(err)
	s.lead(joined, metadata.MetadataTopic)
	s.Isolate(4, false)
	s.follows(4, joined)
}

// A voter is down while two nodes join and get votes. Then the other two founders are lost. The
// three remaining voters are a majority, although the founder has never heard of the other two.
func TestAVoterReturnsToAMajorityItDoesNotKnow(t *testing.T) {
	s := newTrial(t, 3)
	s.serves(3)
	s.Kill(3)
	for range 2 {
		_, err := s.Join()
		s.must(err)
	}
	_, err := s.Quorum(1, 2, 3, 4, 5)
	s.must(err)
	s.must(s.Run(time.Second)) // the joint configuration is left
	s.Kill(1)
	s.Kill(2)
	s.must(s.Start(3))
	s.serves(3)
}

// A node is removed while its process stands still. When it goes on, it finds its own removal in
// the messages that have waited for it. The metadata do not change again, so no answer is later
// than its image.
func TestANodeThatAppliesItsOwnRemovalStops(t *testing.T) {
	s := newTrial(t, 4)
	for id := range int32(4) {
		s.serves(id + 1)
	}
	s.lead(1, metadata.MetadataTopic)
	first, gone := s.w.Nodes[0], s.w.Nodes[3]
	s.Pause(4, true)
	s.asClient(func(c *clients.Client) {
		k := c.Dial(1)
		defer k.Close()
		for first.Image().Nodes[4] != nil {
			req := kmsg.NewPtrUnregisterBrokerRequest()
			req.BrokerID = 4
			_, _ = k.Ask(req, nil) // refused until node 1 has noticed
			c.Sleep(50 * ms)
		}
	})
	s.w.SetStanding(gone, engine.Removed)
	s.Pause(4, false)
	s.await("node 4 applies its removal", func() bool { return !gone.Up() || gone.Image().Nodes[4] == nil })
	s.must(s.Refused(4))
}
