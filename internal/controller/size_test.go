package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/quota"
	"github.com/chronik-go/chronik/internal/transport"
)

// longGroup changes a config of a group whose name is nearly as long as Kafka's protocol allows.
func longGroup(n int, op config.Op) ConfigChange {
	name := fmt.Sprint(n, strings.Repeat("g", 32_000))
	return ConfigChange{Resource: Resource{Type: ResourceGroup, Name: name}, Ops: []config.Op{op}}
}

const heartbeatConfig = "consumer.heartbeat.interval.ms"

// A node that joins, or that is behind the log, gets the whole image in one message.
func TestTheImageAlwaysFitsIntoAMessage(t *testing.T) {
	long.Test(t)
	fc := newFakeCluster(t, testImage(1), 1)
	var changes []ConfigChange
	for i := range 2200 {
		changes = append(changes, longGroup(i, set(heartbeatConfig, "5000")))
	}
	if err := fc.ctl(1).AlterConfigs(testContext(t), changes, false)[0].Err; err != nil {
		t.Fatal(err)
	}
	if size := len(fc.encodedAll(t)); size > transport.MaxBodyBytes {
		t.Errorf("the image has %d bytes, and a message %d", size, transport.MaxBodyBytes)
	}
}

func TestAFullImageTakesNoAdditions(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.ImageBytes = 10_000 })
	c, ctx := fc.ctl(1), testContext(t)
	alter := func(n int, op config.Op) error {
		return c.AlterConfigs(ctx, []ConfigChange{longGroup(n, op)}, false)[0].Err
	}
	additions := func(want error) {
		t.Helper()
		users := []auth.UserChange{user("a", credential("secret"))}
		quotas := [][]quota.Change{produceQuota("a", 1000)}
		wantErr(t, "a topic", c.CreateTopics(ctx, []NewTopic{topic("t")}, false)[0].Err, want)
		wantErr(t, "a user", c.ChangeUsers(ctx, users)[0].Err, want)
		wantErr(t, "an ACL", c.CreateACLs(ctx, []auth.ACL{readACL("t")})[0].Err, want)
		wantErr(t, "a quota", c.ChangeQuotas(ctx, quotas, false)[0].Err, want)
		wantErr(t, "a config", alter(2, set(heartbeatConfig, "5000")), want)
	}
	wantErr(t, "the first config", alter(1, set(heartbeatConfig, "5000")), nil)
	additions(ErrPolicy)
	wantErr(t, "a value of the same size", alter(1, set(heartbeatConfig, "6000")), nil)
	wantErr(t, "a removal", alter(1, unset(heartbeatConfig)), nil)
	additions(nil)
}
