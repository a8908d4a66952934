package controller

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
)

// A partition's rate follows from two reports, changes slowly, and is not taken from a counter that
// began again.
func TestRatesFollowFromTwoReports(t *testing.T) {
	var u Usage
	at := time.Unix(1000, 0)
	for _, step := range []struct{ written, other, rate int64 }{
		{written: 1000, rate: 0},
		{written: 4000, other: 3000, rate: 100},
		{written: 16_000, other: 9000, rate: 175}, // 400 in the last half a minute
		{written: 500, other: 400, rate: 0},       // both nodes have restarted
	} {
		u.Add(at, map[int32]*gossip.Report{
			1: {DiskSize: 10, DiskFree: 5, Replicas: []gossip.ReplicaReport{{RaftGroup: 7, Bytes: 50, Written: uint64(step.written)}}},
			2: {Replicas: []gossip.ReplicaReport{{RaftGroup: 7, Bytes: 60, Written: uint64(step.other)}}},
		})
		if u.Rate[7] != step.rate || u.Bytes[7] != 60 || u.Disks[1] != (Disk{Size: 10, Free: 5}) {
			t.Errorf("after %d bytes: %d bytes a second, %d in all, disk %v", step.written, u.Rate[7], u.Bytes[7], u.Disks[1])
		}
		at = at.Add(30 * time.Second)
	}
}
