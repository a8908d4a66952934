package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// Node 1 leads the metadata, and is the only node that deletes old records. Its own value must not
// reach other nodes, or they would delete records too.
func TestAnAppendStartsFromTheValueOfItsOwnResource(t *testing.T) {
	const policy = "log.cleanup.policy"
	for resource, node := range map[string]int32{"2": 2, "": -1} {
		b := newBalanced(t, 2)
		b.c.cfg.StaticConfigs = map[string]string{policy: "compact"}
		wantErr(t, "setting", b.configure("1", set(policy, "delete")), nil)
		op := config.Op{Kind: config.OpAppend, Name: policy, Value: ptr("compact")}
		wantErr(t, "appending", b.configure(resource, op), nil)
		if got := b.c.machine.Image().BrokerConfigs[node][policy]; got != "compact" {
			t.Errorf("broker %q has the policy %q", resource, got)
		}
	}
}
