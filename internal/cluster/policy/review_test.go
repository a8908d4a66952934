package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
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
		got := NewSet(p).Ledger(slices.Values(existing), Brokers{}).Review().Check(topic(name, 1, c.after))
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

func TestNamesAndReplicas(t *testing.T) {
	s := NewSet(Policy{Prefix: "a.", Owner: "ann", NamePattern: `a\.[a-z]+`, MinReplicationFactor: 3})
	r := s.Ledger(slices.Values([]Topic{{Name: "a.OLD", Partitions: 1, Replicas: 1}}), Brokers{}).Review()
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
		expect(t, fmt.Sprint(c.next), s.Ledger(slices.Values(c.existing), Brokers{}).Review().Check(c.next), c.want)
	}
}

func TestTheChangesOfOneRequestShareTheBudgets(t *testing.T) {
	r := NewSet(Policy{Prefix: "a", MaxPartitions: 3}).Ledger(slices.Values([]Topic{}), Brokers{}).Review()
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
		expect(t, fmt.Sprint(c.node, " ", c.next), s.Ledger(slices.Values(topics), brokers).Review().CheckBroker(c.node, configs(c.next)), c.want)
	}

	// Each of these two changes is allowed alone.
	r := s.Ledger(slices.Values([]Topic{topic("a", 1, "retention.ms=5")}), brokers).Review()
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
	reports := s.Ledger(slices.Values(topics), Brokers{Dynamic: map[int32]map[string]string{1: configs("log.roll.ms=5")}}).Reports()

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

func TestALongerPrefixKeepsWhatAByteBudgetNeeds(t *testing.T) {
	team := Policy{Prefix: "a", MaxBytes: 1000, Exempt: []string{".*-changelog"}, Defaults: configs("retention.bytes=5 segment.ms=7")}
	s := NewSet(Policy{Prefix: AllTopics, MaxBytes: 2000}, team, Policy{Prefix: "a.legacy"}, Policy{Prefix: "a.own", MaxBytes: 10})
	for _, c := range []struct{ name, set, defaults, want string }{
		{"a.legacy", "", "retention.bytes=5", ""},
		{"a.legacy-changelog", "cleanup.policy=compact", "", ""},
		{"a.own-changelog", "cleanup.policy=compact", "retention.bytes=5", `max_bytes of the policy for "a.own"`},
	} {
		if got := s.WithDefaults(c.name, nil); !maps.Equal(got, configs(c.defaults)) {
			t.Errorf("%s gets the defaults %v, want %q", c.name, got, c.defaults)
		}
		next := Topic{Name: c.name, Partitions: 1, Configs: s.WithDefaults(c.name, configs(c.set))}
		expect(t, c.name, s.Ledger(slices.Values([]Topic{}), Brokers{}).Review().Check(next), c.want)
	}
}
