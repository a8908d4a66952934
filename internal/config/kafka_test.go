package config

import (
	"slices"
	"testing"
)

// differs lists the configs that differ from Kafka's, and what differs: type, default, values or
// dynamic.
var differs = map[string]map[string]string{
	"topic": {
		"max.message.bytes":      "values", // a batch is one raft entry
		"internal.segment.bytes": "values", // for tests
	},
	"broker": {
		"message.max.bytes": "values", // as max.message.bytes
		// Chronik's defaults for the directory and the listener need no administrator.
		"log.dir": "default", "log.dirs": "default", "listeners": "default dynamic",
		// Ids begin at 1.
		"node.id": "values",
		// 0 means three replicas, or one on each node if there are fewer.
		"default.replication.factor": "default values",
		// Retention runs more often.
		RetentionCheck: "default",
		// Chronik has limits by default.
		"max.connections": "default values dynamic", "max.connections.per.ip": "default values dynamic", "socket.request.max.bytes": "values",
		"num.partitions": "values", "offsets.topic.num.partitions": "values", "offsets.topic.segment.bytes": "values",
		"transaction.state.log.num.partitions": "values", "transaction.state.log.segment.bytes": "values", "log.cleaner.dedupe.buffer.size": "values",
		// Kafka accepts numbers without a meaning here, or refuses them outside of its definitions.
		"log.cleaner.io.max.bytes.per.second": "values", "log.roll.jitter.ms": "values", "log.roll.ms": "values", "offset.metadata.max.bytes": "values",
		"group.initial.rebalance.delay.ms": "values", "group.max.session.timeout.ms": "values", "group.min.session.timeout.ms": "values",
		"connections.max.idle.ms": "values", // negative values are accepted in files and flags (adopt)
		// Chronik accepts the names of built-in classes only.
		"group.consumer.assignors": "values", ReplicaSelector: "values",
		// The mechanisms that Chronik has, and a least time that clients can keep to.
		SASLMechanisms: "default values", MaxReauthenticated: "values",
		// Times that would do harm.
		OAuthSkew: "values", OAuthRefresh: "values", OAuthBackoff: "values", OAuthMaxBackoff: "values",
		// Kafka lists these values in capitals. Both accept any case.
		"group.consumer.migration.policy": "values",
	},
}

// Chronik must have every config of Kafka's, with the same type, default and accepted values, and
// with the same answer to whether it can change while a broker runs, except for the differences
// above.
func TestConfigsAreKafkas(t *testing.T) {
	tables := map[string]*Table{"topic": Topics, "broker": Brokers, "group": Groups}
	seen := map[string]int{}
	for _, k := range kafkaDefs() {
		seen[k.kind]++
		d, ok := tables[k.kind].Lookup(k.Name)
		if !ok {
			t.Errorf("%s config %s is missing", k.kind, k.Name)
			continue
		}
		var got []string
		if d.Type != k.Type {
			got = append(got, "type")
		}
		if d.NullDefault != k.NullDefault || d.Default != k.Default {
			got = append(got, "default")
		}
		if d.Min != k.Min || d.Max != k.Max || !slices.Equal(slices.Sorted(slices.Values(d.OneOf)), slices.Sorted(slices.Values(k.OneOf))) {
			got = append(got, "values")
		}
		if k.kind == "broker" && d.ReadOnly == k.dynamic {
			got = append(got, "dynamic")
		}
		want := differs[k.kind][k.Name]
		if g := join(got); g != want {
			t.Errorf("%s %s: differs in %q, want %q: type %d default %q (null %v) values %q read-only %v; Kafka: %d %q (%v) %q %v", k.kind, k.Name, g, want,
				d.Type, d.Default, d.NullDefault, d.Valid(), d.ReadOnly, k.Type, k.Default, k.NullDefault, k.Valid(), !k.dynamic)
		}
	}
	if seen["broker"] < 370 || seen["topic"] < 38 || seen["group"] < 27 {
		t.Errorf("the table has only %v", seen)
	}
}

func join(parts []string) (s string) {
	for i, p := range parts {
		if i > 0 {
			s += " "
		}
		s += p
	}
	return s
}
