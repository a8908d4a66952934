//go:build unix

package inspect

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/segment/salvage"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// This file chooses the files and batches that `log dump` prints.

// intactCheckpoints returns the checkpoints in a write-ahead log by Raft group, without those of corrupt
// groups. It returns nil if the log can't be read.
func intactCheckpoints(dir string) map[uint64]wal.Checkpoint {
	rep, err := wal.Verify(vfs.OS{}, dir)
	if err != nil || rep.Corrupt != nil {
		return nil
	}
	all := map[uint64]wal.Checkpoint{}
	for _, g := range rep.Groups {
		if g.Damage == nil {
			all[g.Group] = g.Checkpoint
		}
	}
	return all
}

// listed returns the files that a checkpoint lists in a directory of segments, and the offset at which they end. ok is
// false unless dir is DATA/topics/TOPIC/PARTITION.GROUP/GENERATION, and an intact checkpoint in DATA/wal describes it.
func (d *dumper) listed(dir string) (list []salvage.File, end int64, ok bool) {
	abs, err := filepath.Abs(dir)
	log := d.logOf(filepath.Dir(abs))
	if err != nil || log == nil || !log.intact {
		return nil, 0, false
	}
	r, err := filesOf(filepath.Dir(abs), log.checkpoint, 0)
	if err != nil || r.dir != abs {
		return nil, 0, false
	}
	r.dir = dir
	marked := r.Manifest.Diverged
	for _, row := range r.Manifest.Rows {
		marked = marked || row.Damaged
		list = append(list, salvage.File{Path: r.path(&row, manifest.Log), Base: row.Base, End: row.End.Offset, Number: row.Number, Row: &row})
	}
	if marked { // records that have diverged from the other replicas still have valid checksums
		fmt.Fprintf(d.errs, "%s: the server has marked records as corrupt, so some may be wrong or missing: `chronik "+
			"log verify` lists them\n", dir)
	}
	return list, r.Manifest.End(), true
}

// file prints a single file.
func (d *dumper) file(path string) error {
	f := salvage.Named(filepath.Clean(path))
	list, end, ok := d.listed(filepath.Dir(path))
	if i := slices.IndexFunc(list, func(x salvage.File) bool { return x.Path == f.Path }); i >= 0 {
		f = list[i]
	} else if ok && f.Base >= end {
		f.Row = new(manifest.Row)
	}
	_, err := d.segment(f, 0)
	return err
}

// segments prints a directory, given the files found in it. With a checkpoint, it prints the files that
// the checkpoint lists and those created later. The write-ahead log supplies the batches that they lack.
func (d *dumper) segments(dir string, found []salvage.File) error {
	list, end, ok := d.listed(dir)

	replica := filepath.Dir(filepath.Clean(dir))
	log := d.logOf(filepath.Join(dir, ".."))
	d.warnIfNoLog(filepath.Join(dir, ".."))
	if !ok && log != nil && log.intact { // The directory is not the one in use.
		log = nil
	}
	d.expectLogged(log, end)

	if !ok {
		if err := d.unlisted(found); err != nil {
			return err
		}
		return d.loggedRest(replica, log)
	}

	var lost []*segment.DamageError
	isListed := map[string]bool{}
	for _, f := range list {
		isListed[f.Path] = true
		if !f.Row.MayContinue() && f.End <= d.options.From {
			continue
		}
		f.Covered = d.committed != nil // the write-ahead log has the rest
		if _, err := d.segment(f, 0); os.IsNotExist(err) {
			lost = append(lost, &segment.DamageError{File: f.Path, Reason: fmt.Sprintf("offsets %d to %d: file is missing", f.Base, f.End-1)})
		} else if err != nil {
			return err
		}
	}
	var later []salvage.File
	for _, f := range found {
		if f.Base >= end && d.committed != nil {
			continue // the write-ahead log has its records
		}
		if f.Base >= end {
			f.Row = new(manifest.Row)
			later = append(later, f)
		} else if !isListed[f.Path] {
			fmt.Fprintf(d.errs, "%s is left out: name it to print it\n", f.Path)
		}
	}
	err := d.unlisted(later)
	if err == nil {
		err = d.loggedRest(replica, log)
	}
	for i := 0; i < len(lost) && err == nil; i++ {
		err = d.damaged(lost[i])
	}
	return err
}

// unlisted prints segment files that no checkpoint lists, so that only their names are known. If files with different
// file numbers overlap, one is a replacement for the other, and the shared offsets are printed from the first.
func (d *dumper) unlisted(list []salvage.File) error {
	var last salvage.File // has supplied the offsets below next
	var next int64
	for _, f := range list {
		if f.Number == 0 && f.End <= d.options.From {
			continue
		}
		var from int64
		gapIsLogged := len(d.pending) > 0 && d.pending[0].BaseOffset <= max(next, d.options.From)
		switch {
		case f.Base < next && f.Number != last.Number:
			from = next
			fmt.Fprintf(d.errs, "%s overlaps %s, so its offsets below %d are left out: name it to print them\n", f.Path, last.Path, next)
		case f.Base > next && last.Path != "" && last.Number == 0 && !gapIsLogged:
			fmt.Fprintf(d.errs, "%s: records are missing from offset %d on, unless compaction has removed them\n", last.Path, next)
		}
		end, err := d.segment(f, from)
		if err != nil {
			return err
		}
		if end >= from {
			last = f
			next = end
		}
	}
	return nil
}

// segment prints a file's batches from an offset on, and returns the offset after its last batch.
func (d *dumper) segment(f salvage.File, from int64) (end int64, err error) {
	replica := filepath.Dir(f.Path)
	if isGeneration(filepath.Base(replica)) {
		replica = filepath.Dir(replica)
	}
	end = f.Base
	behindDamage := false
	err = f.Scan(vfs.OS{}, func(x salvage.Found) error {
		if x.Damage != nil {
			behindDamage = true
			return d.damaged(x.Damage)
		}
		end = x.Header.LastOffset() + 1
		if end <= max(from, d.options.From) {
			return nil
		}
		if err := d.loggedBefore(replica, x.Header); err != nil {
			return err
		}
		switch base := x.Header.BaseOffset; {
		case d.linesLeft <= 0:
			return errEnough
		case behindDamage && f.End == salvage.Unknown:
			fmt.Fprintf(d.errs, "%s: no checkpoint covers the records from offset %d on: after a power cut they may be another partition's\n", f.Path, base)
		case !behindDamage && base < d.next[replica]:
			fmt.Fprintf(d.errs, "%s: the offsets go back to %d, so records may be printed twice\n", f.Path, base)
		}
		d.next[replica] = end
		behindDamage = false
		if d.committed != nil {
			return d.committedBatch(replica, x.Header, x.Batch)
		}
		return d.batch(x.Header, x.Batch, x.Pos)
	})
	return end, err
}
