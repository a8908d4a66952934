package client

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// A controller of 0.8.0 gives the topic the brokers' seven days.
func TestUnsettingAPolicysRetentionIsALossUntilAllNodesAreUpgraded(t *testing.T) {
	const ninetyDays = "7776000000"
	policies := policy.NewSet(policy.Policy{Prefix: "archive.", Defaults: map[string]string{"retention.ms": ninetyDays}})
	all := Described{{Name: "retention.ms", Value: new(ninetyDays), Source: kmsg.ConfigSourceDynamicTopicConfig}}
	edits := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "retention.ms"}}

	for _, upgraded := range []bool{false, true} {
		losses := topicLosses("archive.orders", all, edits, policies, func() bool { return upgraded })
		if _, loses := losses["retention.ms"]; loses == upgraded {
			t.Errorf("upgraded is %v, and the losses are %v", upgraded, losses)
		}
	}
}
