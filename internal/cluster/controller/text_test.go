package controller

import (
	"runtime"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Kafka's protocol carries any bytes in a name, and the metadata log carries only UTF-8. A request
// with another name must not make the other requests of its batch fail.
func TestANameThatIsNotUTF8FailsOnlyItsRequest(t *testing.T) {
	ctx := testContext(t)
	for name, bad := range map[string]func(*Controller) error{
		"group": func(c *Controller) error {
			change := ConfigChange{Resource: Resource{Type: ResourceGroup, Name: "caf\xe9"}, Ops: []config.Op{set(heartbeatConfig, "5000")}}
			return c.AlterConfigs(ctx, []ConfigChange{change}, false)[0].Err
		},
		"quota": func(c *Controller) error {
			return c.ChangeQuotas(ctx, [][]quota.Change{produceQuota("caf\xe9", 1000)}, false)[0].Err
		},
	} {
		t.Run(name, func(t *testing.T) {
			fc := newFakeCluster(t, testImage(2), 2)
			leader := fc.ctl(1)
			queued := func() int {
				leader.mu.Lock()
				defer leader.mu.Unlock()
				return len(leader.queue)
			}
			// Both requests arrive while the log has an earlier batch, so they share the next one.
			var both sync.WaitGroup
			fc.after = sync.OnceFunc(func() {
				both.Go(func() { wantErr(t, "on the leader", bad(leader), ErrInvalidRequest) })
				both.Go(func() {
					_, err := leader.AllocateProducerIDs(ctx, 10)
					wantErr(t, "another client's request", err, nil)
				})
				for queued() < 2 && ctx.Err() == nil {
					runtime.Gosched()
				}
			})
			mustCreate(t, leader, topic("t"))
			both.Wait()
			wantErr(t, "on a follower", bad(fc.ctl(2)), ErrInvalidRequest)
			fc.encodedAll(t)
		})
	}
}

// The first attempt has carried out the first part of a request. The refusal of the next part must
// not deny that.
func TestARefusedCommandDeniesNoEarlierPart(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.CommandBytes = 1 })
	fc.fates = []fate{commitUnknown}
	quotas := [][]quota.Change{produceQuota("a", 1000), produceQuota("caf\xe9", 1000)}
	results := fc.ctl(1).ChangeQuotas(testContext(t), quotas, false)
	if n := fc.ctl(1).machine.Image().Quotas.Len(); n != 1 {
		t.Fatalf("%d entities have quotas", n)
	}
	wantErr(t, "the quota that is set", results[0].Err, nil)
	wantErr(t, "the other", results[1].Err, ErrInvalidRequest)
}

// A leader carries out the other items of a request with such a name. If it then loses the
// leadership, it can't send the request to the next leader, and must not say that nothing was done.
func TestARequestThatCannotBeSentAgainHasAnUnknownOutcome(t *testing.T) {
	fc := newFakeCluster(t, testImage(2), 2)
	mustCreate(t, fc.ctl(1), topic("t"))
	fc.fates = []fate{commitUnknown}
	fc.after = sync.OnceFunc(func() { fc.setLeader(2) })
	results := fc.ctl(1).DeleteTopics(testContext(t), []TopicKey{{Name: "t"}, {Name: "caf\xe9"}})
	if fc.ctl(2).machine.Image().Topics.At("t") != nil {
		t.Fatal("the topic is not deleted")
	}
	wantErr(t, "the topic that is deleted", results[0].Err, multiraft.ErrUnknownOutcome)
}
