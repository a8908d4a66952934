package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestRestoredRecordsExpireCountingFromTheRestore(t *testing.T) {
	for _, isTiered := range []bool{false, true} {
		t.Run(fmt.Sprint("tiered=", isTiered), func(t *testing.T) {
			s := newTiered(t, 1, []int32{1})
			if !isTiered {
				s.untier()
			}
			s.write(20)
			s.backUp("b")
			s.must(s.Run(20 * time.Second))

			expired := map[string]string{"retention.ms": "15000"}
			s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: "b", As: "u", Configs: expired}))
			s.must(s.Run(12 * time.Second))
			restored := s.replica(s.w.Nodes[0], "u")
			if restored.LogStart() != 0 || restored.HighWatermark() < 20 {
				t.Fatalf("the restored topic has the offsets from %d to %d", restored.LogStart(), restored.HighWatermark())
			}
			s.await("the records expire", func() bool { return restored.LogStart() > 0 })
		})
	}
}
