package controller

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A client gives up while its request is being decided. It must not be told that nothing was done
// if the request is carried out after that.
func TestARequestThatIsGivenUpWhileItIsDecidedIsNotCarriedOutInSecret(t *testing.T) {
	ctx, cancel := context.WithCancel(testContext(t))
	told := make(chan error, 1)
	given := make(chan struct{})
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) {
		c.Defaults = func() (int32, int16) { // called while the request is decided
			cancel()
			<-given
			return 1, 1
		}
	})
	go func() {
		told <- fc.ctl(1).CreateTopics(ctx, []NewTopic{topic("t")}, false)[0].Err
		close(given)
	}()
	err := <-told
	mustCreate(t, fc.ctl(1), NewTopic{Name: "next", Partitions: 1, ReplicationFactor: 1}) // decided after it
	if made := fc.nodes[0].machine.Image().Topics.At("t") != nil; made && !errors.Is(err, multiraft.ErrUnknownOutcome) {
		t.Errorf("the client was told %q, and the topic was created afterwards", err)
	}
}

// No limit counts the memory of a request whose client has been answered.
func TestARequestThatIsGivenUpLeavesTheQueue(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1)
	leader := fc.ctl(1)
	ended, cancel := context.WithCancel(testContext(t))
	cancel()
	fc.after = sync.OnceFunc(func() { // the log has not answered an earlier batch yet
		if leader.CreateTopics(ended, []NewTopic{topic("late")}, false)[0].Err == nil {
			t.Error("the request was carried out")
		}
		leader.mu.Lock()
		defer leader.mu.Unlock()
		if len(leader.queue) != 0 {
			t.Error("the queue keeps the request")
		}
	})
	mustCreate(t, leader, topic("t"))
}
