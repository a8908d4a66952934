package controller

import (
	"context"
	"errors"
	"testing"
)

// heldCaller holds the first call back, and tells its sender that it has failed.
type heldCaller struct {
	Caller
	deliver func()
}

// Call implements Caller.
func (h *heldCaller) Call(ctx context.Context, to int32, m uint16, body []byte) ([]byte, error) {
	if h.deliver != nil {
		return h.Caller.Call(ctx, to, m, body)
	}
	h.deliver = func() { _, _ = h.Caller.Call(context.WithoutCancel(ctx), to, m, body) }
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
