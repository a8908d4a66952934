package segment

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
)

// checkFiles is check, and compares the files with their summaries and indexes.
func (w *txnWorld) checkFiles(l *Log, what string) {
	w.t.Helper()
	w.check(l, what)
	if found := scrub(w.t, l); len(found.Lost) > 0 || found.Mended || l.Damage() != nil {
		w.t.Fatalf("%s: %+v, %v", what, found, l.Damage())
	}
}

// TestAPassGoesOnAfterDeletions deletes the oldest segments between the steps of passes and during
// their reads, in random histories with transactions. A power cut is tried before operations.
func TestAPassGoesOnAfterDeletions(t *testing.T) {
	long.OneThread(t)
	deletions := 0
	for seed := range compactSeeds() {
		w := newTxnWorld(t, seed)
		w.cfg.SegmentBytes /= 2
		l := w.openLog(w.mem, "t-0")
		for round := range 8 {
			what := fmt.Sprintf("seed %d round %d", seed, round)
			for range 20 + w.rng.IntN(60) {
				if err := l.Append(w.step()); err != nil {
					t.Fatal(err)
				}
			}
			flush(t, l)
			for range 2 {
				w.clk.Advance(time.Duration(w.rng.IntN(60)) * time.Second)
				deletions += w.cleanWhileDeleting(l, what)
				w.checkFiles(l, what)
			}
			if w.rng.IntN(2) == 0 {
				w.mem.Crash(w.rng.Uint64())
				l = w.openLog(w.mem, "t-0")
			}
		}
		closeLog(t, l)
	}
	if deletions < 10 {
		t.Errorf("segments were deleted only %d times", deletions)
	}
}

// cleanWhileDeleting runs a pass, and returns how often segments were deleted meanwhile.
func (w *txnWorld) cleanWhileDeleting(l *Log, what string) (deletions int) {
	t, rarity, deleting := w.t, 10+w.rng.IntN(100), false
	maybeDelete := func() {
		if deleting || w.rng.IntN(rarity) > 0 {
			return
		}
		deleting = true
		first := l.segments()[0]
		w.start = max(w.start, min(w.start+w.rng.Int64N(40), w.stable(l.EndOffset())))
		l.SetStartOffset(w.start)
		if err := l.RemoveBelow(w.start); err != nil {
			t.Fatal(err)
		}
		if deleting = false; l.segments()[0] != first {
			deletions++
		}
	}
	w.mem.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op&vfs.OpChanges != 0 && w.rng.IntN(12) == 0 {
			after := w.openLog(w.mem.CrashClone(w.rng.Uint64()), "t-0")
			defer closeLog(t, after)
			if after.EndOffset() != l.EndOffset() {
				t.Fatalf("%s, cut before %v %s: ends at %d of %d", what, op, name, after.EndOffset(), l.EndOffset())
			}
			w.checkFiles(after, fmt.Sprintf("%s, cut before %v %s", what, op, name))
		}
		if op == vfs.OpRead && l.flushMu.TryLock() {
			l.flushMu.Unlock()
			maybeDelete()
		}
	})
	defer w.mem.SetHook(nil)
	pass, err := l.Clean(w.options(l, l))
	confirming := false
	for done := false; err == nil && !done; {
		maybeDelete()
		confirming = slices.ContainsFunc(l.segments(), func(s *segment) bool { return s.txns.file != nil && !s.txns.summed })
		done, err = pass.Step(1)
	}
	// A pass that has not begun to collect keys may end. The indexes that it has confirmed stay so.
	if err != nil && !(errors.Is(err, ErrReplaced) && confirming) {
		t.Fatalf("%s: %v", what, err)
	}
	return deletions
}
