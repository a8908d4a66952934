package controller

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// change makes n changes to the configs of a topic.
func (fc *fakeCluster) change(topic string, n int) {
	fc.t.Helper()
	for i := range n {
		ch := []ConfigChange{{Resource: Resource{ResourceTopic, topic}, Ops: []config.Op{set("retention.ms", fmt.Sprint(1000+i))}}}
		if r := fc.ctl(1).AlterConfigs(testContext(fc.t), ch, false)[0]; r.Err != nil {
			fc.t.Fatal(r.Err)
		}
	}
}

// The answer to a request is lost. Before the request is repeated, the opposite is asked for, and
// so many other changes are made that the cluster has forgotten the first attempt.
func TestARepeatedRequestTurnsNothingBackThatCameSince(t *testing.T) {
	for _, tc := range []struct {
		name      string
		ask       func(c *Controller) error
		meanwhile func(c *Controller)
		stays     func(fc *fakeCluster) bool
	}{
		{"a topic is deleted, and created again", func(c *Controller) error {
			return c.DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})[0].Err
		}, func(c *Controller) { mustCreate(t, c, topic("t")) }, func(fc *fakeCluster) bool { return fc.nodes[0].machine.Image().Topics.At("t") != nil }},
		{"an ACL is created, and deleted", func(c *Controller) error {
			return c.CreateACLs(testContext(t), []auth.ACL{readACL("t")})[0].Err
		}, func(c *Controller) {
			if r := c.DeleteACLs(testContext(t), []auth.Filter{auth.Everything})[0]; r.Err != nil || len(r.Deleted) != 1 {
				t.Fatalf("%+v", r)
			}
		}, func(fc *fakeCluster) bool { return fc.nodes[0].machine.Image().ACLs.Len() == 0 }},
	} {
		for _, others := range []int{0, 600} {
			t.Run(fmt.Sprint(tc.name, ", with ", others, " other changes"), func(t *testing.T) {
				fc := newFakeCluster(t, testImage(3), 2)
				mustCreate(t, fc.ctl(1), topic("t"), topic("other"))
				fc.lost[1] = 1
				attempts := 0
				fc.reject = func(int32, int32) error {
					if attempts++; attempts == 2 {
						tc.meanwhile(fc.ctl(1))
						fc.change("other", others)
					}
					return nil
				}
				var want error
				if others > 0 {
					want = multiraft.ErrUnknownOutcome
				}
				wantErr(t, "the repeated request", tc.ask(fc.ctl(2)), want)
				if !tc.stays(fc) {
					t.Error("the repeated request was carried out again")
				}
				fc.encodedAll(t)
			})
		}
	}
}

// A node that has just started, or lags, asks for something for the first time. By its old metadata
// the request began before others that are forgotten.
func TestANodeWithOldMetadataIsHeard(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	mustCreate(t, fc.ctl(1), topic("t"))
	fc.change("t", 600)
	wantErr(t, "deleting", fc.outsider(nil, 1).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}})[0].Err, nil)
	if fc.nodes[0].machine.Image().Topics.At("t") != nil {
		t.Error("the topic is still there")
	}
}

func TestARequestThatIsForgottenBetweenItsRoundsEnds(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1)
	c := fc.ctl(1)
	mustCreate(t, c, topic("other"))
	id, err := metadata.NewRequestID(c.machine.Image().Index, rand.Reader)
	wantErr(t, "the id", err, nil)
	fc.change("other", 600)

	ask := dryRunOf(2, 1)
	ask.Id, ask.ValidateOnly = id[:], false
	d, err := newDecision(ask, 2)
	wantErr(t, "the request", err, nil)
	d.next, d.committed = 1, 1

	_, err = c.decide(testContext(t), d)
	wantErr(t, "the second round", err, multiraft.ErrUnknownOutcome)
}
