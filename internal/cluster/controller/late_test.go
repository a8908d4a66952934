package controller

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// heldCaller holds the first call back, and tells its sender that it has failed.
type heldCaller struct {
	rpc.Caller
	deliver func()
	holding func() // is called when the call is held back; may be nil
}

// Call implements Caller.
func (h *heldCaller) Call(ctx context.Context, to int32, m uint16, body []byte) ([]byte, error) {
	if h.deliver != nil {
		return h.Caller.Call(ctx, to, m, body)
	}
	h.deliver = func() { _, _ = h.Caller.Call(context.WithoutCancel(ctx), to, m, body) }
	if h.holding != nil {
		h.holding()
	}
	return nil, errors.New("the request is on its way")
}

// A script deletes a topic in case it exists, and creates it. The first attempt of the deletion
// reaches the leader after that.
func TestALateAttemptOfARefusedRequestChangesNothing(t *testing.T) {
	held := &heldCaller{}
	fc := newFakeCluster(t, testImage(3), 3, func(c *Config) {
		if c.NodeID == 2 {
			held.Caller, c.Caller = c.Caller, held
		}
	})
	deleted := fc.ctl(2).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})
	wantErr(t, "deleting", deleted[0].Err, ErrUnknownTopic)
	mustCreate(t, fc.ctl(2), topic("t"))
	if held.deliver(); fc.ctl(1).machine.Image().Topics.At("t") == nil {
		t.Error("the new topic was deleted")
	}
}

// The first attempt reaches its node after that has lost the leadership and won it again. Another
// leader has answered the repetition in between.
func TestALateAttemptChangesNothingAtALaterLeader(t *testing.T) {
	held := &heldCaller{}
	fc := newFakeCluster(t, testImage(3), 3, func(c *Config) {
		if c.NodeID == 2 {
			held.Caller, c.Caller = c.Caller, held
		}
	})
	held.holding = func() { fc.setLeader(3) }
	deleted := fc.ctl(2).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})
	wantErr(t, "deleting", deleted[0].Err, ErrUnknownTopic)
	mustCreate(t, fc.ctl(2), topic("t"))
	fc.setLeader(1)
	if held.deliver(); fc.ctl(1).machine.Image().Topics.At("t") == nil {
		t.Error("the new topic was deleted")
	}
}

// A node registers, and then registers another address. The first attempt arrives after that.
func TestALateRegistrationBringsNoAddressBack(t *testing.T) {
	for _, others := range []bool{false, true} { // another node leads in between
		fc := newFakeCluster(t, testImage(3), 3)
		joiner := fc.outsider(nil, 1, 3)
		held := &heldCaller{Caller: joiner.cfg.Caller, holding: func() {
			if others {
				fc.setLeader(3)
			}
		}}
		joiner.cfg.Caller = held
		wantErr(t, "registering", joiner.RegisterNode(testContext(t), node7), nil)
		moved := node7
		moved.RaftAddr = "r8:1"
		wantErr(t, "registering again", joiner.RegisterNode(testContext(t), moved), nil)
		if others {
			fc.setLeader(1)
		}
		held.deliver()
		if got := fc.ctl(1).machine.Image().Nodes[7].RaftAddr; got != moved.RaftAddr {
			t.Errorf("the node's address is %s; another node has led: %v", got, others)
		}
	}
}

// A repetition, another request and the late attempt wait for the same round. The client must not
// be told of a refusal while its request deletes the topic.
func TestALateAttemptChangesNothingInTheRoundOfItsRepetition(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1).ctl(1)
	queued := func(id byte, a *controllerpb.Ask) *request {
		a.Id = bytes.Repeat([]byte{id}, 16)
		d, err := newDecision(a, 1)
		if err != nil {
			t.Fatal(err)
		}
		return &request{decision: d, done: make(chan struct{})}
	}
	deletion := &controllerpb.Ask_DeleteTopics{DeleteTopics: &controllerpb.AskDeleteTopics{
		Topics: []*controllerpb.AskDeleteTopics_Key{{Name: "t"}}}}
	creation := &controllerpb.Ask_CreateTopics{CreateTopics: &controllerpb.AskCreateTopics{
		Topics: []*controllerpb.AskCreateTopics_Topic{{Name: "t", Partitions: 1, ReplicationFactor: 1}}}}
	repetition := queued(1, &controllerpb.Ask{What: deletion, Again: true})
	late := queued(1, &controllerpb.Ask{What: deletion})
	c.requeue([]*request{repetition, queued(2, &controllerpb.Ask{What: creation}), late}, nil)
	c.signal()
	<-repetition.done
	<-late.done
	wantErr(t, "deleting", fromProto(repetition.answer.Items[0].Error), ErrUnknownTopic)
	if c.machine.Image().Topics.At("t") == nil {
		t.Error("the new topic was deleted")
	}
}

// forgetfulCaller loses the first decisions of leaders, and calls the next of lost for each.
type forgetfulCaller struct {
	rpc.Caller
	lost []func()
}

// Call implements Caller.
func (f *forgetfulCaller) Call(ctx context.Context, to int32, m uint16, b []byte) ([]byte, error) {
	reply, err := f.Caller.Call(ctx, to, m, b)
	var ans controllerpb.Answer
	if len(f.lost) == 0 || decodeFrame(magicCall, "call", reply, &ans) != nil || ans.Status != statusDone {
		return reply, err
	}
	f.lost[0]()
	f.lost = f.lost[1:]
	return nil, errors.New("the answer is lost")
}

// A leader refuses a request, the next leader carries it out, and the client gets neither answer.
// Then the first node leads again. Its refusal is not true any more.
func TestAReturningLeaderDoesNotDenyWhatAnotherHasDone(t *testing.T) {
	caller := &forgetfulCaller{}
	fc := newFakeCluster(t, testImage(3), 3, func(c *Config) {
		if c.NodeID == 2 {
			caller.Caller, c.Caller = c.Caller, caller
		}
	})
	caller.lost = []func(){
		func() {}, // A leader remembers only the answers to repetitions.
		func() {
			mustCreate(t, fc.ctl(1), topic("t"))
			fc.setLeader(3)
		},
		func() { fc.setLeader(1) },
	}
	deleted := fc.ctl(2).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})
	if fc.ctl(3).machine.Image().Topics.At("t") != nil {
		t.Fatal("the second leader has not deleted the topic")
	}
	wantErr(t, "deleting", deleted[0].Err, nil)
}

// closingGroup closes its controller while a request waits for the confirmation of the leader.
type closingGroup struct{ *fakeNode }

// ReadIndex implements Group.
func (g closingGroup) ReadIndex(func(error)) { go g.ctl.Close() }

// A node stops while it repeats a request. The first attempt may still be carried out.
func TestAStoppingNodeDoesNotDenyAnEarlierAttempt(t *testing.T) {
	held := &heldCaller{}
	fc := newFakeCluster(t, testImage(2), 2, func(c *Config) {
		if c.NodeID == 2 {
			held.Caller, c.Caller = c.Caller, held
		}
	})
	mustCreate(t, fc.ctl(1), topic("t"))
	held.holding = func() {
		held.deliver()
		fc.ctl(2).SetGroup(closingGroup{fc.nodes[1]}, nil)
		fc.setLeader(2)
	}
	deleted := fc.ctl(2).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})
	wantErr(t, "deleting", deleted[0].Err, multiraft.ErrUnknownOutcome)
}
