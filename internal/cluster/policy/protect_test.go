package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestProtectedRetention(t *testing.T) {
	p := Policy{Prefix: "a", Protect: []Protection{Retention}, Exempt: []string{".*-changelog"}}
	const compact = "cleanup.policy=compact "
	changes := []configChange{
		{"", "retention.ms=-1", ""},
		{"", compact, "cleanup.policy is delete today, and is protected from a change to compact"},
		{"", "cleanup.policy=", ""},
		{"", "retention.ms=1000", "retention.ms is 7d today, and is protected from a reduction to 1s"},
		{"retention.ms=-1", "", "retention.ms is unlimited today"},
		{"", "retention.bytes=1024", "retention.bytes is unlimited today"},
		{"", "retention.bytes=-5", ""},
		{compact, "cleanup.policy=compact,delete", "retention.ms is unlimited today"},
		{compact, compact + "retention.ms=1", ""},
		{compact + "min.compaction.lag.ms=5", compact, "min.compaction.lag.ms is 5 today"},
		{compact, compact + "delete.retention.ms=5", "delete.retention.ms is 1d today"},
		{"remote.storage.enable=true", "", "disabling remote.storage.enable deletes records"},
		{"remote.storage.enable=true", "remote.storage.enable=true local.retention.ms=1", ""},
	}
	expectChanges(t, p, "a", changes)
	expectChanges(t, p, "a-changelog", []configChange{{"", "retention.ms=1000", ""}, {"", compact, ""}})

	for _, name := range config.Topics.Names(func(d *config.Def) bool { return d.LosesData }) {
		if !slices.ContainsFunc(changes, func(c configChange) bool { return strings.Contains(c.want, name) }) {
			t.Errorf("%s can delete records: protect topics from that in protect.go, and add a case here", name)
		}
	}
}

func TestProtectedCleanupPolicy(t *testing.T) {
	p := Policy{Prefix: "a", Protect: []Protection{CleanupPolicy}, Exempt: []string{".*-changelog"}}
	for _, name := range []string{"a", "a-changelog"} {
		expectChanges(t, p, name, []configChange{
			{"cleanup.policy=compact", "", "protected from a change to delete"},
			{"cleanup.policy=compact", "cleanup.policy=compact,delete", "protected from a change to compact,delete"},
			{"cleanup.policy=delete,compact", "cleanup.policy=compact,delete,delete", ""},
			{"", "cleanup.policy=delete retention.ms=1", ""},
		})
	}
}

// Otherwise a protected topic that breaks its policy could never comply.
func TestProtectionsGiveWayAsFarAsThePolicyDemands(t *testing.T) {
	bounded := Policy{Prefix: "a", Protect: Protections, Bounds: map[string]Bound{"retention.ms": {Max: "5000"}}}
	expectChanges(t, bounded, "a", []configChange{
		{"", "retention.ms=9000", ""},
		{"", "retention.ms=5000", ""},
		{"", "retention.ms=4999", "to meet the policy, it may fall to 5s"},
		{"retention.ms=5000", "retention.ms=4999", "protected from a reduction"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.ms=5000", ""},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.ms=1", "protected from a reduction"},
		{"cleanup.policy=compact", "retention.ms=5000", "protected from a change to delete"},
	})

	deleting := Policy{Prefix: "a", Protect: Protections, Bounds: map[string]Bound{"cleanup.policy": {Allowed: []string{"delete"}}}}
	expectChanges(t, deleting, "a", []configChange{{"cleanup.policy=compact", "retention.ms=-1", ""}})

	budgeted := Policy{Prefix: "a", Protect: Protections, MaxBytes: 1000}
	expectChanges(t, budgeted, "a", []configChange{{"", "retention.bytes=1000", "protected from a reduction"}})

	budgeted.Bounds = map[string]Bound{"retention.bytes": {Max: "100"}}
	expectChanges(t, budgeted, "a", []configChange{
		{"", "retention.bytes=100", ""},
		{"", "retention.bytes=99", "it may fall to 100"},
	})
}

func TestATopicWithoutALimitCanTakeTheDefaultThatMeetsTheBudget(t *testing.T) {
	p := Policy{Prefix: "a", Protect: Protections, MaxBytes: 1000, Defaults: configs("retention.bytes=100")}
	expectChanges(t, p, "a", []configChange{
		{"", "retention.bytes=100", ""},
		{"", "retention.bytes=99", "it may fall to 100"},
		{"retention.bytes=200", "retention.bytes=100", "protected from a reduction"},
	})

	r := NewSet(p).Ledger(slices.Values([]Topic{topic("a", 50, "")}), Brokers{}).Review()
	expect(t, "the default exceeds the budget", r.Check(topic("a", 50, "retention.bytes=100")), "")
	expect(t, "more than the default", r.Check(topic("a", 50, "retention.bytes=101")), "may take 100")

	p.MaxBytes = 0
	expectChanges(t, p, "a", []configChange{{"", "retention.bytes=100", "protected from a reduction"}})
}

// A topic with many partitions and next to no bytes lowers the equal share of the budget.
func TestAMemberCannotLowerTheFloorOfAProtectedRetention(t *testing.T) {
	p := Policy{Prefix: "a", MaxBytes: 100 << 30, Protect: []Protection{Retention}}
	r := NewSet(p).Ledger(slices.Values([]Topic{topic("a.ledger", 2, "")}), Brokers{}).Review()
	shrunk := topic("a.ledger", 2, fmt.Sprint("retention.bytes=", 128<<20))
	expect(t, "before", r.Check(shrunk), "protected from a reduction")

	filler := topic("a.filler", 1000, "retention.bytes=1")
	if r.Check(filler) == nil {
		r.Accept(filler)
	}
	expect(t, "after a topic with many partitions", r.Check(shrunk), "protected from a reduction")
}

// Team b gives its old topic a first limit, which takes the shared budget over its limit. Team a's topic has always
// complied.
func TestAnotherTeamCannotSwitchOffAProtection(t *testing.T) {
	set := NewSet(Policy{Prefix: AllTopics, MaxBytes: 1000 << 30}, Policy{Prefix: "a", Protect: []Protection{Retention}})
	existing := []Topic{topic("a.ledger", 1, fmt.Sprint("retention.bytes=", 500<<30)), topic("b.old", 99, "")}
	r := set.Ledger(slices.Values(existing), Brokers{}).Review()
	shrunk := topic("a.ledger", 1, fmt.Sprint("retention.bytes=", 10<<30))
	expect(t, "before", r.Check(shrunk), "protected from a reduction")

	limited := topic("b.old", 99, fmt.Sprint("retention.bytes=", 10<<30))
	if r.Check(limited) == nil {
		r.Accept(limited)
	}
	expect(t, "after the other team's change", r.Check(shrunk), "protected from a reduction")
}

// Adding delete without retention.bytes brings the table no closer to the budget, and deletes its old keys.
func TestAProtectedCleanupPolicyGivesWayOnlyToAChangeThatComplies(t *testing.T) {
	p := Policy{Prefix: "a", MaxBytes: 100 << 30, Protect: []Protection{CleanupPolicy}}
	expectChanges(t, p, "a.table", []configChange{
		{"cleanup.policy=compact", "cleanup.policy=compact,delete", "is protected"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.ms=1", "is protected"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.bytes=1", "is protected"},
	})

	p.Bounds = map[string]Bound{"retention.bytes": {Max: "100"}}
	expectChanges(t, p, "a.table", []configChange{
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.ms=1", "is protected"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.bytes=101", "is protected"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete retention.bytes=100", ""},
	})
}

func TestKeptJobsAreProtectedLikeTheRetention(t *testing.T) {
	s := NewSet(Policy{Prefix: "a", Protect: []Protection{Retention}, Exempt: []string{"a.free"}, Bounds: map[string]Bound{"retention.ms": {Max: "172800000"}}})
	existing := []Topic{topic("a", 1, "retention.ms=1000"), topic("a.free", 1, "retention.ms=1000"), topic("a.long", 1, "retention.ms=86400000")}
	r := s.Ledger(slices.Values(existing), Brokers{}).Review()
	for _, c := range []configChange{
		{"a.long:1h,a.deleted:1d", "", ""},
		{"a.long:2d", "", "protected from a reduction to 1d"},
		{"a:1d", "", "share.keep.unfinished keeps, retention.ms is 1d today"},
		{"a:2d", "a:1d", "protected from a reduction to 1d"},
		{"a:9d", "a:2d", ""},
		{"a:1d,a.free:1d,b:1d", "a:2d", ""},
	} {
		expect(t, c.before+" to "+c.after, r.CheckReleasedJobs(c.before, c.after), c.want)
	}
}

func TestAPolicyBoundsTheRetentionOfDelayedJobs(t *testing.T) {
	bounds := map[string]Bound{"retention.ms": {Max: "172800000"}}
	s := NewSet(Policy{Prefix: "a", Exempt: []string{"a.free"}, Bounds: bounds}, Policy{Prefix: "b"})
	for topic, hours := range map[string]float64{"a": 48, "a.free": 0, "b": 0, "c": 0} {
		if got := s.MaxRetention(topic); got.Hours() != hours {
			t.Errorf("%s: %v, want %v hours", topic, got, hours)
		}
	}
}
