package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/segment/upgrade"
)

// legacy is the state of an older release's segment until a full scan (upgrade.Survey) has
// indexed it and found it intact. The background work, the scrubber and readers all advance the
// same survey.
//
// If the survey finds corruption, readers use its segment index, but that stays in memory. The
// manifest keeps the unindexed row, and the scrubber surveys the file again, because it may have
// been restored.
type legacy struct {
	row           manifest.Row    // never changes
	survey        *upgrade.Survey // the one under way; guarded by segment.rebuildMu
	unknownAborts upgrade.Range   // offsets at which the last survey may have missed abort markers; guarded by Log.mu
	refuted       atomic.Bool     // a repair that reused local blocks did not match the row's checksum
}

// surveyBytes is how much one step of a survey reads.
const surveyBytes = 1 << 20

// lacksIndex reports whether the segment has no segment index at all. Log.mu is held.
func (s *segment) lacksIndex() bool { return s.row.Unindexed != nil }

// survey advances the scan that builds the segment's index by about maxBytes. If again is true, it also rescans a
// segment in which an earlier scan found corruption. Errors are *files.IOError and ErrReplaced.
func (s *segment) survey(l *Log, maxBytes int64, again bool) (read int64, done bool, err error) {
	s.rebuildMu.Lock()
	defer s.rebuildMu.Unlock()

	l.mu.RLock()
	old := s.legacy
	head := l.head
	wanted := again || s.lacksIndex()
	l.mu.RUnlock()
	if old == nil || !wanted {
		return 0, true, nil
	}

	if old.survey == nil {
		if _, err := statLog(s, 0); err == nil {
			s.log.CloseIdle() // The name may lead to a restored file.
		}
		size, err := s.log.Size()
		if isDamage(err) {
			size = -1
		} else if err != nil {
			return 0, false, s.surveyError(err)
		}
		alone := l.env.Alone != nil && l.env.Alone()
		old.survey = upgrade.NewSurvey(head, old.row, &s.log, size, alone)
	}

	s.checked.forget() // The survey brings corrupt bytes into the page cache too.
	read, result, err := old.survey.Step(maxBytes)
	if result != nil || err != nil {
		old.survey = nil
	}
	if result != nil {
		s.installIndex(l, result)
	}
	return read, result != nil, s.surveyError(err)
}

func (s *segment) surveyError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return ErrReplaced
	}
	return files.WrapIO("read", s.log.Path(), err)
}

// installIndex installs the result of a survey. Corruption below the log start does not count.
func (s *segment) installIndex(l *Log, result *upgrade.Result) {
	damaged := result.Faults.To > l.State().Start
	if damaged {
		l.flag(s, s.damageAt(result.Faults))
	}

	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	s.row.State = result.State
	s.row.First = result.First
	s.row.Unindexed = nil
	s.recent = result.Finished
	s.legacy.unknownAborts = result.Blind
	if !damaged {
		s.row.ID = l.env.NewID()
		s.legacy = nil
		l.env.Changed()
	}
}

func (s *segment) damageAt(r upgrade.Range) error {
	return &files.DamageError{File: s.log.Path(), Offset: r.Pos, Reason: fmt.Sprintf("batches are wrong or missing at offset %d", r.From)}
}

// ensureIndex builds the segment's first index, if the reader lacks it. Such a reader has not moved.
func (r *reader) ensureIndex() error {
	for r.lacksIndex {
		if _, _, err := r.seg.survey(r.log, surveyBytes, false); err != nil {
			return err
		}

		class := r.class
		r.log.mu.RLock()
		*r = newReader(r.log, r.seg)
		r.log.mu.RUnlock()
		r.class = class
	}
	return nil
}

// Indexer builds the segment indexes of an older release's segments in small steps. Without it, the
// first reader of a segment does so at once, and retention by age and compaction wait.
//
// The errors of its steps are *files.IOError and ErrClosed.
type Indexer struct{ Log *Log }

// Pending reports whether segment indexes are missing, or side files wait for Log.Durable.
func (x Indexer) Pending() bool {
	l := x.Log
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.sideFiles.Load() || slices.ContainsFunc(l.segs, (*segment).lacksIndex)
}

// Step builds a part of one missing segment index: the index that retention waits for, or else that of the newest
// segment without one. busy is false if no index is missing, and indexed says that this step completed an index.
func (x Indexer) Step() (busy, indexed bool, err error) {
	now := x.Log.env.Clock.Now()
	return x.step(func(segs []*segment) *segment {
		// Retention waits for a segment that has expired, or whose age is unknown.
		age := x.Log.cfg.RetentionAge
		for _, s := range segs {
			newest := s.time()
			hasTime := s.row.End.Pos > 0 && newest != manifest.UnknownTime
			retained := age < 0 || (hasTime && newest >= now.UnixMilli()-age.Milliseconds())
			if retained {
				break
			}
			if s.lacksIndex() {
				return s
			}
		}

		for _, s := range slices.Backward(segs) {
			if s.lacksIndex() {
				return s
			}
		}
		return nil
	})
}

// StepForTime works on a segment index that Log.OffsetForTimestamp needs or, if ts is negative, Log.MaxTimestamp. Those
// lookups may need many indexes, and can't be interrupted.
func (x Indexer) StepForTime(ts int64) (busy bool, err error) {
	busy, _, err = x.step(func(segs []*segment) *segment {
		if ts < 0 {
			return withLargestTimestamp(segs)
		}
		for _, s := range segs {
			if s.row.End.Time >= ts {
				return s
			}
		}
		return nil
	})
	return busy, err
}

// withLargestTimestamp returns the first segment with the largest timestamp, or nil if there is no segment. Log.mu is
// held.
func withLargestTimestamp(segs []*segment) (found *segment) {
	for _, s := range segs {
		if found == nil || s.row.End.Time > found.row.End.Time {
			found = s
		}
	}
	return found
}

// step advances the survey of the segment that choose returns under Log.mu, if it lacks a segment
// index.
func (x Indexer) step(choose func([]*segment) *segment) (busy, indexed bool, err error) {
	l := x.Log
	err = l.withView(func(v view) (err error) {
		l.mu.RLock()
		s := choose(v.segs)
		busy = s != nil && s.lacksIndex()
		l.mu.RUnlock()

		if busy {
			_, indexed, err = s.survey(l, surveyBytes, false)
		}
		return err
	})
	return busy, indexed, err
}

// removeSideFiles deletes the index and state files that only an older release needs. It is called once a manifest is
// durable. If a power cut brings files back, the next start finds them.
func removeSideFiles(l *Log) error {
	if !l.sideFiles.Load() {
		return nil
	}

	fsys := l.env.Files.FS()
	names, err := fsys.List(l.dir)
	for _, name := range names {
		if upgrade.IsSideFile(name) {
			err = errors.Join(err, removeFile(fsys, filepath.Join(l.dir, name)))
		}
	}

	l.sideFiles.Store(err != nil)
	return files.WrapIO("list", l.dir, err)
}
