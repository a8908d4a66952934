//go:build unix

package inspect

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

type walLine struct {
	File   string `json:"file"`
	Byte   int64  `json:"byte"`
	Kind   string `json:"kind"`
	Group  uint64 `json:"group"`
	Number uint64 `json:"number"`
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term"`
	Size   int    `json:"bytes"`
	Bad    string `json:"damaged,omitempty"`
}

// IsWAL reports whether a path is a write-ahead log's directory, or one of its files.
func IsWAL(path string) bool {
	entries, err := os.ReadDir(path)
	if err != nil {
		return filepath.Ext(strings.TrimSuffix(path, ".tmp")) == ".wal"
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() && wal.IsFile(e.Name()) })
}

// wal prints the records of a write-ahead log, or only those of one of its files.
func (d *dumper) wal(dir, only string) error {
	if d.committed != nil {
		return fmt.Errorf("%s is a write-ahead log: --committed needs the directory of a topic or partition", dir)
	}
	other := func(file string) bool { return only != "" && filepath.Base(file) != filepath.Base(only) }
	err := wal.Scan(vfs.OS{}, dir, func(r wal.Record) error {
		if other(r.File) || r.Index != 0 && int64(r.Index) < d.options.From {
			return nil
		}
		l := walLine{r.File, r.Offset, r.Kind.String(), r.Group, r.Seq, r.Index, r.Term, r.Bytes, r.Bad}
		s := fmt.Sprintf("%s:%d  %s  group %d number %d  index %d term %d  %d bytes", filepath.Base(l.File), l.Byte, l.Kind,
			l.Group, l.Number, l.Index, l.Term, l.Size)
		if r.Hard != nil {
			s += fmt.Sprintf("  (term %d, vote %d, commit %d)", r.Hard.GetTerm(), r.Hard.GetVote(), r.Hard.GetCommit())
		}
		if r.Bad != "" {
			s += "  DAMAGED: " + r.Bad
			d.reported[fileByte{r.File, r.Block}] = true
			d.reported[fileByte{r.File, r.Offset}] = true
		}
		return d.line(s, l)
	})
	if err != nil {
		return err
	}
	// Scan can't tell a lost file, or the lost end of one, from space that was never used.
	rep, err := wal.Verify(vfs.OS{}, dir)
	if err != nil {
		return err
	}
	var all []damagedLine
	if c := rep.Corrupt; c != nil {
		all = append(all, damagedLine{c.File, c.Offset, c.Reason})
	}
	for _, g := range rep.Groups {
		if damage := g.Damage; damage != nil && !d.reported[fileByte{damage.File, damage.Offset}] {
			d.reported[fileByte{damage.File, damage.Offset}] = true
			all = append(all, damagedLine{damage.File, damage.Offset, damage.Reason})
		}
	}
	for _, damage := range all {
		if other(damage.File) {
			continue
		}
		if err := d.line(fmt.Sprintf("%s:%d  DAMAGED: %s", filepath.Base(damage.File), damage.Byte, damage.Damaged), damage); err != nil {
			return err
		}
	}
	return nil
}
