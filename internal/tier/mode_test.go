package tier

import (
	"testing"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
)

func TestTheModeFollowsTheConfigs(t *testing.T) {
	on := partition.Tiering{Enabled: true, Offloads: true}
	compacted := partition.Tiering{Enabled: true}
	off := partition.Tiering{}
	for name, c := range map[string]struct {
		mode remote.Mode
		cfg  partition.Tiering
		want modeAction
	}{
		"turned on":                     {remote.Copy, on, startOffloading},
		"on":                            {remote.Tiered, on, keepMode},
		"turned on again while closing": {remote.Closing, on, startOffloading},
		"compacted from the start":      {remote.Copy, compacted, keepMode},
		"compacted after files went":    {remote.Tiered, compacted, refuseCompaction},
		"compacted while closing":       {remote.Closing, compacted, refuseCompaction},
		"turned off":                    {remote.Tiered, off, stopOffloading},
		"closing":                       {remote.Closing, off, dropObjects},
		"off":                           {remote.Copy, off, keepMode},
	} {
		if got := decideMode(c.mode, c.cfg); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
