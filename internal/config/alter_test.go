package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// Tools such as Cruise Control wait until a throttle that they have deleted is no longer listed.
func TestAThrottleIsListedIfItIsSetOrAskedFor(t *testing.T) {
	for _, name := range []string{LeaderThrottledRate, FollowerThrottledRate, "replica.alter.log.dirs.io.max.bytes.per.second"} {
		set := map[string]string{name: "1000"}
		for _, c := range []struct {
			layers Layers
			names  []string
			want   bool
		}{
			{Layers{}, nil, false},
			{Layers{}, []string{name}, true},
			{Layers{Broker: set}, nil, true},
			{Layers{Cluster: set}, nil, true},
			{Layers{Static: set}, nil, true},
		} {
			listed := slices.ContainsFunc(c.layers.DescribeBroker(c.names), func(e Entry) bool { return e.Def.Name == name })
			if listed != c.want {
				t.Errorf("%s with %+v: listed is %v", name, c, listed)
			}
		}
	}
}

// Applications and scripts match these messages.
func TestRefusalsOfChangesHaveKafkasText(t *testing.T) {
	const invalid = "Invalid value "
	for want, op := range map[string]Op{
		"Null value not supported for : retention.bytes":                         {OpSet, "retention.bytes", nil},
		"Can't APPEND to key retention.ms because its type is not LIST.":         {OpAppend, "retention.ms", val("1")},
		"Can't SUBTRACT to key retention.ms because its type is not LIST.":       {OpSubtract, "retention.ms", val("1")},
		invalid + "-2 for configuration retention.ms: Value must be at least -1": {OpSet, "retention.ms", val("-2")},
		invalid + `"" for configuration retention.ms: not a whole number`:        {OpSet, "retention.ms", val("")},
		invalid + `"1\n2" for configuration retention.ms: not a whole number`:    {OpSet, "retention.ms", val("1\n2")},
		invalid + "2 for configuration min.cleanable.dirty.ratio: Value must be no more than 1": {
			OpSet, "min.cleanable.dirty.ratio", val("2")},
		invalid + "x for configuration message.timestamp.type: String must be one of: CreateTime, LogAppendTime": {
			OpSet, "message.timestamp.type", val("x")},
	} {
		_, err := AlterTopic(nil, []Op{op}, Layers{})
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}

	_, err := AlterBroker(nil, []Op{{OpSet, "node.id", val("2")}}, Layers{})
	if err == nil || !strings.HasPrefix(err.Error(), "Cannot update these configs dynamically: [node.id]") {
		t.Errorf("a read-only config: %v", err)
	}
}

func TestAppendsCannotExceedTheLongestValue(t *testing.T) {
	const name = "leader.replication.throttled.replicas"
	var replicas []string
	for partition := range 4800 {
		replicas = append(replicas, fmt.Sprintf("%d:1", partition))
	}
	set := map[string]string{name: strings.Join(replicas, ",")}

	if _, err := AlterTopic(set, []Op{{OpAppend, name, val("0:2")}}, Layers{}); err != nil {
		t.Errorf("an append that fits: %v", err)
	}
	more := strings.ReplaceAll(strings.Join(replicas[:100], ","), ":1", ":2")
	if _, err := AlterTopic(set, []Op{{OpAppend, name, &more}}, Layers{}); !errors.Is(err, ErrInvalidValue) {
		t.Errorf("an append beyond the limit: %v", err)
	}
}
