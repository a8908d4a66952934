package segment

import (
	"cmp"
	"log/slog"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Inspected is the result of Inspect for one segment.
type Inspected struct {
	Row     manifest.Row
	File    string
	Batches int64    // number of intact batches from the log start on
	Surplus int64    // bytes of the file after the segment's end
	BadSeal string   // the segment index file, if it is unusable and can be rebuilt
	Damage  []Damage // ranges of unreadable offsets; a range is empty if its cause affects no offset
}

// Inspect scrubs the log that m describes, and changes nothing. It verifies the files as they are,
// whatever the rows' flags say. It skips unindexed rows, which package migrate reads. Errors are *files.IOError.
func Inspect(fsys vfs.FS, dir string, m *manifest.Manifest) ([]Inspected, error) {
	env := Env{
		Files:   files.NewCache(readOnly{fsys: fsys}, 0),
		Clock:   clock.System{},
		Logger:  slog.New(slog.DiscardHandler),
		Changed: func() {},
	}

	l := &Log{env: env, dir: filepath.Clean(dir), head: *m}
	defer l.Close()
	for _, row := range m.Rows {
		l.segs = append(l.segs, newSegment(l, row))
	}

	var list []Inspected
	for i, s := range l.segs {
		if s.row.Unindexed != nil {
			continue
		}

		result := Inspected{Row: m.Rows[i], File: s.log.Path()}
		storedIndex := s.indexFile
		if err := result.scrub(l); err != nil {
			return nil, err
		}

		if size, err := statLog(s, 0); err == nil {
			result.Surplus = max(size-s.row.End.Pos, 0)
		}
		if rebuilt := s.indexFile != storedIndex; rebuilt {
			result.BadSeal = storedIndex.Path()
		}
		list = append(list, result)
	}
	return list, nil
}

// scrub fills in Batches and Damage.
func (x *Inspected) scrub(l *Log) error {
	var fileDamage *files.DamageError // corruption of the file as a whole, not of a block
	end := x.Row.End.Offset

	scrubber := l.Scrub(x.Row.Base, end)
	for {
		step, err := scrubber.Step(chunkBytes)
		if err != nil {
			return err
		}
		if step.Done {
			break
		}

		x.Batches += step.Batches
		if step.From < step.To {
			x.add(step.From, step.To, step.Damage)
		} else {
			fileDamage = cmp.Or(fileDamage, step.Damage)
		}
	}

	x.add(end, end, fileDamage)
	return nil
}

// add records that the offsets [from, to) are corrupt, unless cause is nil. It merges adjacent ranges.
func (x *Inspected) add(from, to int64, cause *files.DamageError) {
	if cause == nil {
		return
	}

	last := len(x.Damage) - 1
	switch {
	case last < 0 || x.Damage[last].To != from:
		x.Damage = append(x.Damage, Damage{From: from, To: to, Cause: cause})
	case from == to:
		x.Damage[last].Cause = cause // A short file is the best explanation for the loss of its last blocks.
	default:
		x.Damage[last].To = to
	}
}

// readOnly is a vfs.FS with only the two methods that a log needs for reading.
type readOnly struct {
	vfs.FS // nil, so that no other call reaches the disk
	fsys   vfs.FS
}

func (r readOnly) OpenReadWrite(path string) (vfs.File, error) { return r.fsys.Open(path) }

func (r readOnly) Stat(path string) (vfs.FileInfo, error) { return r.fsys.Stat(path) }
