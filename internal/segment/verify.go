package segment

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// FileReport is the result of VerifyDir for a segment's file.
type FileReport struct {
	SegmentFile
	Bytes    int64 // of the sound batches, up to the end or to Torn
	From, To int64 // offsets of the sound batches: [From, To)
	Batches  int64
	Lost     []Lost
	// Torn, if not negative, is the position from which on the file holds no whole batches. Nothing
	// there is known to have been on disk. A power cut leaves such a tail: the next start cuts it
	// off, and the write-ahead log has the batches.
	Torn int64
	// Dropped says why the next start removes the file although the plan keeps it; empty if it
	// stays.
	Dropped string
	// Index is the fault in the segment's indexes, or nil. They are rebuilt when they are needed.
	Index error
	// WrongTxnIndex names the transaction index if it has that fault. A log may believe this file
	// until the scrubber has read the segment.
	WrongTxnIndex string
}

// DirReport is the result of VerifyDir for a log's directory.
type DirReport struct {
	Files   []FileReport
	Removed []Leftover
	// Missing is damage that is not in one of Files.
	Missing []DamageError
	// Notes are irregularities that do no harm.
	Notes []string
	// Start and End are the offsets that the log will have after the next start.
	Start, End int64
	// UnsavedEpoch is the highest leader epoch below the offset flushed if there is no usable
	// leader-epoch-checkpoint, otherwise 0. The next start may believe it.
	UnsavedEpoch int32
}

// Sound reports whether nothing is lost.
func (r *DirReport) Sound() bool {
	return len(r.Missing) == 0 && !slices.ContainsFunc(r.Files, func(f FileReport) bool { return len(f.Lost) > 0 })
}

// dirCheck is the state of one VerifyDir.
type dirCheck struct {
	fs          vfs.FS
	dir         string
	flushed     int64         // everything below this offset was on disk
	holes       int64         // below this offset batches may be missing
	epochs      epochs        // from leader-epoch-checkpoint, or from the batches that were read so far
	savedBelow  int64         // below this offset they are from leader-epoch-checkpoint
	noPoint     bool          // the recovery point can't be read
	point       recoveryPoint // with batches -1 if there is none
	summaries   summaries
	summedBelow int64 // offset below which the summaries count
	out         *DirReport
}

// VerifyDir checks every byte in a log's directory and reports how the next start will treat it. It
// changes nothing, and the log may be in use.
//
// Everything below the offset flushed is known to have been on disk. The recovery point may say
// more; -1 relies on that alone. start is where the log starts, -1 if that is not known.
//
// Gaps that compaction may have made are not damage. Neither are a crash's leftovers of a
// compaction, of a deletion, or of batches that were not known to be on disk.
func VerifyDir(fsys vfs.FS, dir string, start, flushed int64) (*DirReport, error) {
	plan, err := ReadPlan(fsys, dir, start)
	if err != nil {
		return nil, err
	}
	c := &dirCheck{fs: fsys, dir: dir, flushed: flushed, out: &DirReport{Removed: plan.Removed, Start: max(start, 0), End: max(start, 0)}}
	if err := c.readCheckpoints(plan.summaries); err != nil {
		return nil, err
	}
	cut := ""
	next := int64(-1)
	for _, s := range plan.Segments {
		r := FileReport{SegmentFile: s, From: s.Base, To: s.Base, Torn: -1, Dropped: cut}
		if cut == "" {
			if err := c.file(&r); err != nil {
				return c.out, err
			}
			if next = r.To; r.End >= 0 && r.Torn < 0 {
				next = r.End
			}
			if r.Torn >= 0 {
				cut = fmt.Sprintf("it comes after byte %d of %s, where the log ends", r.Torn, filepath.Base(r.File))
			}
		}
		c.out.Files = append(c.out.Files, r)
	}
	if e, known := c.epochs.at(flushed - 1); known && flushed > c.savedBelow {
		c.out.UnsavedEpoch = e
	}
	c.ends(start, next)
	return c.out, nil
}

// CopyStart returns where the next start lets a full copy begin, whose snapshot has the offsets
// from start to end. That is at its first file, unless files before it are lost (Log.FrontLost).
func CopyStart(fsys vfs.FS, dir string, start, end int64) (int64, error) {
	plan, err := ReadPlan(fsys, dir, start)
	if err != nil || len(plan.Segments) == 0 {
		return start, err
	}
	first := plan.Segments[0].Base
	c, err := readCheckpoints(fsys, dir, plan.summaries)
	if err != nil || c.sumLostFront(start, min(first, end)) || c.summaries.endsIn(start, first) {
		return start, err
	}
	return max(start, min(first, end)), nil
}

// readCheckpoints reads the small files.
func (c *dirCheck) readCheckpoints(summaries string) error {
	f, err := readCheckpoints(c.fs, c.dir, summaries)
	if err != nil {
		return err
	}
	c.summedBelow, c.summaries, c.point.tally = c.flushed, f.summaries, untallied
	if summaries == nextSummaryFile {
		c.note("%s is needed: the next start renames it to %s", nextSummaryFile, summaryFile)
	}
	if f.summaries.entries < 0 {
		c.note("%s can't be read whole: a lost compacted file or a changed offset may go unnoticed", summaries)
	}
	switch f.pointState {
	case fileUsable:
		c.summedBelow, c.point = max(c.flushed, f.point.base), f.point // a power cut may leave an older point
		c.flushed = max(c.flushed, f.point.offset)
	case fileUnreadable:
		c.noPoint = true
		c.note("%s can't be read: the next start reads the log from its first byte", pointFile)
	}
	switch {
	case f.epochState == fileUnreadable:
		c.note("%s can't be read: the next start rebuilds it from the batches", epochFile)
	case f.epochState == fileUsable:
		c.epochs, c.savedBelow = f.epochs, c.flushed
	case f.epochState == fileExtended && f.point.offset >= c.out.Start: // as a start does
		c.epochs, c.savedBelow = f.epochs, f.point.offset
	}
	switch c.holes = f.cleaned.Holes; f.cleanState {
	case fileLost:
		c.note("%s is missing or can't be read: all of the log is compacted again", cleanFile)
	case fileUnreadable:
		c.missing(cleanFile, 0, "it can't be read: batches may be missing anywhere in this log, and no other replica can be brought up to date from it")
	}
	return nil
}

func (c *dirCheck) note(format string, args ...any) {
	c.out.Notes = append(c.out.Notes, fmt.Sprintf(format, args...))
}

func (c *dirCheck) missing(file string, at int64, format string, args ...any) {
	c.out.Missing = append(c.out.Missing, DamageError{File: filepath.Join(c.dir, file), Offset: at, Reason: fmt.Sprintf(format, args...)})
}

// ends finds out where the log will start and end. next is the offset after the last file that
// stays, -1 if there is none.
func (c *dirCheck) ends(start, next int64) {
	out := c.out
	if i := slices.IndexFunc(out.Files, func(f FileReport) bool { return f.Torn >= 0 }); c.noPoint && i >= 0 {
		c.missing(pointFile, 0, "it can't be read, so the data cut off from byte %d of %s on may have been on disk", out.Files[i].Torn, filepath.Base(out.Files[i].File))
	}
	if next < 0 {
		if c.flushed > out.Start {
			c.missing("", 0, "no segments, and offsets below %d were on disk", c.flushed)
		}
		return
	}
	first := out.Files[0].Base
	switch {
	case next < start: // the next start removes all of it and begins an empty log (recovery.startAbove)
		c.dropAll("it lies below offset %d, where the log starts", start)
		if c.flushed > start {
			c.missing("", 0, "the segments end at offset %d, below the log start %d, and offsets below %d were on disk", next, start, c.flushed)
		}
		return
	case start < 0:
		out.Start = first
	case first > start && start < c.flushed:
		c.missing(filepath.Base(out.Files[0].File), 0, "it begins at offset %d, the log starts at %d", first, start)
	case first > start:
		c.dropAll("a file before it did not survive a power cut, and nothing of the log was known to be on disk at offset %d, where it starts", start)
		return
	}
	out.End = next
	c.noteDamageBelowStart()
}

// dropAll reports that the next start removes all files.
func (c *dirCheck) dropAll(format string, start int64) {
	for i := range c.out.Files {
		f := &c.out.Files[i]
		f.Dropped, f.Lost, f.Torn = fmt.Sprintf(format, start), nil, -1
	}
}

// noteDamageBelowStart turns damage below the log start into notes. No record is lost there, and a
// node repairs such a file by itself.
func (c *dirCheck) noteDamageBelowStart() {
	for i := range c.out.Files {
		f := &c.out.Files[i]
		f.Lost = slices.DeleteFunc(f.Lost, func(x Lost) bool {
			below := min(x.To, c.flushed) <= c.out.Start // unflushed batches are in the write-ahead log
			if below {
				c.note("%s is damaged at byte %d, offsets %d to %d, which lie below the log start %d", f.File, x.Offset, x.From, x.To-1, c.out.Start)
			}
			return below
		})
	}
}

// epoch checks a batch's leader epoch. Below the offset savedBelow it must be the one in
// leader-epoch-checkpoint; above, it must not be lower than an earlier one.
func (c *dirCheck) epoch(h record.Header) error {
	if h.BaseOffset < c.savedBelow {
		return c.epochs.check(h)
	}
	return c.epochs.checkOrder(h)
}

// reason returns the description of the damage, without its place.
func reason(d *DamageError) string {
	if d.Err != nil {
		return d.Reason + ": " + d.Err.Error()
	}
	return d.Reason
}
