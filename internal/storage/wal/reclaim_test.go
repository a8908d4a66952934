package wal

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

const (
	quietGroup = 1
	busyGroup  = 2
	quietBytes = 1000 // of the quiet group's entry
)

// crowdedLog is a log with a quiet group, which has one live entry, and a busy one that fills the files.
type crowdedLog struct {
	*Log
	t     *testing.T
	disk  *vfs.Mem
	next  uint64 // the busy group's next index
	asked int    // how often the quiet group was asked for a checkpoint
}

func newCrowdedLog(t *testing.T) *crowdedLog {
	c := &crowdedLog{t: t, disk: vfs.NewMem(1), next: 2}
	o := simOptions(c.disk)
	o.Limits.SmallCarry = 2 * quietBytes
	o.OnPinned = func(group, _ uint64) {
		if group == quietGroup {
			c.asked++
		}
	}
	c.Log = mustOpen(t, o)
	t.Cleanup(func() { c.Close() })

	for _, id := range []uint64{quietGroup, busyGroup} {
		if _, err := c.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	c.writeQuiet(2)
	return c
}

func (c *crowdedLog) writeQuiet(index uint64) {
	c.Append(Write{Group: quietGroup, Entries: entries(index, index, 1, quietBytes), Sync: true})
	drain(c.Log)
}

// fillUntil lets the busy group write until done is true. It returns the largest size that the log has had.
func (c *crowdedLog) fillUntil(done func() bool) (largest int64) {
	c.t.Helper()
	for range 2000 {
		if done() {
			return largest
		}

		c.Append(Write{Group: busyGroup, Entries: entries(c.next, c.next, 1, 4<<10), Sync: true})
		c.Checkpoint(busyGroup, Checkpoint{Index: c.next, Term: 1}, nil)
		c.next++
		drain(c.Log)
		largest = max(largest, allocatedBytes(c.files.list))
	}
	c.t.Fatalf("not reached: the quiet group was asked %d times, and %d bytes of it were copied", c.asked, c.copied())
	return 0
}

func (c *crowdedLog) copied() int64  { return c.Group(quietGroup).written.copied }
func (c *crowdedLog) wasAsked() bool { return c.asked > 0 }

func TestASmallGroupIsAskedForACheckpointOnceItsCopiesHaveCostAsMuch(t *testing.T) {
	c := newCrowdedLog(t)
	limit := mostCopies * c.opt.Limits.SmallCarry

	for index := uint64(2); index < 4; index++ { // A checkpoint begins the count anew.
		c.fillUntil(c.wasAsked)
		if copied := c.copied(); copied <= limit || copied > limit+quietBytes+recordSize {
			t.Fatalf("asked after copies of %d bytes, with a limit of %d", copied, limit)
		}

		c.Checkpoint(quietGroup, Checkpoint{Index: index, Term: 1}, nil)
		c.writeQuiet(index + 1)
		if c.copied() != 0 {
			t.Fatalf("%d bytes count after a checkpoint", c.copied())
		}
		c.asked = 0
	}
}

// A replica that is stopped, or has no leader, can't answer.
func TestAGroupThatNeverAnswersIsCarriedForwardInTheEnd(t *testing.T) {
	c := newCrowdedLog(t)
	c.fillUntil(c.wasAsked)

	before := c.copied()
	largest := c.fillUntil(func() bool { return c.copied() > before+3*quietBytes })
	if most := c.opt.MaxBytes*3/2 + 2*c.opt.FileBytes; largest <= c.opt.MaxBytes || largest > most {
		t.Errorf("the log grew to %d bytes, want more than %d and at most %d", largest, c.opt.MaxBytes, most)
	}
	checkEntries(t, c.Group(quietGroup), entries(2, 2, 1, quietBytes))
}

// After a restart the log asks replicas that are not open yet, or have not applied their entries again. With few records
// they make no checkpoint of their own for minutes.
func TestAGroupThatHasMissedARequestIsAskedAgain(t *testing.T) {
	c := newCrowdedLog(t)
	c.fillUntil(c.wasAsked)
	pinned := c.files.list[0]

	c.asked = 0
	largest := c.fillUntil(c.wasAsked)
	if c.files.list[0] != pinned || largest > c.opt.MaxBytes+c.opt.FileBytes {
		t.Errorf("asked again once the log had grown to %d bytes; it should have %d", largest, c.opt.MaxBytes)
	}
}

func TestAColdFileLeadsToACheckpointInsteadOfReads(t *testing.T) {
	c := newCrowdedLog(t)
	g := c.Group(quietGroup)
	c.fillUntil(func() bool { return len(c.files.list) > 1 })

	// On this disk, a file with a changed bit is not in the page cache.
	oldest := c.files.list[0]
	for range 2 {
		if err := c.disk.FlipBit(oldest.name, 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	g.SetApplied(2)
	c.Group(busyGroup).SetApplied(c.next - 1)

	c.fillUntil(func() bool { return c.wasAsked() || c.copied() > 0 })
	if len(g.tail) > 0 {
		t.Fatal("the entry is still in memory")
	}
	if c.copied() > 0 {
		t.Errorf("%d bytes were read and copied", c.copied())
	}
}

func TestTheGroupsThatNeedAFileAreAskedAFewAtATime(t *testing.T) {
	const groups = 3 * leastHints

	c := newCrowdedLog(t)
	c.opt.Limits.SmallCarry = 1
	asked := map[uint64]bool{}
	c.opt.OnPinned = func(group, _ uint64) { asked[group] = true }
	for id := uint64(10); id < 10+groups; id++ {
		if _, err := c.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}

	before := 0
	largest := c.fillUntil(func() bool {
		if len(asked) > before+leastHints {
			t.Fatalf("%d groups were asked at once", len(asked)-before)
		}
		before = len(asked)
		return len(asked) > groups
	})
	if largest > c.opt.MaxBytes+c.opt.FileBytes {
		t.Errorf("the log grew to %d bytes before all were asked", largest)
	}
}
