package migrate

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Plan describes a directory that is to be migrated.
type Plan struct {
	Manifest *manifest.Manifest
	dir      *directory
}

// directory is a generation's directory.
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

// Resume returns the plan for the directory of a stored manifest. It changes nothing. Errors are *files.IOError.
func Resume(fsys vfs.FS, dir string, m *manifest.Manifest) (*Plan, error) {
	names, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, files.WrapIO("list", dir, err)
	}
	return &Plan{Manifest: m, dir: &directory{fsys: fsys, path: dir, listing: newListing(names)}}, nil
}

// Read returns the plan for a directory whose checkpoint has no manifest, and has the offsets [m.Start, end). It fills
// in m, which must be the generation's empty manifest. copied is the result of Generation.
//
// Read changes no file. It reads batches only where a crash or corruption has left the side files without the log's end
// or its leader epochs. Corruption is not an error. Errors are *files.IOError.
func Read(fsys vfs.FS, dir string, m *manifest.Manifest, end int64, copied bool) (*Plan, error) {
	p, err := Resume(fsys, dir, m)
	if err != nil {
		return nil, err
	}

	d := p.dir
	d.start = m.Start
	d.end = end
	d.planReplacements()
	d.point = decodePoint(d.content(pointFile))
	d.summaries = decodeSummaries(d.content(summaryFile))
	d.cleaning = d.readCleaning()

	m.Cleaning = d.cleaning
	m.Doubtful = d.point.doubtBelow == everything
	m.Rows = d.rows()
	m.Epochs = d.readEpochs(m.Rows).From(m.Start)
	d.applyMark(m)

	// The leader may have deleted a snapshot's first records before it could send them. So a full copy starts with its
	// first file, unless there was an earlier one.
	if copied && len(m.Rows) > 0 && !d.mayHaveExisted(&m.Rows[0]) {
		m.Start = m.Rows[0].End.Offset
		m.Rows = slices.Delete(m.Rows, 0, 1)
		m.Epochs = m.Epochs.From(m.Start)
	}

	if d.err != nil {
		return nil, d.err
	}
	return p, nil
}

// Name returns the current name of a file that the manifest lists. It differs while a replacement is incomplete.
func (p *Plan) Name(listed string) string { return cmp.Or(p.dir.present[listed], listed) }

// Notes says what the next start completes or removes.
func (p *Plan) Notes() []string { return p.dir.notes }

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

// complete gives the files the names that the manifest uses, durably. Usually there is nothing to do. If it is
// interrupted, the next Read returns the same manifest.
func (d *directory) complete() error {
	for _, s := range d.steps {
		if err := d.perform(s); err != nil {
			return err
		}
	}

	d.listing = newListing(d.names())
	return nil
}

// removeSideFiles deletes the files that a durable manifest makes useless.
func (d *directory) removeSideFiles() error {
	for _, name := range d.names() {
		if !isSideFile(name) {
			continue
		}
		if err := d.remove(name); files.DiskFull(err) { // Otherwise a file that stays does no harm.
			return err
		}
	}
	return nil
}

// remove deletes a file, unless it is missing.
func (d *directory) remove(name string) error {
	err := d.fsys.Remove(d.file(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return files.WrapIO("remove", d.file(name), err)
}

// perform carries out one step on the disk.
func (d *directory) perform(s step) error {
	from := filepath.Join(d.path, s.from)
	if s.to != "" {
		err := d.fsys.Rename(from, filepath.Join(d.path, s.to))
		return files.WrapIO("rename", from, err)
	}
	if s.from != "" {
		return files.WrapIO("remove", from, d.fsys.Remove(from))
	}

	if err := d.fsys.SyncDir(d.path); err != nil {
		return files.WrapSync(d.path, err)
	}
	return nil
}
