package config

import (
	"slices"
	"testing"
)

// differs lists the configs that differ from Kafka's, and what differs: type, default, values or
// dynamic.
var differs = map[string]map[string]string{
	"topic": {
		"internal.segment.bytes": "values", // for Kafka's own tests; a segment can't have no bytes
	},
	"group": {
		StreamsAssignor: "default", // Kafka looks it up in group.streams.assignors.
	},
	"broker": {
		// Chronik's defaults for the directory and the listener need no administrator.
		"log.dir": "default", "log.dirs": "default", "listeners": "default dynamic",
		// Validate checks the id.
		"node.id": "values",
		// 0 means three replicas, or one on each node if there are fewer.
		"default.replication.factor": "default",
		// Retention runs more often.
		RetentionCheck: "default",
		// Chronik has limits by default. With 0 Kafka admits only the clients that other configs
		// name, so no other number may stand for it.
		"max.connections": "default values dynamic", "max.connections.per.ip": "default values dynamic",
		// Kafka refuses the other numbers too, outside of its definitions.
		CleanerMapBytes: "values", "log.roll.jitter.ms": "values", "log.roll.ms": "values",
		// Chronik accepts the names of built-in classes only.
		"group.consumer.assignors": "values", ReplicaSelector: "values",
		// The mechanisms that Chronik has.
		SASLMechanisms: "default values",
		// A node reads them with its keytab's path, when it starts.
		KerberosService: "dynamic", KerberosRules: "dynamic",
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
