package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestATopicWithATieredListIsRestoredAsTiered(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		saved := objformat.Topic{
			Configs:     map[string]string{config.RemoteEnable: "false"},
			Replication: 3,
			Partitions:  []objformat.Pin{{Name: "a", Term: 9, Tiered: tiered}, {Term: 4}},
		}
		got := restoredTopic(saved, false, 2, time.UnixMilli(1))
		if metadata.Tiered(got.Configs) != tiered || metadata.Tiered(saved.Configs) {
			t.Errorf("tiered %v: the configs are %v, and the manifest's are %v", tiered, got.Configs, saved.Configs)
		}
		if got.ReplicationFactor != 2 || !got.Provisional {
			t.Errorf("%d replicas on two nodes", got.ReplicationFactor)
		}
		if got.Origin.Term != 9+metadata.RecoveryGap || !slices.Equal(got.Origin.Lists, []string{"a", ""}) {
			t.Errorf("the origin is %+v", got.Origin)
		}
	}
}
