package controller

import (
	"fmt"
	"sync"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
)

// decideOnce decides a request in one round, as far as that gets.
func decideOnce(t *testing.T, c *Controller, ask *controllerpb.Ask) *decision {
	t.Helper()
	id := uuid.New()
	ask.Id = id[:]
	d, err := newDecision(ask, 10_000)
	if err != nil {
		t.Fatal(err)
	}

	newRound(c, c.machine.Image()).take(d)
	return d
}

func dryRunOf(topics int, partitions int32) *controllerpb.Ask {
	creation := &controllerpb.AskCreateTopics{}
	for i := range topics {
		topic := &controllerpb.AskCreateTopics_Topic{Name: fmt.Sprint("t", i), Partitions: partitions, ReplicationFactor: 1}
		creation.Topics = append(creation.Topics, topic)
	}
	return &controllerpb.Ask{What: &controllerpb.Ask_CreateTopics{CreateTopics: creation}, ValidateOnly: true}
}

func TestTopicsThatCannotFitAreRejectedBeforeTheyArePlaced(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.ReplicaCapacity = func() int { return 1000 } })

	d := decideOnce(t, fc.ctl(1), dryRunOf(1000, 10_000))
	if d.misplaced != 0 || d.answer.Items[999].GetError() == nil {
		t.Errorf("%d replicas were placed, and the last topic gets %v", d.misplaced, d.answer.Items[999])
	}
}

func TestADryRunCountsAllItsTopicsTogether(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) {
		c.ReplicaCapacity = func() int { return 1000 }
		c.Limits.CommandBytes = 100
	})

	d := decideOnce(t, fc.ctl(1), dryRunOf(11, 100))
	if d.next != 11 || d.answer.Items[9].Error != nil || d.answer.Items[10].Error == nil {
		t.Errorf("the results are %v", d.answer.Items)
	}
}

func TestFiltersThatReadAllACLsTakeSeveralRounds(t *testing.T) {
	var acls []auth.ACL
	for i := range 2000 {
		topic := auth.Resource{Type: auth.Topic, Name: fmt.Sprint("t", i), Pattern: auth.Literal}
		acls = append(acls, auth.ACL{Resource: topic, Principal: auth.User(fmt.Sprint(i)), Host: "*", Operation: auth.Read, Permission: auth.Allow})
	}
	img := testImage(1)
	img.ACLs = img.ACLs.With(acls, nil)
	c := newFakeCluster(t, img, 1).ctl(1)

	const filters = 200
	decided := func(narrow func(*controllerpb.AskDeleteACLs_Filter)) int {
		deletion := &controllerpb.AskDeleteACLs{}
		for range filters {
			f := &controllerpb.AskDeleteACLs_Filter{ResourceType: 1, Pattern: 1, Operation: 1, Permission: 1}
			narrow(f)
			deletion.Filters = append(deletion.Filters, f)
		}
		return decideOnce(t, c, &controllerpb.Ask{What: &controllerpb.Ask_DeleteAcls{DeleteAcls: deletion}}).next
	}

	if n := decided(func(f *controllerpb.AskDeleteACLs_Filter) { f.Host = new("192.0.2.1") }); n != maxRoundWork/len(acls) {
		t.Errorf("one round has taken %d filters by host", n)
	}
	if n := decided(func(f *controllerpb.AskDeleteACLs_Filter) { f.Principal = new("User:7") }); n != filters {
		t.Errorf("one round has taken %d filters by principal", n)
	}
}

func TestAnUnfinishedRequestLetsOthersGoFirst(t *testing.T) {
	large := &request{decision: &decision{items: 2, next: 1, answer: &controllerpb.Answer{}}}
	small := &request{decision: &decision{id: uuid.New()}}
	c := &Controller{machine: newFakeCluster(t, testImage(1), 1).nodes[0].machine, queue: []*request{small}}

	c.complete(&pending{requests: []*request{large}})
	if len(c.queue) != 2 || c.queue[0] != small {
		t.Errorf("the queue is %v", c.queue)
	}
}

func TestManyTopicsOrPartitionsTakeSeveralRounds(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1).ctl(1)
	for _, size := range []struct{ topics, partitions int }{{2000, 1}, {10, 10_000}} {
		ask := dryRunOf(size.topics, int32(size.partitions))
		ask.ValidateOnly = false

		if d := decideOnce(t, c, ask); d.next > size.topics/2 {
			t.Errorf("one round has taken %d topics of %d partitions", d.next, size.partitions)
		}
	}
}

func TestALoginDoesNotWaitWhileARequestIsDecided(t *testing.T) {
	deciding, resume := make(chan struct{}), make(chan struct{})
	c := newFakeCluster(t, testImage(1), 1, func(c *Config) {
		c.Defaults = func() (int32, int16) {
			close(deciding)
			<-resume
			return 1, 1
		}
	}).ctl(1)
	var creation sync.WaitGroup
	defer creation.Wait()
	defer close(resume)

	creation.Go(func() { c.CreateTopics(t.Context(), []NewTopic{topic("t")}, true) })
	<-deciding
	_, err := c.Read(testContext(t))
	wantErr(t, "a login", err, nil)
}

func TestARetryGetsPastTheItemsThatAreDoneInOneRound(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1).ctl(1)
	ask := dryRunOf(2500, 1)
	ask.ValidateOnly = false
	first := decideOnce(t, c, ask)
	first.rollback()
	if _, err := c.decide(testContext(t), first); err != nil {
		t.Fatal(err)
	}

	retry, err := newDecision(ask, 2500)
	wantErr(t, "the retry", err, nil)
	newRound(c, c.machine.Image()).take(retry)
	if retry.next != 2500 {
		t.Errorf("one round has taken %d items", retry.next)
	}
}
