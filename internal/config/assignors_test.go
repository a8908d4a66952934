package config

import (
	"strings"
	"testing"
)

func TestKafkasAssignorsAreAcceptedByTheirClassNames(t *testing.T) {
	const pkg = "org.apache.kafka.coordinator.group.assignor."
	d, _ := Brokers.Lookup(ConsumerAssignors)
	for value, want := range map[string]string{
		pkg + "UniformAssignor," + pkg + "RangeAssignor": "uniform,range",
		pkg + "RangeAssignor, uniform":                   "range,uniform",
		"range," + pkg + "RangeAssignor":                 "range",
	} {
		n := loadProperties(t, ConsumerAssignors+"="+value)
		if notes := said(t, n); notes != "" {
			t.Errorf("%s: %s", value, notes)
		}
		got := strings.Join(AssignorNames(n.Kafka[ConsumerAssignors]), ",")
		if got != want || d.Canonical(value) != want {
			t.Errorf("%s stands for %s, and is compared as %s", value, got, d.Canonical(value))
		}
	}
	if err := loadProperties(t, ConsumerAssignors+"=com.example.RangeAssignor").Validate(); err == nil {
		t.Error("a custom assignor is accepted")
	}
}
