package policy

import (
	"maps"
	"strings"
	"testing"
)

func TestCheckRejectsMalformedPolicies(t *testing.T) {
	bound := func(name string, b Bound) Policy { return Policy{Prefix: "a", Bounds: map[string]Bound{name: b}} }
	for _, c := range []struct {
		policy Policy
		want   string // part of the error, or "" for none
	}{
		{Policy{Prefix: "a."}, ""},
		{Policy{Prefix: AllTopics}, ""},
		{Policy{}, "not a prefix"},
		{Policy{Prefix: "a.*"}, "without a wildcard"},
		{Policy{Prefix: "a", Owner: "x\x1b[2J"}, "owner must be one line"},
		{Policy{Prefix: "a", Description: strings.Repeat("x", 501)}, "description must be one line"},
		{Policy{Prefix: "a", NamePattern: "a("}, "name_pattern"},
		{Policy{Prefix: "a", Exempt: []string{"*-changelog"}}, "such as '.*-changelog'"},
		{Policy{Prefix: "a", Exempt: []string{""}}, "none of them empty"},
		{Policy{Prefix: "a", MaxBytes: -1}, "can't be negative"},
		{Policy{Prefix: "a", Protect: []Protection{"delete"}}, "protect takes deletion"},
		{bound("retention.sm", Bound{Max: "1"}), "Unknown topic config name"},
		{bound("retention.ms", Bound{}), "give it min, max or both"},
		{bound("retention.ms", Bound{Allowed: []string{"1"}}), "give it min, max or both"},
		{bound("retention.ms", Bound{Max: "soon"}), "not a whole number"},
		{bound("retention.ms", Bound{Min: "2", Max: "1"}), "above its maximum"},
		{bound("retention.ms", Bound{Min: "2", Max: "-1"}), ""},
		{bound("min.cleanable.dirty.ratio", Bound{Min: "0.5", Max: "0.25"}), "above its maximum"},
		{bound("cleanup.policy", Bound{Max: "delete"}), "list its allowed values"},
		{bound("cleanup.policy", Bound{Allowed: []string{"compact,delete"}}), "each allowed element on its own"},
		{bound("compression.type", Bound{Allowed: []string{"zip"}}), "must be one of"},
		{Policy{Prefix: "a", Defaults: map[string]string{"retention.ms": "x"}}, "defaults: Invalid value"},
		{Policy{Prefix: "a", Defaults: map[string]string{"retention.ms": "-1"}, Bounds: map[string]Bound{"retention.ms": {Max: "1000"}}},
			"the default retention.ms=unlimited is outside its bound, which is at most 1s"},
	} {
		if got := text(c.policy.Check()); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%v: got %q, want %q", c.policy, got, c.want)
		}
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestTheLongestPrefixDecides(t *testing.T) {
	s := NewSet(Policy{Prefix: AllTopics}, Policy{Prefix: "a"}, Policy{Prefix: "a.b."})
	for topic, want := range map[string]string{
		"a": "a", "a.b": "a", "a.b.": "a.b.", "a.b.c": "a.b.", "b": AllTopics,
		"__consumer_offsets": "", "__transaction_state": "", "_schemas": "", "__other": AllTopics,
	} {
		if p, _ := s.For(topic); p.Prefix != want {
			t.Errorf("%s has the policy for %q, want %q", topic, p.Prefix, want)
		}
	}
}

func TestASetNeverChanges(t *testing.T) {
	var none *Set
	one := none.With(Policy{Prefix: "a", Owner: "ann"})
	two := one.With(Policy{Prefix: "b"}).With(Policy{Prefix: "a", Owner: "bob"})
	if p, _ := one.Get("a"); one.Len() != 1 || p.Owner != "ann" || two.All()[0].Owner != "bob" {
		t.Errorf("got %v and %v", one.All(), two.All())
	}
	if two.Without("a").Without("b") != nil || two.Len() != 2 {
		t.Errorf("after two deletions, the original has %v", two.All())
	}
}

func TestExemptTopicsGetNoDefaultThatDeletesRecords(t *testing.T) {
	s := NewSet(Policy{Prefix: "a", Exempt: []string{".*-repartition"}, Defaults: configs("retention.bytes=5 cleanup.policy=delete segment.ms=7")})
	for _, c := range []struct{ topic, set, want string }{
		{"a", "", "retention.bytes=5 cleanup.policy=delete segment.ms=7"},
		{"a", "retention.bytes=6", "retention.bytes=6 cleanup.policy=delete segment.ms=7"},
		{"a-repartition", "retention.ms=-1", "retention.ms=-1 segment.ms=7"},
		{"b", "retention.ms=1", "retention.ms=1"},
	} {
		if got := s.WithDefaults(c.topic, configs(c.set)); !maps.Equal(got, configs(c.want)) {
			t.Errorf("%s with %q: got %v, want %s", c.topic, c.set, got, c.want)
		}
	}
}

func TestRulesWithoutConfigs(t *testing.T) {
	s := NewSet(Policy{
		Prefix: "a", Protect: []Protection{Deletion, Truncation}, Exempt: []string{".*-repartition"}, MinReplicationFactor: 3,
		Bounds: map[string]Bound{"retention.ms": {Max: "86400000"}},
	}, Policy{Prefix: "a.scratch"})
	for name, c := range map[string]struct {
		got  *Violation
		want string
	}{
		"deletion":                   {s.CheckDeletion("a"), "protected from deletion"},
		"deletion of an exempt":      {s.CheckDeletion("a-repartition"), "protected from deletion"},
		"deletion by a longer":       {s.CheckDeletion("a.scratch"), ""},
		"truncation":                 {s.CheckTruncation("a"), "protected from truncation"},
		"truncation of an exempt":    {s.CheckTruncation("a-repartition"), ""},
		"truncation of a lookalike":  {s.CheckTruncation("a-repartition-2"), "protected from truncation"},
		"fewer replicas":             {s.CheckReassignment("a", 3, 2), "at least 3, not 2"},
		"fewer but enough replicas":  {s.CheckReassignment("a", 5, 3), ""},
		"more but too few replicas":  {s.CheckReassignment("a", 1, 2), ""},
		"a move of too few replicas": {s.CheckReassignment("a", 1, 1), ""},
		"jobs kept too long":         {s.CheckKeptJobs("", "b:9d,a:2d"), "would keep records for 2d"},
		"jobs kept within the bound": {s.CheckKeptJobs("", "b:9d,a:1d"), ""},
		"jobs kept less long":        {s.CheckKeptJobs("a:9d", "a:2d"), ""},
	} {
		expect(t, name, c.got, c.want)
	}
}
