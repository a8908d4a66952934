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

// unsealed is the state of an older release's segment until a full scan (upgrade.Survey) has
// indexed it and found it intact. The background work, the scrubber and readers all advance the
// same survey.
//
// If the survey finds corruption, readers use its segment index, but that stays in memory. The
// manifest keeps the unsealed row, and the scrubber surveys the file again, because it may have
// been restored.
type unsealed struct {
	row     manifest.Row    // never changes
	survey  *upgrade.Survey // the one under way; guarded by segment.rebuildMu
	blind   upgrade.Range   // offsets at which the last survey may have missed abort markers; guarded by Log.mu
	refuted atomic.Bool     // a repair that reused local blocks did not match the row's checksum
}

// surveyBytes is read by one step of a survey.
const surveyBytes = 1 << 20

// waits reports whether the segment has no segment index at all. Log.mu is held.
func (s *segment) waits() bool { return s.row.Unsealed != nil }

// survey advances the scan that builds the segment's index by about most bytes. If again is true, it also rescans a
// segment in which an earlier scan found corruption. Errors are *files.IOError and ErrReplaced.
func (s *segment) survey(l *Log, most int64, again bool) (read int64, done bool, err error) {
	s.rebuildMu.Lock()
	defer s.rebuildMu.Unlock()
	l.mu.RLock()
	u, head, wanted := s.unsealed, l.head, again || s.waits()
	l.mu.RUnlock()
	if u == nil || !wanted {
		return 0, true, nil
	}
	if u.survey == nil {
		if _, err := statLog(s, 0); err == nil {
			s.log.CloseIdle() // the name may lead to a restored file
		}
		size, err := s.log.Size()
		if isDamage(err) {
			size = -1
		} else if err != nil {
			return 0, false, s.surveyError(err)
		}
		u.survey = upgrade.NewSurvey(head, u.row, &s.log, size, l.env.Alone != nil && l.env.Alone())
	}
	s.checked.forget() // the survey brings corrupt bytes into the page cache too
	read, result, err := u.survey.Step(most)
	if result != nil || err != nil {
		u.survey = nil
	}
	if result != nil {
		s.takeSeal(l, result)
	}
	return read, result != nil, s.surveyError(err)
}

func (s *segment) surveyError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return ErrReplaced
	}
	return files.WrapIO("read", s.log.Path(), err)
}

// takeSeal installs the result of a survey. Corruption below the log start does not count.
func (s *segment) takeSeal(l *Log, x *upgrade.Result) {
	damaged := x.Faults.To > l.State().Start
	if damaged {
		l.flag(s, s.damageAt(x.Faults))
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	s.row.State, s.row.First, s.row.Unsealed, s.recent = x.State, x.First, nil, x.Finished
	if s.unsealed.blind = x.Blind; !damaged {
		s.row.ID, s.unsealed = l.env.NewID(), nil
		l.env.Changed()
	}
}

func (s *segment) damageAt(r upgrade.Range) error {
	return &files.DamageError{File: s.log.Path(), Offset: r.Pos, Reason: fmt.Sprintf("batches are wrong or missing at offset %d", r.From)}
}

// awaitSeal builds the segment's first index, if the reader lacks it. Such a reader has not moved.
func (r *reader) awaitSeal() error {
	for r.waits {
		if _, _, err := r.s.survey(r.log, surveyBytes, false); err != nil {
			return err
		}
		r.log.mu.RLock()
		*r = newReader(r.log, r.s)
		r.log.mu.RUnlock()
	}
	return nil
}

// Sealer builds the segment indexes of an older release's segments in small steps. Without it, the
// first reader of a segment does so at once, and retention by age and compaction wait.
//
// The errors of its steps are *files.IOError and ErrClosed.
type Sealer struct{ Log *Log }

// Pending reports whether segment indexes are missing, or side files wait for Log.Durable.
func (x Sealer) Pending() bool {
	l := x.Log
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.sideFiles.Load() || slices.ContainsFunc(l.segs, (*segment).waits)
}

// Step builds a part of one missing segment index: the index that retention waits for, or else that of the newest
// segment without one. busy is false if no index is missing, and sealed says that this step completed an index.
func (x Sealer) Step() (busy, sealed bool, err error) {
	now := x.Log.env.Clock.Now()
	return x.step(func(segs []*segment) *segment {
		age := x.Log.cfg.RetentionAge
		for _, s := range segs {
			if t := s.time(); age < 0 || s.row.End.Pos > 0 && t != manifest.UnknownTime && t >= now.UnixMilli()-age.Milliseconds() {
				break
			} else if s.waits() {
				return s
			}
		}
		for _, s := range slices.Backward(segs) {
			if s.waits() {
				return s
			}
		}
		return nil
	})
}

// StepForTime works on a segment index that Log.OffsetForTimestamp needs or, if ts is negative, Log.MaxTimestamp. Those
// lookups may need many indexes, and can't be interrupted.
func (x Sealer) StepForTime(ts int64) (busy bool, err error) {
	busy, _, err = x.step(func(segs []*segment) (newest *segment) {
		for _, s := range segs {
			if ts >= 0 && s.row.End.Time >= ts {
				return s
			} else if ts < 0 && (newest == nil || s.row.End.Time > newest.row.End.Time) {
				newest = s
			}
		}
		return newest
	})
	return busy, err
}

// step advances the survey of the segment that choose returns under Log.mu, if it lacks a segment
// index.
func (x Sealer) step(choose func([]*segment) *segment) (busy, sealed bool, err error) {
	l := x.Log
	err = l.look(func(v view) (err error) {
		l.mu.RLock()
		s := choose(v.segs)
		busy = s != nil && s.waits()
		l.mu.RUnlock()
		if busy {
			_, sealed, err = s.survey(l, surveyBytes, false)
		}
		return err
	})
	return busy, sealed, err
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
