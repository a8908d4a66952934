package tier

import (
	"testing"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestTheModeFollowsTheConfigs(t *testing.T) {
	on := partition.Tiering{Enabled: true, Offloads: true}
	compacted := partition.Tiering{Enabled: true}
	off := partition.Tiering{}
	for name, c := range map[string]struct {
		mode objformat.Mode
		cfg  partition.Tiering
		want modeAction
	}{
		"turned on":                     {objformat.Copy, on, startOffloading},
		"on":                            {objformat.Tiered, on, keepMode},
		"turned on again while closing": {objformat.Closing, on, startOffloading},
		"compacted from the start":      {objformat.Copy, compacted, keepMode},
		"compacted after files went":    {objformat.Tiered, compacted, refuseCompaction},
		"compacted while closing":       {objformat.Closing, compacted, refuseCompaction},
		"turned off":                    {objformat.Tiered, off, stopOffloading},
		"closing":                       {objformat.Closing, off, dropObjects},
		"off":                           {objformat.Copy, off, keepMode},
	} {
		if got := decideMode(c.mode, c.cfg); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
