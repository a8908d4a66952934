package metadata

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/policy"
)

func putPolicyTopic(b *Builder, name string, configs map[string]string) {
	t := &Topic{Name: name, Configs: configs, Partitions: []*Partition{{Group: b.TakeGroup()}}}
	copy(t.ID[:], fmt.Sprint(t.Partitions[0].Group))
	b.PutTopic(t)
}

func TestATrackerFollowsEveryChange(t *testing.T) {
	b := NewBuilder(Empty())
	limited := map[string]string{"retention.bytes": "60"}
	var tracker PolicyTracker
	for i, change := range []func(){
		func() { putPolicyTopic(b, "a1", nil) },
		func() { b.PutPolicies(policy.NewSet(policy.Policy{Prefix: "a", MaxBytes: 100})) },
		func() { putPolicyTopic(b, "a2", limited) },
		func() { b.PutBrokerConfigs(-1, map[string]string{"log.retention.bytes": "7"}) },
		func() { putPolicyTopic(b, "a1", limited) },
		func() {
			b.DeleteTopic(b.Topic("a1"))
			putPolicyTopic(b, "b", nil)
		},
		func() { tracker.Ledger(b, nil).Review().Accept(policy.Topic{Name: "a.dry-run", Partitions: 9}) },
		func() { b.PutPolicies(nil) },
	} {
		change()
		got := tracker.Ledger(b, nil).Reports()
		if want := new(PolicyTracker).Ledger(b, nil).Reports(); !reflect.DeepEqual(got, want) {
			t.Errorf("after change %d: got %+v, want %+v", i, got, want)
		}
	}
}

// rejection returns a function that decides one request among a number of topics, as the controller does.
func rejection(tb testing.TB, topics int) func() {
	b := NewBuilder(Empty())
	b.PutPolicies(policy.NewSet(policy.Policy{Prefix: "payments.", MaxPartitions: 10, MaxBytes: 1 << 50, Exempt: []string{
		".*-(repartition|changelog)", "(?i).*-subscription-(registration|response).*", `payments\.connect-(configs|offsets|status)`,
	}}))
	for i := range topics {
		putPolicyTopic(b, fmt.Sprint("payments.cards.authorizations.v", i), map[string]string{"retention.bytes": "1000"})
	}

	var tracker PolicyTracker
	tracker.Ledger(b, nil)
	return func() {
		if tracker.Ledger(b, nil).Review().Check(policy.Topic{Name: "payments.typo", Partitions: 1}) == nil {
			tb.Error("a topic beyond the budget was allowed")
		}
	}
}

// The leader decides one request at a time, so it must not examine every topic for each.
func TestADecisionDoesNotExamineUnchangedTopics(t *testing.T) {
	const topics = 2000
	if allocations := testing.AllocsPerRun(5, rejection(t, topics)); allocations > topics/4 {
		t.Errorf("one decision among %d topics allocates %.0f times", topics, allocations)
	}
}

func BenchmarkRejectionAmong20000Topics(b *testing.B) {
	decide := rejection(b, 20_000)
	b.ReportAllocs()
	for b.Loop() {
		decide()
	}
}
