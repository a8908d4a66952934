package controller

import (
	"context"
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/multiraft"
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
