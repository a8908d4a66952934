package migrate

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Job migrates the directory of one replica.
type Job struct {
	*Plan
	Clock clock.Clock
	NewID func() uint64 // returns a random number
	Alone bool          // the partition has no other replica: see survey
	// Save puts an encoded manifest into the replica's checkpoint, and returns once that is durable.
	Save func(manifest []byte) error
	// SaveBytes is how much is indexed between two calls of Save. A crash undoes about that much work.
	SaveBytes int64
	// Surveyed is called with the number of bytes that were read since its last call.
	Surveyed func(bytes int64)
}

// Run indexes the rows of j.Manifest, after which segment.Open accepts it. Corruption is not an error. Errors are
// *files.IOError, and those of ctx and Save. They lose nothing, and a new Job continues the work.
func (j *Job) Run(ctx context.Context) error {
	if err := j.dir.complete(); err != nil {
		return err
	}
	if err := j.save(); err != nil {
		return err
	}

	// The side files go first, because the segment indexes need less space than that frees.
	if err := j.dir.removeSideFiles(); err != nil {
		return err
	}

	var unsaved int64
	for i := range j.Manifest.Rows {
		row := &j.Manifest.Rows[i]
		if row.Unindexed == nil {
			continue
		}
		if err := j.index(ctx, row); err != nil {
			return err
		}

		unsaved += row.End.Pos
		if unsaved >= j.SaveBytes || !Needed(j.Manifest) {
			if err := j.save(); err != nil {
				return err
			}
			unsaved = 0
		}
	}
	return nil
}

// save stores the manifest, after the names that it relies on are durable.
func (j *Job) save() error {
	d := j.dir
	if err := d.fsys.SyncDir(d.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return files.WrapSync(d.path, err)
	}
	return j.Save(j.Manifest.Append(nil))
}

// index surveys an unindexed row's file, writes its segment index, and updates the row.
func (j *Job) index(ctx context.Context, row *manifest.Row) error {
	row.Written = cmp.Or(row.Written, j.Clock.Now().UnixMilli()) // A lost file has no modification time.
	found, err := j.Survey(*row, j.Alone, func(bytes int64) error {
		j.Surveyed(bytes)
		return ctx.Err()
	})
	if err != nil {
		return err
	}

	found.ID = j.NewID()
	if err := j.writeIndex(row, found); err != nil {
		return err
	}

	if len(found.Faults) > 0 {
		row.Damaged = true
		row.Salvaged = &manifest.Salvage{Stored: *row, Cause: found.Faults[0].Cause, Blind: found.Blind}
	}
	row.State = found.State
	row.First = found.First
	row.Unindexed = nil
	return nil
}

// writeIndex writes and syncs the finished pages of a row's segment index.
func (j *Job) writeIndex(row *manifest.Row, found *Result) error {
	if len(found.Finished) == 0 {
		return nil
	}

	var pages []byte
	for _, page := range found.Finished {
		pages = found.AppendPage(pages, found.ID, page)
	}

	// The directory may be lost. The file of an earlier attempt is not reused, because it may have bad sectors.
	d := j.dir
	name := files.Name(row.Base, row.Ext(manifest.Seal))
	if err := d.fsys.MkdirAll(d.path); err != nil {
		return files.WrapIO("create", d.path, err)
	}
	if err := d.remove(name); err != nil {
		return err
	}

	path := d.file(name)
	f, err := d.fsys.Create(path)
	if err != nil {
		return files.WrapIO("create", path, err)
	}
	defer f.Close()

	if _, err := f.WriteAt(pages, 0); err != nil {
		return files.WrapIO("write", path, err)
	}
	if err := f.Sync(); err != nil {
		return files.WrapSync(path, err)
	}
	return nil
}

// Needed reports whether a stored manifest has unindexed rows, so that its directory must be migrated.
func Needed(m *manifest.Manifest) bool {
	return slices.ContainsFunc(m.Rows, func(r manifest.Row) bool { return r.Unindexed != nil })
}
