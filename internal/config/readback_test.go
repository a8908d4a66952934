package config

import (
	"slices"
	"testing"
)

func TestInternalConfigsAreListedOnceTheyAreSet(t *testing.T) {
	const topicConfig, brokerConfig = "internal.segment.bytes", "group." + StreamsWarmups
	static := Layers{Static: map[string]string{brokerConfig: "7", "zookeeper.connect": "localhost:2181"}}
	for _, c := range []struct {
		what    string
		entries []Entry
		name    string
		want    string // "" if the config is not listed
	}{
		{"unset on a topic", Layers{}.DescribeTopic(nil, nil), topicConfig, ""},
		{"set on a topic", Layers{}.DescribeTopic(map[string]string{topicConfig: "1000"}, nil), topicConfig, "1000"},
		{"unset on a group", Layers{}.DescribeGroup(nil, nil), StreamsWarmups, ""},
		{"set on a group", Layers{}.DescribeGroup(map[string]string{StreamsWarmups: "5"}, nil), StreamsWarmups, "5"},
		{"set on a group, by name", Layers{}.DescribeGroup(map[string]string{StreamsWarmups: "5"}, []string{StreamsWarmups}), StreamsWarmups, "5"},
		{"inherited by a group", static.DescribeGroup(nil, nil), StreamsWarmups, "7"},
		{"unset on a broker", Layers{}.DescribeBroker(nil), brokerConfig, ""},
		{"set on a broker", static.DescribeBroker(nil), brokerConfig, "7"},
		{"removed from Kafka, and left in a file", static.DescribeBroker(nil), "zookeeper.connect", ""},
	} {
		at := slices.IndexFunc(c.entries, func(e Entry) bool { return e.Def.Name == c.name })
		switch {
		case at < 0 && c.want != "":
			t.Errorf("%s: %s is not listed", c.what, c.name)
		case at >= 0 && (c.want == "" || c.entries[at].Value != c.want):
			t.Errorf("%s: %s is listed as %q, want %q", c.what, c.name, c.entries[at].Value, c.want)
		}
	}
}
