package segment

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// Four segments have 140 bytes each, and are 90, 70, 50 and 30 ms old.
func TestRetentionDecidesAndSetStartApplies(t *testing.T) {
	for _, c := range []struct{ bytes, ms, start int64 }{
		{-1, -1, 0}, {421, -1, 0}, {420, -1, 2}, {1, -1, 6}, {0, -1, 8}, {-1, 90, 0}, {-1, 89, 2}, {-1, 0, 8}, {420, 60, 4}, {140, 60, 6},
	} {
		r := inMemory(pairs).write("a b c d e f g h").checkpoint().restart()
		start := r.RetentionStart(at(100*time.Millisecond), Config{RetentionBytes: c.bytes, RetentionAge: time.Duration(c.ms) * time.Millisecond})
		if start != c.start || r.State().Start != 0 {
			t.Fatalf("%+v: %d, %+v", c, start, r.State())
		}
		if r.SetStart(start); len(r.paths()) != 4 || r.Size() != 70*(8-start) || r.changed.Load() != (start > 0) {
			t.Errorf("%+v: %d bytes in %v before the checkpoint", c, r.Size(), r.paths())
		}
		check(r.checkpoint().tidy())
		r.afterPowerCut().write("i").wantOffsets(t, []int64{0, 1, 2, 3, 4, 5, 6, 7, 8}[start:]...)
	}
}

var oneHour = Config{RetentionAge: time.Hour, RetentionBytes: -1}

func TestADamagedSegmentExpires(t *testing.T) {
	r := newReplica(tiny, 0).append(history(18, 1)...).checkpoint()
	flip(r.paths()[0], 70).do(r.disk)
	check(r.disk.Remove(r.paths()[1]))
	if r.restart().scrub(); len(r.Damage()) != 1 || r.RetentionStart(at(time.Minute), oneHour) != 0 {
		t.Fatalf("no damage, or it expires early: %v", r.Damage())
	}
	r.SetStart(r.RetentionStart(at(2*time.Hour), oneHour))
	if left := r.checkpoint().paths(); len(left)+len(r.Damage()) > 0 {
		t.Errorf("%v and %v are left", left, r.Damage())
	}
}

func TestATimestampInTheFutureHoldsRetentionUpWithOneWarning(t *testing.T) {
	r := inMemory(pairs).write("a b").add(stamped(2 * t0)).write("c d")
	lines := r.logged()
	for range 2 {
		if start := r.RetentionStart(at(2*time.Hour), oneHour); start != 2 || strings.Count(lines.String(), "in the future") != 1 {
			t.Errorf("the start is %d:\n%s", start, lines)
		}
	}
}

func TestATimestampInTheFutureDoesNotKeepASegmentRecent(t *testing.T) {
	r := inMemory(pairs).write("a b").add(stamped(2 * t0)).write("c d").checkpoint().restart()
	lines := r.logged()
	for after, want := range map[time.Duration]int64{time.Minute: 0, 2 * time.Hour: 5} {
		if start := (Uploads{r.Log}).RecentStart(at(after), oneHour); start != want || lines.String() != "" {
			t.Errorf("after %v the start is %d, want %d\n%s", after, start, want, lines)
		}
	}
}

// The kernel may send a part of a file long after it was asked to, also for an earlier process. A
// client would get another topic's records if the file were written over by then.
func TestFilesThatNobodyReadsAreReused(t *testing.T) {
	const longAgo = extent.SentFor + time.Second
	refuse := func(op vfs.Op) func(*replica) {
		return func(r *replica) {
			r.restart().disk.Inject(vfs.Fault{Ops: op, Match: r.paths()[0], Count: -1})
			if _, _, err := r.Read(Request{Limit: all}); err == nil {
				t.Error("the file was read")
			}
		}
	}
	for name, c := range map[string]struct {
		use    func(*replica)
		pause  time.Duration
		reused bool
	}{
		"never read":       {func(*replica) {}, 0, true},
		"sent lately":      {func(r *replica) { r.span().Release() }, extent.SentFor / 2, false},
		"sent long ago":    {func(r *replica) { r.span().Release() }, longAgo, true},
		"still being sent": {func(r *replica) { r.span() }, longAgo, false},
		"sent slowly":      {func(r *replica) { defer r.span().Release(); r.clock.Advance(longAgo) }, extent.SentFor / 2, false},
		"found lately":     {func(r *replica) { r.restart() }, time.Second, false},
		"found long ago":   {func(r *replica) { r.restart() }, longAgo, true},
		"a failed open":    {refuse(vfs.OpOpen), longAgo, false},
		"a failed read":    {refuse(vfs.OpRead), longAgo, false},
	} {
		for _, wholeLog := range []bool{false, true} {
			r := inMemory(Config{}).fill(5).checkpoint()
			c.use(r)
			r.clock.Advance(c.pause)
			reused := false
			r.env.Files.SetReuse(func(path string, sent time.Time) bool {
				reused = r.clock.Now().Sub(sent) > extent.SentFor && r.disk.Remove(path) == nil
				return reused
			})
			if wholeLog {
				r.env.Files.Reuse(r.Close())
			} else {
				r.SetStart(all)
				check(r.checkpoint().tidy())
			}
			if reused != c.reused {
				t.Errorf("%s, the whole log %v: reused %v", name, wholeLog, reused)
			}
		}
	}
}

// A record comes each minute for a day, and segment.ms and local.retention.ms are an hour.
func TestATimestampInTheFutureDoesNotKeepTheActiveSegmentOpen(t *testing.T) {
	const minutes = 24 * 60
	recent := func(first int64) int64 {
		r := inMemory(Config{SegmentBytes: 64 << 20, SegmentAge: time.Hour}).add(stamped(first))
		for range minutes {
			r.clock.Advance(time.Minute)
			r.add(stamped(r.clock.Now().UnixMilli()))
		}
		return r.State().End - (Uploads{r.Log}).RecentStart(r.clock.Now(), oneHour)
	}
	if usual, got := recent(t0), recent(2*t0); got > usual+60 {
		t.Errorf("%d of %d records stay on the node, and %d without the record from the future", got, minutes+1, usual)
	}
}
