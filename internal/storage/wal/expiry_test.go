package wal

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// erasedWithin is when the log has lost what a checkpoint covers, at the latest.
const erasedWithin = 6 * time.Minute

// agingLog is a log whose files expire, with the groups 1 and 2.
type agingLog struct {
	*Log
	t     *testing.T
	disk  *vfs.Mem
	clk   *clock.Sim
	o     Options
	asked int // requests for a checkpoint
}

func newAgingLog(t *testing.T, edit ...func(*Options)) *agingLog {
	a := &agingLog{t: t, disk: vfs.NewMem(1)}
	a.o = simOptions(a.disk)
	a.o.ExpireAfter = DefaultExpireAfter
	a.o.OnPinned = func(uint64, uint64) { a.asked++ }
	for _, e := range edit {
		e(&a.o)
	}
	a.clk = a.o.Clock.(*clock.Sim)
	a.disk.SetNow(a.clk.Now)

	a.Log = mustOpen(t, a.o)
	t.Cleanup(func() { a.Close() })
	a.create(1)
	a.create(2)
	return a
}

func (a *agingLog) create(id uint64) {
	if _, err := a.Create(id, firstState(), nil); err != nil {
		a.t.Fatal(err)
	}
}

func (a *agingLog) work() {
	for a.Step() || a.StepBackground() || a.Ready() {
	}
}

func (a *agingLog) pass(d time.Duration) {
	end := a.clk.Now().Add(d)
	for a.work(); ; a.work() {
		next, ok := a.clk.NextDeadline()
		if !ok || next.After(end) {
			break
		}
		a.clk.RunNext()
	}
	a.clk.RunUntil(end)
}

// write appends an entry of about size bytes that repeats a text.
func (a *agingLog) write(group uint64, text string, size int) {
	entry := &raftpb.Entry{
		Index: new(a.Group(group).LastIndex() + 1), Term: new(uint64(1)), Data: bytes.Repeat([]byte(text), size/len(text)),
	}
	a.Append(Write{Group: group, Entries: []*raftpb.Entry{entry}, Sync: true})
	a.work()
}

func (a *agingLog) checkpoint(group uint64) {
	a.Checkpoint(group, Checkpoint{Index: a.Group(group).LastIndex(), Term: 1}, func(error) {})
	a.work()
}

// fill writes until the log has reused its files.
func (a *agingLog) fill(text string) {
	for recycled := a.Stats().Recycled; a.Stats().Recycled < recycled+6; {
		a.write(1, text, 9<<10)
		a.checkpoint(1)
	}
}

// holders returns the files with a text.
func (a *agingLog) holders(text string) (found []string) {
	names, err := a.disk.List(a.o.Dir)
	if err != nil {
		a.t.Fatal(err)
	}
	for _, name := range names {
		if bytes.Contains(readWhatIsLeft(a.disk, filepath.Join(a.o.Dir, name), 0, 4<<20), []byte(text)) {
			found = append(found, name)
		}
	}
	return found
}

func (a *agingLog) wantGone(text string) {
	a.t.Helper()
	if found := a.holders(text); len(found) > 0 {
		a.t.Errorf("%q is still in %v", text, found)
	}
}

func (a *agingLog) wantKept(text string) {
	a.t.Helper()
	if len(a.holders(text)) == 0 {
		a.t.Errorf("%q is in no file", text)
	}
}

func (a *agingLog) restart() {
	a.disk.Kill()
	a.Close()
	a.Log = mustOpen(a.t, a.o)
}

func TestDeletedRecordsLeaveAnIdleLogWhichThenRests(t *testing.T) {
	for name, deleteThem := range map[string]func(*agingLog){
		"a checkpoint": func(a *agingLog) { a.checkpoint(1) },
		"a removal":    func(a *agingLog) { a.Remove(1, nil) },
		"a snapshot":   func(a *agingLog) { a.Append(Write{Group: 1, Install: &Checkpoint{Index: 9, Term: 1}, Sync: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			a := newAgingLog(t)
			a.write(1, "SECRET", 100)
			a.write(2, "BYSTANDER", 100<<10) // It is too large to be carried forward at once, and gives no checkpoint.
			a.pass(time.Hour)

			deleteThem(a)
			a.pass(erasedWithin)
			a.wantGone("SECRET")

			before := a.disk.Stats()
			a.pass(time.Hour)
			if after := a.disk.Stats(); after != before || a.clk.Pending() > 0 {
				t.Errorf("the idle log has %d timers, and has gone from %+v to %+v", a.clk.Pending(), before, after)
			}

			a.restart()
			got, err := a.Group(2).Entries(2, 3, 1<<20)
			if err != nil || !bytes.HasPrefix(got[0].Data, []byte("BYSTANDER")) {
				t.Errorf("the live entry is lost: %v", err)
			}
		})
	}
}

func TestDeletedRecordsLeaveRecycledFiles(t *testing.T) {
	a := newAgingLog(t)
	a.fill("SECRET")

	// The log goes on slowly, in files that have the old blocks behind the new ones.
	for range 6 {
		a.write(2, "BYSTANDER", 100)
		a.pass(erasedWithin / 6)
	}
	a.wantGone("SECRET")

	a.restart()
	if g := a.Group(2); g.LastIndex() != 7 || g.Damage() != nil {
		t.Errorf("the other group ends at %d: %v", g.LastIndex(), g.Damage())
	}
}

func TestRestartsDoNotKeepDeletedRecords(t *testing.T) {
	for _, uptime := range []time.Duration{15 * time.Second, 3*time.Minute + 50*time.Second} {
		a := newAgingLog(t)
		a.fill("SECRET")
		a.write(2, "BYSTANDER", 100<<10)

		for left := erasedWithin; left > 0; left -= uptime {
			a.pass(min(uptime, left))
			a.restart()
		}
		a.wantGone("SECRET")
		a.wantKept("BYSTANDER")
	}
}

func TestTheFilesOfALogWithoutExpiryExpire(t *testing.T) {
	a := newAgingLog(t, func(o *Options) { o.ExpireAfter = 0 })
	a.fill("SECRET")
	a.pass(time.Hour)
	a.wantKept("SECRET")

	a.o.ExpireAfter = DefaultExpireAfter
	a.restart()
	a.pass(time.Minute)
	a.wantGone("SECRET")
}

func TestExpiryCostsABusyLogLittle(t *testing.T) {
	written := func(expireAfter time.Duration) uint64 {
		a := newAgingLog(t, func(o *Options) { o.ExpireAfter = expireAfter })
		a.write(1, "SECRET", 30<<10)
		for range 1200 { // The log goes through its files every 30 s.
			a.write(1, "filler", 5<<10)
			a.checkpoint(1)
			a.pass(time.Second)
		}
		a.wantGone("SECRET")
		return a.disk.Stats().BytesWritten
	}

	without := written(0)
	with := written(DefaultExpireAfter)
	t.Logf("%d bytes with expiry, %d without", with, without)
	if with > without*103/100 {
		t.Error("expiry has added over 3 %")
	}
}

func TestAThousandQuietGroupsAreCarriedForwardWithFewSyncs(t *testing.T) {
	a := newAgingLog(t, func(o *Options) {
		o.FileBytes = 4 << 20
		o.MaxBytes = 64 << 20
		o.CacheBytes = 16 << 20
	})
	for id := range uint64(1000) {
		a.create(10 + id)
		a.Append(Write{Group: 10 + id, Entries: entries(2, 3, 1, 500), Sync: true})
	}
	a.write(1, "SECRET", 100)
	a.checkpoint(1)

	before := a.disk.Stats().Syncs
	a.pass(erasedWithin)
	a.wantGone("SECRET")

	syncs := a.disk.Stats().Syncs - before
	t.Logf("%d syncs", syncs)
	if a.asked > 0 || syncs > 20 {
		t.Errorf("%d checkpoints were asked for, and there were %d syncs", a.asked, syncs)
	}
}

func TestExpiryKeepsTheEntriesOfACorruptGroup(t *testing.T) {
	a := newAgingLog(t)
	a.write(2, "LAST COPY", 100)
	a.MarkDamaged(2, Damage{Reason: "a test"}, nil)
	a.write(1, "SECRET", 100)
	a.checkpoint(1)

	a.pass(time.Hour)
	a.wantKept("LAST COPY")
	if a.ExpiryObstacle() == nil {
		t.Error("no obstacle is reported")
	}

	a.Remove(2, nil)
	a.pass(10 * time.Second)
	a.wantGone("SECRET")
	if err := a.ExpiryObstacle(); err != nil {
		t.Error(err)
	}
}

func TestExpiryWaitsOnAFullDisk(t *testing.T) {
	a := newAgingLog(t)
	a.write(2, "BYSTANDER", 40<<10)
	a.write(1, "SECRET", 100)
	a.checkpoint(1)
	a.disk.SetCapacity(a.disk.Used())

	a.pass(time.Hour)
	if err := a.Stats().Err; err != nil || !errors.Is(a.ExpiryObstacle(), ErrNoSpaceToExpire) {
		t.Fatalf("the log's error is %v, and the obstacle %v", err, a.ExpiryObstacle())
	}

	a.disk.SetCapacity(0)
	a.pass(10 * time.Second)
	a.wantGone("SECRET")
}

// keepBusy lets group 1 write to its extent without a long pause.
func (a *agingLog) keepBusy(d time.Duration) {
	for ; d > 0; d -= 20 * time.Second {
		a.write(1, "filler", 3<<10)
		a.pass(20 * time.Second)
		a.checkpoint(1)
	}
}

// linkExtent gives the extent of group 1 the name of a segment.
func (a *agingLog) linkExtent(name string) {
	if err := a.Group(1).extent.Link(name); err != nil {
		a.t.Fatal(err)
	}
}

func TestOldFilesExpireWhileTheyWaitOrAreWrittenOver(t *testing.T) {
	a := newAgingLog(t, func(o *Options) { o.FileBytes = 1 << 20 })
	a.Group(1).SetPlacer(allKept(200 << 10))
	a.write(1, "filler", 199<<10)
	for i := range 2 {
		name := fmt.Sprint("/data/old", i)
		oldFile(t, a.disk, name, 300<<10)
		if !a.Reuse(name, time.Time{}) {
			t.Fatal("the file is not taken")
		}
	}

	a.write(1, "BYSTANDER", 3<<10)
	extent := a.Group(1).extent
	if !extent.OverOld() {
		t.Fatal("no old file is written over")
	}
	a.linkExtent("/data/segment")

	a.keepBusy(4*time.Minute + 40*time.Second)
	a.wantGone(string(bytes.Repeat([]byte{0xAB}, 16)))
	a.wantKept("BYSTANDER")
	if a.Group(1).extent != extent {
		t.Error("the extent has ended, which would end its segment")
	}
}

func TestAnExtentGoesSoonAfterItsSegment(t *testing.T) {
	a := newAgingLog(t, func(o *Options) { o.FileBytes = 1 << 20 })
	a.Group(1).SetPlacer(allKept(1 << 20))
	a.write(1, "SECRET", 3<<10)
	a.linkExtent("/data/segment")
	a.keepBusy(2 * time.Minute)
	a.wantKept("SECRET")

	if err := a.disk.Remove("/data/segment"); err != nil {
		t.Fatal(err)
	}
	a.keepBusy(100 * time.Second)
	a.wantGone("SECRET")
}

func TestAPurgeTakesSecondsAndTheNextOneWaits(t *testing.T) {
	a := newAgingLog(t)
	a.fill("SECRET")
	a.write(2, "BYSTANDER", 100)

	purge := a.Purge()
	for !a.Purged(purge) && a.clk.Now().Before(time.Unix(1e9+2, 0)) {
		a.Step()
		a.StepBackground()
		a.clk.Advance(10 * time.Millisecond)
	}
	if !a.Purged(purge) {
		t.Fatal("the purge has not ended")
	}
	a.wantGone("SECRET")
	a.wantKept("BYSTANDER")

	switches := a.Stats().Switches
	for range 600 {
		purge = a.Purge()
		a.pass(100 * time.Millisecond)
	}
	if n := a.Stats().Switches - switches; n == 0 || n > 16 {
		t.Errorf("%d purges in a minute", n)
	}

	a.pass(10 * time.Second)
	if !a.Purged(purge) {
		t.Error("the last purge has not ended")
	}
}

func TestExpiryStopsForAGroupThatBecomesCorruptMeanwhile(t *testing.T) {
	a := newAgingLog(t, func(o *Options) { o.MaxBytes = 4 << 20 }) // No file is freed for space.
	a.write(2, "LAST COPY", 100<<10)
	a.write(1, "SECRET", 100)
	a.checkpoint(1)
	a.pass(DefaultExpireAfter + 10*time.Second) // The expired file waits for a checkpoint of group 2.

	a.MarkDamaged(2, Damage{Reason: "a test"}, nil)
	a.pass(time.Hour)
	a.wantKept("LAST COPY")
}

func TestExpiryAsksForFewCheckpointsAtATime(t *testing.T) {
	const groups = 640

	for name, expire := range map[string]func(*agingLog){
		"while it runs": func(a *agingLog) {
			a.write(1, "SECRET", 100)
			a.checkpoint(1)
		},
		"after a restart": func(a *agingLog) {
			a.pass(time.Hour)
			a.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAgingLog(t, func(o *Options) {
				o.FileBytes = 2 << 20
				o.MaxBytes = 64 << 20
				o.Limits.SmallCarry = 1 << 10
				o.Limits.CarryBytes = 8 << 10
			})
			for id := range uint64(groups) { // Every other group is too large to be carried forward.
				a.create(10 + id)
				a.Append(Write{Group: 10 + id, Entries: entries(2, 2, 1, 500+1000*int(id%2)), Sync: true})
			}
			a.work()
			expire(a)

			most := 0
			for range erasedWithin / time.Second {
				a.asked = 0
				a.pass(time.Second)
				most = max(most, a.asked)
			}
			if most == 0 || most > 2*groups/hintScans {
				t.Errorf("%d checkpoints were asked for in one second", most)
			}
		})
	}
}

// The writer, the zeros and the cuts of old files run in goroutines of their own here, for the race detector.
func TestExpiryBesideTheWriterLosesNoEntry(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.Clock = clock.System{}
	o.ExpireAfter = 5 * time.Millisecond
	l := mustOpen(t, o)
	for _, id := range []uint64{1, 2} {
		if _, err := l.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	l.Group(2).SetPlacer(allKept(40 << 10))
	l.Start()

	const last = 610
	size := func(group, index uint64) int { return int(group * (100 + index*977%6000)) }
	done := make(chan error, 2)
	for index := uint64(2); index <= last; index++ {
		for _, id := range []uint64{1, 2} {
			l.Append(Write{Group: id, Entries: entries(index, index, 1, size(id, index)), Sync: true, Done: func(err error) { done <- err }})
		}
		if err := errors.Join(<-done, <-done); err != nil {
			t.Fatal(err)
		}

		if index%20 == 0 {
			l.Checkpoint(1, Checkpoint{Index: index - 5, Term: 1}, nil)
			l.Checkpoint(2, Checkpoint{Index: index - 5, Term: 1}, nil)
			name := fmt.Sprint("/data/old", index)
			oldFile(t, disk, name, 60<<10)
			l.Reuse(name, time.Time{})
			l.Purge()
		}
	}

	purge := l.Purge()
	poll.Until(t, time.Minute, "the purge has ended", func() bool { return l.Purged(purge) })
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	l = mustOpen(t, o)
	defer l.Close()
	for _, id := range []uint64{1, 2} {
		for index := uint64(596); index <= last; index++ {
			got, err := l.Group(id).Entries(index, index+1, 1<<20)
			if err != nil || !bytes.Equal(got[0].Data, payload(index, 1, size(id, index))) {
				t.Fatalf("entry %d of group %d is lost: %v", index, id, err)
			}
		}
	}
}
