// Package upgrade migrates the partition directories of releases 0.1.0 to 0.3.0, whose checkpoints
// have no manifest. No other package knows their side files: the indexes and state files beside the
// .log files. The .log files stay as they are.
//
//  1. Generation finds the directory that belongs to the checkpoint.
//  2. Read makes a manifest from its names and side files. It ends at the checkpoint's end, and its
//     rows are closed and have no segment indexes.
//  3. Plan.Complete finishes the replacements of segments that a crash has interrupted.
//  4. Package segment opens the log, and builds each segment index with a Survey.
//  5. It deletes the side files (IsSideFile) once a manifest is durable.
//
// Until then every start repeats these steps. Read's result does not depend on anything that an
// open log changes meanwhile: segment indexes, numbered files, and whatever lies outside the
// checkpoint's offsets.
//
// Terms:
//   - A generation is one numbered directory of a replica's log. A full copy from another replica starts a new one.
//   - A row is a segment's entry in the manifest. It is unindexed while the segment has no segment index.
//   - The recovery point is the side file that describes the flushed part of the active segment.
//   - A summary is an older release's record of a segment's offsets, size and checksum.
//   - A replacement is a file that compaction or repair wrote to supersede a range of segments.
package upgrade

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Plan describes an older release's directory.
type Plan struct {
	Manifest *manifest.Manifest
	Renames  map[string]string // the current names of files that the manifest lists under other names
	Notes    []string          // what the next start completes or removes

	dir          *directory
	firstExisted bool // the first row's file exists, or side files show that it has existed
}

// directory is the state of one Read.
type directory struct {
	fsys       vfs.FS
	path       string
	start, end int64 // the checkpoint's offsets
	*listing
	err error // the first failure that says nothing about a file's content

	// These fields hold the content of side files.
	point     point
	summaries summaries
	cleaning  manifest.Cleaning
}

// Read plans the upgrade of a generation's directory, whose checkpoint has the offsets [start,
// end). It changes nothing. It reads batches only where a crash or corruption has left the side
// files without the log's end or its leader epochs. Corruption is not an error. Errors are
// *files.IOError.
func Read(fsys vfs.FS, dir string, generation uint64, start, end int64) (*Plan, error) {
	names, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, files.WrapIO("list", dir, err)
	}

	d := &directory{fsys: fsys, path: dir, start: start, end: end, listing: newListing(names)}
	d.point = decodePoint(d.content(pointFile))
	d.summaries = decodeSummaries(d.content(summaryFile))
	d.cleaning = d.readCleaning()

	m := manifest.New(generation, start)
	m.Cleaning = d.cleaning
	m.Doubtful = d.point.doubtBelow == everything
	m.Rows = d.rows()
	m.Epochs = d.readEpochs(m.Rows).From(start)
	d.applyMark(m)

	p := &Plan{Manifest: m, Renames: map[string]string{}, Notes: d.notes, dir: d}
	p.firstExisted = len(m.Rows) == 0 || d.mayHaveExisted(&m.Rows[0])
	for name, present := range d.present {
		if name != present {
			p.Renames[name] = present
		}
	}

	if d.err != nil {
		return nil, d.err
	}
	return p, nil
}

// AsFullCopy adjusts the plan for a directory that was fetched as the full copy of a snapshot, if that snapshot is
// still the latest checkpoint. The leader may have deleted the snapshot's first records before it could send them. So
// the log starts with its first file, unless there was an earlier one.
func (p *Plan) AsFullCopy() {
	if p.firstExisted {
		return
	}

	m := p.Manifest
	m.Start = m.Rows[0].End.Offset
	m.Rows = slices.Delete(m.Rows, 0, 1)
	m.Epochs = m.Epochs.From(m.Start)
	p.firstExisted = true
}

// mayHaveExisted reports whether the first row, r, may ever have had a file.
func (d *directory) mayHaveExisted(r *manifest.Row) bool {
	overlaps := func(s summary) bool { return d.start < s.end && s.base < r.End.Offset }
	if d.has(logName(r.Base)) || r.Damaged || slices.ContainsFunc(d.summaries.list, overlaps) {
		return true
	}
	if d.point.known {
		return overlaps(d.point.summary)
	}
	return r.End.Offset == d.end // No file is left at all.
}

// Complete gives the files the names that the manifest uses, durably. Usually there is nothing to
// do. If it is interrupted, the next Read returns the same manifest. Errors are *files.IOError.
func (p *Plan) Complete() error {
	d := p.dir
	for _, s := range d.steps {
		if err := d.perform(s); err != nil {
			return err
		}
	}
	return nil
}

// perform carries out one step on the disk.
func (d *directory) perform(s step) error {
	from := filepath.Join(d.path, s.from)
	if s.to != "" {
		err := d.fsys.Rename(from, filepath.Join(d.path, s.to))
		return files.WrapIO("rename", from, err)
	}
	if s.from != "" {
		err := d.fsys.Remove(from)
		return files.WrapIO("remove", from, err)
	}

	if err := d.fsys.SyncDir(d.path); err != nil {
		return files.WrapSync(d.path, err)
	}
	return nil
}
