package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// A topic with contradictory configs would reject all further changes.
func TestAPolicysDefaultMustFitTheOtherConfigsOfItsTopic(t *testing.T) {
	defaults := map[string]string{"min.compaction.lag.ms": "86400000"}
	c := withPolicies(t, policy.Policy{Prefix: "a", Defaults: defaults}).ctl(1)
	own := map[string]string{"min.compaction.lag.ms": "1000", "max.compaction.lag.ms": "3600000"}
	mustCreate(t, c, NewTopic{Name: "a", Partitions: 1, ReplicationFactor: 1, Configs: own})

	alter := func(op config.Op) error {
		change := ConfigChange{Resource: Resource{ResourceTopic, "a"}, Ops: []config.Op{op}}
		return c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err
	}
	if alter(unset("min.compaction.lag.ms")) == nil {
		t.Errorf("the configs are %v", c.machine.Image().Topics.At("a").Configs)
	}
	wantErr(t, "another change", alter(set("retention.ms", "60000")), nil)
}
