package policy

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestWarnings(t *testing.T) {
	short := map[string]Bound{"retention.ms": {Max: "1000"}}
	for _, c := range []struct {
		policy        Policy
		brokers, want string
	}{
		{Policy{Prefix: AllTopics, Bounds: short}, "", "at most 1s, not 7d"},
		{Policy{Prefix: "a", Bounds: short}, "log.retention.ms=1000", ""},
		{Policy{Prefix: "a", Bounds: short, Defaults: configs("retention.ms=1000")}, "", ""},
		{Policy{Prefix: "a", MaxBytes: 1000}, "", "needs retention.bytes"},
		{Policy{Prefix: "a", MaxBytes: 1000, Defaults: configs("retention.bytes=10")}, "", ""},
		{Policy{Prefix: "a", MinReplicationFactor: 4}, "", "has 4 nodes, and it has 3"},
		{Policy{Prefix: "a", MinReplicationFactor: 3}, "", ""},
	} {
		got := strings.Join(NewSet(c.policy).Warnings(c.policy.Prefix, config.Layers{Cluster: configs(c.brokers)}, 3), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", c.policy, got, c.want)
		}
	}
}
