package checks

import (
	"testing"
	"time"
)

func TestADormantRecordFromAWrongClockDoesNotKeepAMemberlessGroupsOffsets(t *testing.T) {
	g, _ := groupWorld(t)
	now := g.w.Clock.Now()
	g.generations[0] = &generation{since: now.Add(48 * time.Hour).UnixMilli()}
	committed := func(ago time.Duration) *OffsetOp {
		return &OffsetOp{begun: now.Add(-ago), stamp: now.Add(-ago).UnixMilli()}
	}

	if g.mayExpire(committed(time.Hour), now.UnixMilli()) {
		t.Error("an offset may expire although its group's members have not left long ago")
	}

	g.Memberless = true
	if !g.mayExpire(committed(time.Hour), now.UnixMilli()) {
		t.Error("an old offset may not expire")
	}
	if g.mayExpire(committed(time.Second), now.UnixMilli()) {
		t.Error("a new offset may expire")
	}
}
