package controller

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
)

// The repetition takes several rounds, and lets the requests behind it go first. The late attempt must not be one of
// them: the client would be told of a refusal while its request deletes the topic.
func TestALateAttemptChangesNothingBetweenTheRoundsOfItsRepetition(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.CommandBytes = 1 }).ctl(1)
	mustCreate(t, c, topic("a"), topic("b"))

	queued := func(id byte, a *controllerpb.Ask) *request {
		a.Id = bytes.Repeat([]byte{id}, 16)
		d, err := newDecision(a, 3)
		if err != nil {
			t.Fatal(err)
		}
		return &request{decision: d, done: make(chan struct{})}
	}
	deletion := &controllerpb.Ask_DeleteTopics{DeleteTopics: &controllerpb.AskDeleteTopics{
		Topics: []*controllerpb.AskDeleteTopics_Key{{Name: "t"}, {Name: "a"}, {Name: "b"}}}}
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
