package node

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestOffsetsFollowTheirTopicsRetentionUnlessTheirOwnIsSet(t *testing.T) {
	t.Parallel()
	n, c := startSingle(t, map[string]string{})
	retention := n.core.Load().recordRetention()
	for topic, want := range map[string]struct {
		config, value string
		time          time.Duration
	}{
		"month":     {"retention.ms", "2592000000", 30 * 24 * time.Hour},
		"unlimited": {"retention.ms", "-1", -1},
		"compacted": {"cleanup.policy", "compact", -1},
	} {
		configs := map[string]*string{want.config: &want.value}
		if _, err := kadm.NewClient(c).CreateTopic(testContext(t), 1, 1, configs, topic); err != nil {
			t.Fatal(err)
		}
		if got := max(retention(topic), -1); got != want.time {
			t.Errorf("%s: got %v", topic, got)
		}
	}

	chosen, _ := startSingle(t, map[string]string{"offsets.retention.minutes": "10080"})
	if chosen.core.Load().recordRetention() != nil {
		t.Error("offsets.retention.minutes does not decide alone")
	}
}
