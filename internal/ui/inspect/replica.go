//go:build unix

package inspect

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// replicaFiles are the files of a replica according to its checkpoint. The plan is never carried out.
type replicaFiles struct {
	dir string // of the generation in use
	*migrate.Plan
}

// filesOf returns the files that a starting node would use in a partition's directory. self is the id of the replica,
// or 0 if that is unknown.
func filesOf(dir string, cp wal.Checkpoint, self uint64) (*replicaFiles, error) {
	if len(cp.Local) == 0 {
		return olderFilesOf(dir, cp, self)
	}
	m, err := manifest.Decode(cp.Local)
	if err != nil {
		return nil, err
	}
	path := generations(dir).Path(m.Generation)
	plan, err := migrate.Resume(vfs.OS{}, path, m)
	return &replicaFiles{dir: path, Plan: plan}, err
}

// olderFilesOf is filesOf for the checkpoint of an earlier release.
func olderFilesOf(dir string, cp wal.Checkpoint, self uint64) (*replicaFiles, error) {
	s, err := partition.Summarize(cp.State)
	if err != nil {
		return nil, err
	}
	disk := generations(dir)
	numbers, err := disk.Numbers()
	if err != nil {
		return nil, err
	}
	number, copied, _ := s.Directory(self, numbers) // without the directory, its files are missing
	plan, err := migrate.Read(vfs.OS{}, disk.Path(number), manifest.New(number, s.Start), s.End, copied)
	return &replicaFiles{dir: disk.Path(number), Plan: plan}, err
}

// inspect verifies all segments, including those that the next start migrates.
func (r *replicaFiles) inspect() ([]segment.Inspected, error) {
	list, err := segment.Inspect(vfs.OS{}, r.dir, r.Manifest)
	if err != nil {
		return nil, err
	}

	for _, row := range r.Manifest.Rows {
		if row.Unindexed == nil {
			continue
		}
		const alone = true // A survey then reports the corrupt offsets, not the whole file.
		found, err := r.Survey(row, alone, func(int64) error { return nil })
		if err != nil {
			return nil, err
		}

		x := segment.Inspected{Row: row, File: r.path(&row, manifest.Log), Batches: found.Batches}
		for _, fault := range found.Faults {
			x.Damage = append(x.Damage, segment.Damage{From: fault.From, To: fault.To, Cause: fault.Cause})
		}
		if info, err := os.Stat(x.File); err == nil {
			x.Surplus = max(info.Size()-found.End.Pos, 0)
		}
		list = append(list, x)
	}

	slices.SortFunc(list, func(a, b segment.Inspected) int { return cmp.Compare(a.Row.Base, b.Row.Base) })
	return list, nil
}

// path returns the present path of one of a segment's files.
func (r *replicaFiles) path(row *manifest.Row, kind string) string {
	name := files.Name(row.Base, row.Ext(kind))
	return filepath.Join(r.dir, r.Name(name))
}
