package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// configs reads words of the form NAME=VALUE.
func configs(words string) map[string]string {
	all := map[string]string{}
	for word := range strings.FieldsSeq(words) {
		name, value, _ := strings.Cut(word, "=")
		all[name] = value
	}
	return all
}

func topic(name string, partitions int, set string) Topic {
	return Topic{Name: name, Partitions: partitions, Replicas: 3, Configs: configs(set)}
}

// expect checks that a violation's message has a text, or that there is no violation if want is empty.
func expect(t *testing.T, what string, got *Violation, want string) {
	t.Helper()
	switch {
	case got == nil && want != "":
		t.Errorf("%s: allowed, want %q", what, want)
	case got != nil && (want == "" || !strings.Contains(got.Error(), want)):
		t.Errorf("%s: got %q, want %q", what, got.Error(), want)
	}
}

// created stands for the configs of a topic that does not exist yet.
const created = "(new)"

type configChange struct{ before, after, want string }

// expectChanges checks changes of one topic with one partition.
func expectChanges(t *testing.T, p Policy, name string, changes []configChange) {
	t.Helper()
	if err := p.Check(); err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		var existing []Topic
		if c.before != created {
			existing = append(existing, topic(name, 1, c.before))
		}
		got := NewSet(p).Review(slices.Values(existing), Brokers{}).Check(topic(name, 1, c.after))
		expect(t, fmt.Sprintf("%s from %q to %q", name, c.before, c.after), got, c.want)
	}
}

func TestBoundsApplyToEffectiveValues(t *testing.T) {
	p := Policy{Prefix: "a", Exempt: []string{".*-changelog"}, Bounds: map[string]Bound{
		"retention.ms": {Min: "1000", Max: "5000"}, "segment.bytes": {Max: "1073741824"}, "min.cleanable.dirty.ratio": {Min: "0.25"},
		"write.caching": {Allowed: []string{"false"}},
	}}
	expectChanges(t, p, "a", []configChange{
		{created, "retention.ms=5000", ""},
		{created, "retention.ms=1000", ""},
		{created, "retention.ms=5001", "retention.ms must be 1s to 5s, not 5001"},
		{created, "retention.ms=999", "not 999"},
		{created, "", "not 7d"},
		{created, "retention.ms=-1", "not unlimited"},
		{created, "retention.ms=5000 cleanup.policy=compact", "not unlimited (cleanup.policy lacks delete)"},
		{created, "retention.ms=5000 cleanup.policy=", "not unlimited"},
		{created, "retention.ms=5000 cleanup.policy=compact,delete", ""},
		{created, "retention.ms=5000 internal.segment.bytes=2000000000", "segment.bytes must be at most 1GiB"},
		{created, "retention.ms=5000 min.cleanable.dirty.ratio=1e-1", "at least 0.25"},
		{created, "retention.ms=5000 write.caching=TRUE", "write.caching must be false, not true"},
		{created, "retention.ms=5000 write.caching=False", ""},
		{"retention.ms=5000", "", "not 7d, and is 5s today"},

		// A topic that breaks a bound may stay as it is, or come closer.
		{"retention.ms=9000", "retention.ms=9000 segment.ms=5", ""},
		{"retention.ms=9000", "retention.ms=8000", ""},
		{"retention.ms=9000", "retention.ms=9001", "is 9s today"},
		{"retention.ms=9000", "retention.ms=1", "not 1,"},
		{"retention.ms=-1", "retention.ms=9000", ""},
		{"retention.ms=1", "retention.ms=2", ""},
		{"write.caching=true", "write.caching=true retention.ms=5000", ""},
	})
	expectChanges(t, p, "a-changelog", []configChange{
		{created, "cleanup.policy=compact", ""},
		{created, "cleanup.policy=compact write.caching=true", "write.caching must be false"},
	})
}

func TestBoundsOfListsAndLocalRetention(t *testing.T) {
	expectChanges(t, Policy{Prefix: "a", Bounds: map[string]Bound{"cleanup.policy": {Allowed: []string{"delete"}}}}, "a", []configChange{
		{created, "", ""},
		{created, "cleanup.policy=delete,compact", "must be delete, not compact,delete"},
		{created, "cleanup.policy=", "not empty"},
		{"cleanup.policy=compact", "cleanup.policy=compact,delete", ""},
	})

	const tiered = "remote.storage.enable=true "
	expectChanges(t, Policy{Prefix: "a", Bounds: map[string]Bound{"local.retention.ms": {Max: "5000"}}}, "a", []configChange{
		{created, tiered + "local.retention.ms=5000", ""},
		{created, tiered + "retention.ms=5000", ""},
		{created, tiered, "not 7d"},
		{created, "local.retention.ms=5000", "not 7d"},
		{created, tiered + "local.retention.ms=5000 remote.log.copy.disable=true", "not 7d"},
	})
}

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

	budgeted := NewSet(Policy{Prefix: "a", Protect: Protections, MaxBytes: 1000})
	r := budgeted.Review(slices.Values([]Topic{topic("a1", 2, ""), topic("a2", 8, "retention.bytes=500")}), Brokers{})
	expect(t, "below its share", r.Check(topic("a1", 2, "retention.bytes=99")), "it may fall to 100")
	for _, next := range []Topic{topic("a1", 2, "retention.bytes=100"), topic("a2", 8, "retention.bytes=100")} {
		expect(t, "to its share", r.Check(next), "")
		r.Accept(next)
	}
	expect(t, "within the budget", r.Check(topic("a2", 8, "retention.bytes=99")), "protected from a reduction")
}

func TestNamesAndReplicas(t *testing.T) {
	s := NewSet(Policy{Prefix: "a.", Owner: "ann", NamePattern: `a\.[a-z]+`, MinReplicationFactor: 3})
	r := s.Review(slices.Values([]Topic{{Name: "a.OLD", Partitions: 1, Replicas: 1}}), Brokers{})
	expect(t, "a good name", r.Check(topic("a.b", 1, "")), "")
	expect(t, "a bad name", r.Check(topic("a.b2", 1, "")),
		`topic "a.b2" would violate the rule name_pattern of the policy for "a.": the name must match a\.[a-z]+; the policy's owner is ann`)
	expect(t, "too few replicas", r.Check(Topic{Name: "a.b", Partitions: 1, Replicas: 2}), "at least 3, not 2")
	expect(t, "an old topic's configs", r.Check(Topic{Name: "a.OLD", Partitions: 1, Replicas: 1, Configs: configs("segment.ms=5")}), "")
	expect(t, "more partitions with too few replicas", r.Check(Topic{Name: "a.OLD", Partitions: 2, Replicas: 1}), "at least 3, not 1")
}

func TestBudgets(t *testing.T) {
	s := NewSet(Policy{Prefix: "a", MaxPartitions: 10, MaxBytes: 1000, Exempt: []string{".*-changelog"}}, Policy{Prefix: "a.b", MaxPartitions: 3})
	within := []Topic{topic("a1", 4, "retention.bytes=100"), topic("a.b1", 2, "retention.bytes=100"), topic("other", 99, "")}
	over := []Topic{topic("a1", 20, "retention.bytes=100"), topic("a2", 1, "")}
	for _, c := range []struct {
		existing []Topic
		next     Topic
		want     string
	}{
		{within, topic("a2", 4, "retention.bytes=100"), ""},
		{within, topic("a2", 5, "retention.bytes=1"), `max_partitions of the policy for "a": the budget is 10 partitions, 6 are in use, and the request adds 5`},
		{within, topic("a2", 4, "retention.bytes=101"), "is 1000, 600 are in use, and the request adds 404"},
		{within, topic("a2", 4, "retention.bytes=4611686018427387904"), "max_bytes"},
		{within, topic("a2", 1, "retention.bytes=9223372036854775807"), "needs retention.bytes"},
		{within, topic("a2", 1, ""), "needs retention.bytes"},
		{within, topic("a2", 1, "retention.bytes=1 cleanup.policy=compact"), "needs retention.bytes"},
		{within, topic("a1", 4, ""), "needs retention.bytes"},
		{within, topic("a1", 4, "retention.bytes=200"), ""},
		{within, topic("a1", 8, "retention.bytes=100"), ""},
		{within, topic("a1", 9, "retention.bytes=100"), "max_partitions"},
		{within, topic("a-changelog", 4, "cleanup.policy=compact"), ""},
		{within, topic("a-changelog", 5, "cleanup.policy=compact"), "max_partitions"},

		// The budgets of all matching prefixes apply.
		{within, topic("a.b2", 2, "retention.bytes=1"), `max_partitions of the policy for "a.b"`},
		{within, topic("a.b2", 1, "retention.bytes=401"), `max_bytes of the policy for "a"`},

		// Topics over a budget may stay as they are, or come closer.
		{over, topic("a1", 20, "retention.bytes=100 segment.ms=5"), ""},
		{over, topic("a1", 20, "retention.bytes=99"), ""},
		{over, topic("a1", 20, "retention.bytes=101"), "max_bytes"},
		{over, topic("a2", 1, "segment.ms=5"), ""},
		{over, topic("a2", 1, "retention.bytes=47"), ""},
		{over, topic("a2", 1, "retention.bytes=48"), "a topic without a limit may take 47"},
		{over[1:], topic("a2", 1, "retention.bytes=1000"), ""},
		{over[1:], topic("a2", 1, "retention.bytes=5000"), "max_bytes"},
		{over[1:], topic("a2", 2, ""), "needs retention.bytes"},
	} {
		expect(t, fmt.Sprint(c.next), s.Review(slices.Values(c.existing), Brokers{}).Check(c.next), c.want)
	}
}

func TestTheChangesOfOneRequestShareTheBudgets(t *testing.T) {
	r := NewSet(Policy{Prefix: "a", MaxPartitions: 3}).Review(slices.Values([]Topic{}), Brokers{})
	for i, want := range []string{"", "", "", "3 are in use"} {
		next := topic(fmt.Sprint("a", i), 1, "")
		expect(t, next.Name, r.Check(next), want)
		r.Accept(next)
	}
}

func TestBrokerDefaults(t *testing.T) {
	s := NewSet(
		Policy{Prefix: "a", Bounds: map[string]Bound{"retention.ms": {Max: "3600000"}}},
		Policy{Prefix: "b", MaxBytes: 1000},
		Policy{Prefix: "c", Protect: []Protection{Retention}})
	topics := []Topic{topic("a", 1, ""), topic("b1", 2, ""), topic("b2", 2, ""), topic("c", 1, "retention.bytes=-1")}
	const today = "log.retention.bytes=100 "
	brokers := Brokers{Static: configs("log.retention.hours=1"), Dynamic: map[int32]map[string]string{-1: configs(today)}}
	for _, c := range []struct {
		node       int32
		next, want string
	}{
		{-1, today + "log.roll.ms=5", ""},
		{-1, today + "log.retention.ms=3600001", `topic "a" would violate the rule bounds`},
		{-1, today + "log.cleanup.policy=compact", `topic "a" would violate the rule bounds`},
		{-1, today + "log.retention.ms=1000", `topic "c" would violate the rule protect`},
		{-1, "log.retention.bytes=250", ""},
		{-1, "log.retention.bytes=251", "400 are in use, and the new default makes that 1004"},
		{-1, "", "needs retention.bytes"},
		{2, "log.retention.ms=-1", `topic "a" would violate the rule bounds`},
		{2, "log.retention.bytes=251", "max_bytes"},
	} {
		expect(t, fmt.Sprint(c.node, " ", c.next), s.Review(slices.Values(topics), brokers).CheckBroker(c.node, configs(c.next)), c.want)
	}

	// Each of these two changes is allowed alone.
	r := s.Review(slices.Values([]Topic{topic("a", 1, "retention.ms=5")}), brokers)
	expect(t, "unsetting", r.Check(topic("a", 1, "")), "")
	expect(t, "one node's default", r.CheckBroker(2, configs("log.retention.ms=-1")), "")
	r.AcceptBroker(2, configs("log.retention.ms=-1"))
	expect(t, "unsetting afterwards", r.Check(topic("a", 1, "")), "not unlimited")
}

func TestReportsListWhatExistingTopicsBreak(t *testing.T) {
	s := NewSet(Policy{
		Prefix: "a", NamePattern: "[a-z]+", MinReplicationFactor: 3, MaxPartitions: 5, MaxBytes: 100,
		Bounds: map[string]Bound{"retention.ms": {Max: "604800000"}},
	}, Policy{Prefix: "b"})
	topics := []Topic{
		topic("agood", 5, "retention.bytes=30"), topic("b", 1, ""), topic("c", 1, ""),
		{Name: "aBAD", Partitions: 1, Replicas: 1, Configs: configs("retention.ms=-1")},
	}
	reports := s.Reports(slices.Values(topics), Brokers{Dynamic: map[int32]map[string]string{1: configs("log.roll.ms=5")}})

	var got []string
	for _, v := range reports[0].Violations {
		got = append(got, v.Topic+" "+v.Rule)
	}
	want := []string{" max_partitions", " max_bytes", "aBAD name_pattern", "aBAD min_replication_factor", "aBAD bounds", "aBAD max_bytes"}
	if !slices.Equal(got, want) || reports[0].Usage != (Usage{Topics: 2, Partitions: 6, Bytes: 150}) {
		t.Errorf("got %q and %+v, want %q", got, reports[0].Usage, want)
	}
	if len(reports) != 2 || reports[1].Violations != nil || reports[1].Usage.Topics != 1 {
		t.Errorf("got %+v", reports)
	}
}
