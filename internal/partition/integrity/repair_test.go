package integrity

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

func TestACorruptBlockMakesOnlyItsOffsetsUnreadable(t *testing.T) {
	r := newRaftGroup(t, logSpec{}, logSpec{}).replica(2)
	r.corruptSilently(3)

	_, err := r.read(3)
	if !errors.Is(err, store.ErrDamaged) || !errors.Is(err, store.ErrStorage) {
		t.Fatalf("the corrupt offset: %v", err)
	}
	if _, err := r.read(4); err != nil {
		t.Fatalf("the next offset: %v", err)
	}
	if !r.ineligible || !r.due[Repair] || r.health.Refusal() != nil {
		t.Fatalf("ineligible %v, repair due %v, refusal %v", r.ineligible, r.due[Repair], r.health.Refusal())
	}

	r.corrupt(7)
	if found := r.node.Found.Load(); found != 1 {
		t.Fatalf("one corrupt segment counts as %d", found)
	}
}

func TestARepairFetchesOnlyTheCorruptBlocks(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{}, logSpec{})
	r := g.replica(2)
	r.corruptSilently(3)
	r.corruptSilently(7)

	r.scrub()
	g.settle(Repair)

	r.wantIntact()
	if got, want := r.node.Fetched.Load(), int64(2*len(g.batch(3, 0))); got != want {
		t.Errorf("fetched %d bytes, want %d", got, want)
	}
	if r.node.Repaired.Load() != 1 || !r.due[Flush] {
		t.Errorf("%d segments repaired, flush due %v", r.node.Repaired.Load(), r.due[Flush])
	}
}

func TestTwoCorruptReplicasRepairEachOther(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{})
	g.replica(1).corrupt(2)
	g.replica(2).corrupt(6)

	g.settle(Repair)

	g.replica(1).wantIntact()
	g.replica(2).wantIntact()
}

func TestASilentSourceDelaysARepairOnlyOnce(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{}, logSpec{})
	g.replica(1).down = true
	r := g.replica(2)
	r.corrupt(3)
	r.corrupt(7)

	g.settle(Repair)
	if g.replica(3).requests > 0 {
		t.Fatal("the second source was asked before the first one's timeout")
	}

	g.wait(sourceTimeout, Repair)
	r.wantIntact()
}

func TestARepairTriesAnotherSourceAfterWrongRecords(t *testing.T) {
	g := newRaftGroup(t, logSpec{wrongValue: 1}, logSpec{}, logSpec{})
	r := g.replica(2)
	r.corrupt(wrongOffset)

	g.settle(Repair)
	if _, err := r.read(wrongOffset); err == nil {
		t.Fatal("the leader's wrong record was installed")
	}

	g.wait(repairPause, Repair)
	r.wantIntact()
}

func TestAnOnlyReplicaKeepsItsCorruptSegment(t *testing.T) {
	g := newRaftGroup(t, logSpec{})
	r := g.replica(1)
	r.corrupt(3)

	g.settle(Repair)

	if _, err := r.read(4); err != nil || len(r.health.Damage()) != 1 {
		t.Fatalf("error %v, damage %+v", err, r.health.Damage())
	}

	// The operator trims the log past the corrupt block.
	r.log.SetStart(4)
	g.wait(noPeersPause, Repair)
	if r.ineligible {
		t.Fatalf("damage after the trim: %+v", r.health.Damage())
	}
}

func TestARepairBelowAHorizonFetchesTheWholeLog(t *testing.T) {
	withHorizon := logSpec{cleaning: manifest.Cleaning{Horizon: 5}}
	for _, tc := range []struct {
		name          string
		source, local logSpec
		corrupt       int64
		wantBatches   int
	}{
		{name: "below the source's horizon", source: withHorizon, corrupt: 4, wantBatches: records},
		{name: "below the local horizon", local: withHorizon, corrupt: 4, wantBatches: records},
		{name: "at the horizons", source: withHorizon, local: withHorizon, corrupt: 5, wantBatches: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newRaftGroup(t, tc.source, tc.local)
			r := g.replica(2)
			r.corrupt(tc.corrupt)

			g.settle(Repair)

			r.wantIntact()
			if got := int(r.node.Fetched.Load()) / len(g.batch(0, 0)); got != tc.wantBatches {
				t.Fatalf("fetched %d batches, want %d", got, tc.wantBatches)
			}
		})
	}
}

func TestADivergedLeaderStepsDownAndFetchesFromTheNextLeader(t *testing.T) {
	g := newRaftGroup(t, logSpec{wrongValue: 1}, logSpec{}, logSpec{})
	r := g.replica(1)
	r.health.MarkDiverged()
	if !errors.Is(r.health.Refusal(), store.ErrDamaged) || !r.due[Flush] {
		t.Fatalf("refusal %v, flush due %v", r.health.Refusal(), r.due[Flush])
	}

	g.settle(Repair)
	if !r.steppedDown {
		t.Fatal("the diverged leader has not stepped down")
	}

	g.leader = 3
	g.wait(repairPause, Repair)
	r.wantIntact()
	if asked := g.replica(2).requests; asked > 0 {
		t.Fatalf("a follower got %d requests", asked)
	}
}

func TestAnInspectionReportsTheFirstRunOfCorruptBlocks(t *testing.T) {
	damage := &segment.DamageError{File: "f"}
	var j job
	for _, out := range []segment.Scrubbed{
		{Damage: damage}, // This concerns the file, and no offsets.
		{From: 0, To: 2},
		{From: 2, To: 4, Damage: damage},
		{From: 4, To: 5, Damage: damage},
		{From: 5, To: 7},
		{From: 7, To: 9, Damage: damage},
	} {
		j.noteScrubbed(&out)
	}

	if want := (Damage{From: 2, To: 5, File: "f"}); j.bad != want {
		t.Fatalf("got %+v, want %+v", j.bad, want)
	}
}

func TestThePauseAfterARoundGrowsWithItsWastedWork(t *testing.T) {
	for _, tc := range []struct {
		alone  bool
		wasted int64
		want   time.Duration
	}{
		{want: 5 * time.Second},
		{wasted: 1 << 30, want: 37 * time.Second},
		{alone: true, want: time.Minute},
		{alone: true, wasted: 1 << 30, want: 92 * time.Second},
	} {
		if got := pauseAfterRound(tc.alone, tc.wasted); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}
