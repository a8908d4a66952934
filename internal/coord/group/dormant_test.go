package group

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

func TestWhichDormantGroupsAreForgotten(t *testing.T) {
	const size = dormantBytes + 1
	long := strings.Repeat("x", 3*size)
	d := dormantGroups{
		"a":  {lastUsed: 10, usedFor: 1},
		"b":  {lastUsed: 20, usedFor: 1},
		"c":  {lastUsed: 30, usedFor: 2},
		long: {lastUsed: 40, usedFor: 3},
	}

	for name, c := range map[string]struct {
		expired, maxBytes int64
		want              []string
	}{
		"none":                      {expired: 9, maxBytes: 10 * size},
		"the expired ones":          {expired: 20, maxBytes: 10 * size, want: []string{"a", "b"}},
		"the later of equal ones":   {maxBytes: 6 * size, want: []string{"b"}},
		"those of the shortest use": {maxBytes: 5 * size, want: []string{"a", "b"}},
		"an id that fits in no way": {maxBytes: 3 * size, want: []string{long}},
	} {
		if got := d.surplus(c.expired, c.maxBytes); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// eachDormantType runs a test for each type of group. The group "g" has had a member but no offsets, and an expiry check
// has deleted it. Leftover groups have then filled the budget.
func eachDormantType(t *testing.T, test func(t *testing.T, w *world, ops memberOps)) {
	for kind, ops := range memberOpsByType {
		if kind == TypeShare { // Its state in the partitions keeps it from expiring.
			continue
		}
		t.Run(kind, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 2, map[string]int{"t": 10})
			ops.leave(w, ops.mustJoin(w, "first"))
			w.clock.Advance(2 * w.lead().cfg.Settings.RetentionInterval)
			w.wantListed("g", false)

			w.fillBudget()
			test(t, w, ops)
		})
	}
}

// fillBudget leaves all nodes without memory for a new group.
func (w *world) fillBudget() {
	w.lead().cfg.Limits.Bytes = 100_000
	w.leaveGroupsBehind()
	for _, n := range w.nodes {
		n.cfg.Limits.Bytes = w.lead().Memory()
	}
}

func (w *world) wantListed(id string, want bool) {
	w.t.Helper()
	groups, err := w.list(nil, nil)
	if listed := slices.ContainsFunc(groups, func(g Listed) bool { return g.ID == id }); err != nil || listed != want {
		w.t.Fatalf("%s is listed: %t (%v)", id, listed, err)
	}
}

func (w *world) dormantIDs() (n int) {
	w.lead().Each(func(st coord.State) { n += len(st.(*shard).dormant) })
	return n
}

func TestAGroupWithoutOffsetsIsNotNewAfterAnExpiryCheck(t *testing.T) {
	eachDormantType(t, func(t *testing.T, w *world, ops memberOps) {
		w.join(request("", func(r *JoinRequest) { r.Group = "new" })).is(ErrNotAvailable)
		ops.leave(w, ops.mustJoin(w, "restarted"))

		w.clock.Advance(24 * time.Hour)
		w.move(1)
		w.wantListed("g", false)
		w.lead().cfg.Limits.GroupsPerShard = 1
		ops.mustJoin(w, "after the failover")

		w.move(0)
		w.wantListed("g", true)
		w.checkMemory()
	})
}

func TestADormantGroupExpiresLikeOffsets(t *testing.T) {
	eachDormantType(t, func(t *testing.T, w *world, ops memberOps) {
		w.clock.Advance(w.lead().cfg.Settings.OffsetsRetention)
		w.move(1)
		if n := w.dormantIDs(); n != 0 {
			t.Errorf("the log has %d dormant groups", n)
		}
	})
}

func TestADeletedGroupIsNew(t *testing.T) {
	eachDormantType(t, func(t *testing.T, w *world, ops memberOps) {
		ops.leave(w, ops.mustJoin(w, "restarted"))
		w.delete("g").ok()

		for node := range w.nodes {
			w.move(node)
			if _, err := ops.join(w, "again"); err == nil {
				t.Errorf("node %d admits the group", node)
			}
		}
	})
}

func TestDormantGroupsTakeNoBudgetAndAreBounded(t *testing.T) {
	const limit = 100_000
	w, _ := newConsumerWorld(t, 2, map[string]int{"t": 1})
	for _, n := range w.nodes {
		n.cfg.Limits.Bytes = limit
	}

	for i := range 1000 {
		hb := joining("a", "t")
		hb.Group = fmt.Sprint("console-", i)
		w.consume(hb).ok()
		w.clock.Advance(w.lead().cfg.Settings.RetentionInterval / 4)
	}
	w.clock.Advance(time.Hour)

	kept := w.dormantIDs()
	if used := w.lead().Memory(); used != 0 || kept == 0 || kept*dormantBytes > limit/config.DormantGroupDivisor {
		t.Errorf("%d groups are dormant, and %d bytes of the budget are used", kept, used)
	}
	w.move(1)
	if loaded := w.dormantIDs(); loaded != kept {
		t.Errorf("the log has %d dormant groups, want %d", loaded, kept)
	}
}
