package controller

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/testutil/long"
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

// Topics, users and entities that exist can grow to a multiple of their size.
func TestNothingGrowsInAFullImage(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.ImageBytes = 10_000 })
	c, ctx := fc.ctl(1), testContext(t)
	password := func(m auth.Mechanism, salt int) error {
		made := auth.FromSalted(m, make([]byte, salt), []byte("secret"), auth.MinIterations)
		return c.ChangeUsers(ctx, []auth.UserChange{{User: "a", Mechanism: m, Credential: made}})[0].Err
	}
	limit := func(k quota.Kind, value float64) error {
		change := quota.Change{Entity: quota.Entity{User: quota.Named("a")}, Kind: k, Value: value}
		return c.ChangeQuotas(ctx, [][]quota.Change{{change}}, false)[0].Err
	}
	alter := func(ch ConfigChange) error { return c.AlterConfigs(ctx, []ConfigChange{ch}, false)[0].Err }
	superUser := func(bytes int) error {
		op := set(config.SuperUsers, "User:"+strings.Repeat("u", bytes))
		return alter(ConfigChange{Resource: Resource{Type: ResourceBroker}, Ops: []config.Op{op}})
	}
	mustCreate(t, c, topic("t"))
	wantErr(t, "the user", password(auth.SCRAM256, 16), nil)
	wantErr(t, "the quota", limit(quota.ProduceRate, 1), nil)
	wantErr(t, "filling the image", alter(longGroup(1, set(heartbeatConfig, "5000"))), nil)

	wantErr(t, "a new password", password(auth.SCRAM256, 32), nil)
	wantErr(t, "another rate", limit(quota.ProduceRate, 2), nil)
	wantErr(t, "removing a quota that is not set", limit(quota.FetchRate, 0), nil)
	wantErr(t, "a short broker config", superUser(10), nil)
	for what, err := range map[string]error{
		"a long broker config": superUser(100_000),
		"a long salt":          password(auth.SCRAM256, 1000),
		"a further mechanism":  password(auth.SCRAM512, 16),
		"a further quota":      limit(quota.FetchRate, 1),
		"further partitions":   c.CreatePartitions(ctx, []NewPartitions{{Name: "t", Count: 100}}, false)[0].Err,
	} {
		if !errors.Is(err, ErrPolicy) {
			t.Errorf("%s: got %v, want %v", what, err, ErrPolicy)
		}
	}
}

// A batch takes its last item whole.
func TestAHugeItemIsRefused(t *testing.T) {
	c, ctx := newFakeCluster(t, testImage(1), 1).ctl(1), testContext(t)
	huge := strings.Repeat("0", 5<<20)
	big := topic("big")
	big.Configs = map[string]string{"leader.replication.throttled.replicas": "0:" + huge}
	changes := c.AlterConfigs(ctx, []ConfigChange{
		{Resource: Resource{Type: ResourceBroker}, Ops: []config.Op{set(config.SuperUsers, "User:"+huge)}},
		{Resource: Resource{Type: ResourceGroup, Name: huge}, Ops: []config.Op{set(heartbeatConfig, "5000")}},
	}, false)
	for i, err := range []error{changes[0].Err, changes[1].Err, c.CreateTopics(ctx, []NewTopic{big}, false)[0].Err} {
		if !errors.Is(err, ErrPolicy) {
			t.Errorf("item %d: got %v, want %v", i, err, ErrPolicy)
		}
	}
}

// longACLs returns n ACLs of 2 KiB for a topic.
func longACLs(topic string, n int) (acls []auth.ACL) {
	for i := range n {
		a := readACL(strings.Repeat(topic, 990))
		a.Principal = auth.User(fmt.Sprint(i, strings.Repeat("u", 1010)))
		acls = append(acls, a)
	}
	return acls
}

// One filter may select a full image of ACLs. An entry that does not fit into a message would reach
// no follower, and would hold up all later ones.
func TestDeletedACLsFitIntoAMessage(t *testing.T) {
	long.Test(t)
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.ImageBytes = 56 << 20 })
	c, ctx := fc.ctl(1), testContext(t)
	for _, acls := range [][]auth.ACL{longACLs("a", 4100), longACLs("b", 20_000), longACLs("c", 500), longACLs("d", 4100)} {
		wantErr(t, "ACLs", c.CreateACLs(ctx, acls)[len(acls)-1].Err, nil)
	}
	some := auth.Everything
	name := strings.Repeat("a", 990)
	some.Name = &name
	for _, r := range c.DeleteACLs(ctx, []auth.Filter{some, auth.Everything}) {
		wantErr(t, "a filter", r.Err, nil)
	}
	if left := c.machine.Image().ACLs.Len(); left > 0 || fc.size > transport.MaxBodyBytes {
		t.Errorf("%d ACLs are left. An entry has %d bytes, and a message %d", left, fc.size, transport.MaxBodyBytes)
	}
}

// The ACLs of a full image leave no room in a message for a batch of other commands.
func TestTheDeletionOfACLsBeginsABatch(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1).ctl(1)
	create := &controllerpb.AskCreateACLs{Acls: []*controllerpb.ACL{aclProto(readACL("t"))}}
	remove := &controllerpb.AskDeleteACLs{Filters: []*controllerpb.AskDeleteACLs_Filter{{}}}
	var queue []*request
	for _, ask := range []*controllerpb.Ask{
		{What: &controllerpb.Ask_CreateAcls{CreateAcls: create}},
		{What: &controllerpb.Ask_DeleteAcls{DeleteAcls: remove}},
	} {
		id := uuid.New()
		ask.Id = id[:]
		d, err := newDecision(ask, 1)
		wantErr(t, "a request", err, nil)
		queue = append(queue, &request{decision: d, done: make(chan struct{})})
	}
	if decided, rest := c.fill(newRound(c, c.machine.Image()), queue); len(decided) != 1 || len(rest) != 1 {
		t.Errorf("%d requests are in the batch, and %d wait", len(decided), len(rest))
	}
}

// A partition takes several times as many bytes in the image as in its command.
func TestTheLastBatchLeavesRoomForItsPartitions(t *testing.T) {
	long.Test(t)
	fc := newFakeCluster(t, testImage(9), 1)
	configs := map[string]string{"leader.replication.throttled.replicas": "0:" + strings.Repeat("0", 32_000)}
	topics := make([]NewTopic, 1800)
	for i := range topics {
		topics[i] = NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 9, Configs: configs}
	}
	first, last := topics[:1560], topics[1560:]
	mustCreate(t, fc.ctl(1), first...) // the image is nearly full
	for i := range 19 {
		last[i].Partitions = 10_000
	}
	wantErr(t, "a topic", fc.ctl(1).CreateTopics(testContext(t), last, false)[0].Err, nil)
	if size := len(fc.encodedAll(t)); size > transport.MaxBodyBytes {
		t.Errorf("the image has %d bytes, and a message %d", size, transport.MaxBodyBytes)
	}
}

// Earlier releases had no limit for the image, so their ACLs may be more than a message takes.
func TestTooManyACLsAreNotDeletedAtOnce(t *testing.T) {
	long.Test(t)
	img := testImage(1)
	img.ACLs = img.ACLs.With(append(longACLs("a", 17_000), longACLs("b", 17_000)...), nil)
	fc := newFakeCluster(t, img, 1)
	c, ctx := fc.ctl(1), testContext(t)
	if r := c.DeleteACLs(ctx, []auth.Filter{auth.Everything})[0]; !errors.Is(r.Err, ErrPolicy) || len(r.Deleted) > 0 {
		t.Errorf("%d ACLs are deleted by an entry of %d bytes, with the error %v", len(r.Deleted), fc.size, r.Err)
	}
	some := auth.Everything
	name := strings.Repeat("a", 990)
	some.Name = &name
	for _, r := range c.DeleteACLs(ctx, []auth.Filter{some, auth.Everything}) {
		wantErr(t, "a half", r.Err, nil)
	}
	if left := c.machine.Image().ACLs.Len(); left > 0 {
		t.Errorf("%d ACLs are left", left)
	}
}

// An answer repeats the names of its request, and no limit counts those that the leader remembers.
func TestRememberedAnswersAreBoundedInBytes(t *testing.T) {
	long.TestOrRace(t)
	fc := newFakeCluster(t, testImage(2), 2)
	keys := make([]TopicKey, 200)
	for i := range keys {
		keys[i].Name = fmt.Sprint(i, strings.Repeat("n", 32_000))
	}
	for range 3 {
		fc.mu.Lock()
		fc.lost[1] = 1
		fc.mu.Unlock()
		if err := fc.ctl(2).DeleteTopics(testContext(t), keys)[0].Err; !errors.Is(err, ErrUnknownTopic) {
			t.Fatalf("got %.100v", err)
		}
	}
	fc.ctl(1).Close()
	kept := 0
	for _, a := range fc.ctl(1).answers {
		kept += proto.Size(a.answer)
	}
	if kept == 0 || kept > 32<<20 {
		t.Errorf("the leader keeps %d bytes of answers", kept)
	}
}
