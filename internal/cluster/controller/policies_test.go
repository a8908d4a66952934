package controller

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// withPolicies returns a cluster of three nodes.
func withPolicies(t *testing.T, policies ...policy.Policy) *fakeCluster {
	fc := newFakeCluster(t, testImage(3), 3)
	for _, p := range policies {
		wantErr(t, "setting a policy", fc.ctl(2).SetPolicy(testContext(t), p, false), nil)
	}
	return fc
}

func TestPoliciesAreOnEveryNode(t *testing.T) {
	fc := withPolicies(t)
	ctx := testContext(t)
	p := policy.Policy{Prefix: "a", Owner: "ann", Bounds: map[string]policy.Bound{"retention.ms": {Max: "5"}}}

	wantErr(t, "a dry run", fc.ctl(2).SetPolicy(ctx, p, true), nil)
	wantErr(t, "a malformed policy", fc.ctl(2).SetPolicy(ctx, policy.Policy{Prefix: "a*"}, false), ErrInvalidRequest)
	wantErr(t, "deleting none", fc.ctl(2).DeletePolicy(ctx, "a", false), ErrInvalidRequest)
	if img := fc.ctl(1).machine.Image(); img.Policies != nil {
		t.Fatalf("nothing was set, and the image has %v", img.Policies.All())
	}

	wantErr(t, "setting", fc.ctl(2).SetPolicy(ctx, p, false), nil)
	img, err := DecodeImage(fc.encodedAll(t))
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := img.Policies.Get("a"); got.String() != p.String() {
		t.Errorf("the snapshot has %v", got)
	}

	wantErr(t, "deleting", fc.ctl(3).DeletePolicy(ctx, "a", false), nil)
	if left := fc.ctl(3).machine.Image().Policies; left != nil {
		t.Errorf("after the deletion: %v", left.All())
	}
}

func TestConcurrentRequestsStayWithinABudget(t *testing.T) {
	const budget = 7
	fc := withPolicies(t, policy.Policy{Prefix: "a", MaxPartitions: budget})

	var requests sync.WaitGroup
	for i := range 12 {
		requests.Go(func() {
			var topics []NewTopic
			for j := range 3 {
				topics = append(topics, NewTopic{Name: fmt.Sprintf("a-%d-%d", i, j), Partitions: 1, ReplicationFactor: 1})
			}
			fc.ctl(int32(1+i%3)).CreateTopics(testContext(t), topics, false)
		})
	}
	requests.Wait()

	if got := fc.ctl(1).machine.Image().Groups.Len(); got != budget {
		t.Errorf("%d partitions were created, want %d", got, budget)
	}
}

func TestANewTopicGetsItsPolicysDefaults(t *testing.T) {
	fc := withPolicies(t, policy.Policy{Prefix: "a", MinReplicationFactor: 3, Defaults: map[string]string{"retention.ms": "5", "segment.ms": "6"}})
	created := mustCreate(t, fc.ctl(1), NewTopic{Name: "a", Partitions: 1, ReplicationFactor: -1, Configs: map[string]string{"segment.ms": "7"}})
	configs := fc.ctl(1).machine.Image().Topics.At("a").Configs
	if created[0].ReplicationFactor != 3 || configs["retention.ms"] != "5" || configs["segment.ms"] != "7" {
		t.Errorf("got %+v with %v", created[0], configs)
	}
}

// Alone, each change is allowed.
func TestOneRequestCannotCombineAnUnsetConfigWithANewDefault(t *testing.T) {
	ofTopic := ConfigChange{Resource: Resource{ResourceTopic, "a"}, Ops: []config.Op{unset("retention.ms")}}
	ofBrokers := ConfigChange{Resource: Resource{ResourceBroker, ""}, Ops: []config.Op{set("log.retention.ms", "-1")}}
	for _, changes := range [][]ConfigChange{{ofTopic, ofBrokers}, {ofBrokers, ofTopic}} {
		fc := withPolicies(t, policy.Policy{Prefix: "a", Bounds: map[string]policy.Bound{"retention.ms": {Max: "604800000"}}})
		mustCreate(t, fc.ctl(1), NewTopic{Name: "a", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"retention.ms": "5"}})

		// A topic inherits a bounded config only from a cluster-wide default.
		inherited := ConfigChange{Resource: ofBrokers.Resource, Ops: []config.Op{set("log.retention.ms", "6")}}
		wantErr(t, "today's default", fc.ctl(1).AlterConfigs(testContext(t), []ConfigChange{inherited}, false)[0].Err, nil)

		results := fc.ctl(1).AlterConfigs(testContext(t), changes, false)
		wantErr(t, "the first change", results[0].Err, nil)
		wantErr(t, "the second change", results[1].Err, ErrPolicy)
	}
}

func TestARestoreBringsBackThePolicies(t *testing.T) {
	saved := metadata.Empty()
	saved.Policies = policy.NewSet(policy.Policy{Prefix: "a", MinReplicationFactor: 3})
	image, err := EncodeImage(saved)
	if err != nil {
		t.Fatal(err)
	}

	fc := withPolicies(t)
	wantErr(t, "the restore", fc.ctl(1).UseBucket(testContext(t), image), nil)
	err = fc.ctl(1).CreateTopics(testContext(t), []NewTopic{{Name: "a", Partitions: 1, ReplicationFactor: 1}}, false)[0].Err
	if !strings.Contains(fmt.Sprint(err), "min_replication_factor") {
		t.Errorf("got %v", err)
	}
}

func TestPoliciesExemptTheInternalTopics(t *testing.T) {
	for _, name := range []string{metadata.OffsetsTopic, metadata.TransactionTopic, metadata.SchemasTopic} {
		if (policy.Policy{Prefix: policy.AllTopics}).Matches(name) {
			t.Errorf("a policy applies to %s", name)
		}
	}
}

func TestAnUnsetConfigGetsThePolicysDefault(t *testing.T) {
	c := withPolicies(t, policy.Policy{Prefix: "archive.", Defaults: map[string]string{"retention.ms": "7776000000"}}).ctl(1)
	own := map[string]string{"retention.ms": "-1", "segment.ms": "60000"}
	mustCreate(t, c, NewTopic{Name: "archive.orders", Partitions: 1, ReplicationFactor: 1, Configs: own})

	change := ConfigChange{Resource: Resource{ResourceTopic, "archive.orders"}, Ops: []config.Op{unset("retention.ms"), unset("segment.ms")}}
	wantErr(t, "unsetting", c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err, nil)
	if got := c.machine.Image().Topics.At("archive.orders").Configs; len(got) != 1 || got["retention.ms"] != "7776000000" {
		t.Errorf("the configs are %v", got)
	}
}
