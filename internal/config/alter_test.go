package config

import (
	"errors"
	"maps"
	"testing"
)

func TestDeletingAnUnknownConfigThatIsNotSetChangesNothing(t *testing.T) {
	for _, c := range []struct {
		kind  string
		alter func(map[string]string, []Op, Layers) (map[string]string, error)
		set   map[string]string
	}{
		{"topic", AlterTopic, map[string]string{"retention.ms": "5"}},
		{"broker", AlterBroker, map[string]string{"log.retention.ms": "5"}},
		{"group", AlterGroup, map[string]string{StreamsStandbys: "1"}},
	} {
		ops := []Op{{Kind: OpDelete, Name: "retired.setting"}}
		got, err := c.alter(c.set, ops, Layers{})
		if err != nil || !maps.Equal(got, c.set) {
			t.Errorf("%s: got %v and %v, want %v", c.kind, got, err, c.set)
		}

		// A later release has set it, and may have rules for its deletion.
		c.set["retired.setting"] = "1"
		if _, err := c.alter(c.set, ops, Layers{}); !errors.Is(err, ErrUnknownName) {
			t.Errorf("%s: deleting an unknown config that is set gives %v", c.kind, err)
		}
	}
}

func TestAllThrottlesOfAReassignmentCanBeSetTogether(t *testing.T) {
	var ops []Op
	for _, name := range []string{LeaderThrottledRate, FollowerThrottledRate, "replica.alter.log.dirs.io.max.bytes.per.second"} {
		ops = append(ops, Op{Kind: OpSet, Name: name, Value: val("1000000")})
	}

	got, err := AlterBroker(nil, ops, Layers{})
	if err != nil || len(got) != len(ops) {
		t.Errorf("got %v and %v", got, err)
	}
}
