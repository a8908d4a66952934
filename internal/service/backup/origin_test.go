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

// A replica of release 0.8.0 sees only the lists. If it disagreed about the import, a later leader would wipe its state.
func TestOnlyTheListsDecideWhetherAPartitionImports(t *testing.T) {
	saved := objformat.Topic{Partitions: []objformat.Pin{{Name: "a", End: 7}, {}}}
	origin := restoredTopic(saved, false, 1, time.UnixMilli(1)).Origin
	leaveGap(origin, saved.Partitions, 100)

	onlyLists := &metadata.Origin{Lists: origin.Lists}
	for i, want := range []metadata.Gap{{From: 7, To: 107}, {From: 0, To: 100}} {
		if p := int32(i); !origin.Has(p) || !onlyLists.Has(p) || origin.Gap(p) != want {
			t.Errorf("partition %d of %+v must import, and skip %v", p, origin, want)
		}
	}
}

func TestARestoreSkipsMoreThanThoseOfEarlierOwners(t *testing.T) {
	var last int64
	for epoch := int64(1); epoch < 5; epoch++ {
		alone := offsetsToSkipAlone(epoch)
		takeover := offsetsToSkip("t", epoch+1)
		if alone <= last || takeover <= alone {
			t.Errorf("epoch %d: a topic skips %d and the next owner %d, after %d", epoch, alone, takeover, last)
		}
		last = takeover
	}
}
