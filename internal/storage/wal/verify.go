package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Report describes the log in a directory as Open would find it.
type Report struct {
	Files  int
	Empty  bool   // no file has a block
	End    string // file and offset at which the log ends
	Groups []GroupReport
	// Corrupt describes corruption for which Open would fail, because it is not known which Raft groups it
	// affects. It is nil if there is none.
	Corrupt *CorruptionError
	// BadAnchor is the path of the anchor if that is missing or corrupt. The log may then have lost its end unnoticed.
	BadAnchor string
}

// GroupReport describes the log of one Raft group.
type GroupReport struct {
	Group       uint64
	Hard        *raftpb.HardState
	Checkpoint  Checkpoint
	First, Last uint64  // indexes of the first and the last entry
	Damage      *Damage // nil if there is none
	// Entries are those after the checkpoint, committed or not, if Verify was asked for them.
	Entries []*raftpb.Entry
}

// Verify reads a log directory as Open does, and changes nothing. It takes no lock, so while a
// server uses the directory it may report a file that is being reused as corrupt. Errors are those
// of the file system, and ErrNewerFormat. It returns the entries of those healthy groups whose ids are in read.
func Verify(fsys vfs.FS, dir string, read ...uint64) (Report, error) {
	return Walk(fsys, dir, func(g *GroupReport, entries func() ([]*raftpb.Entry, error)) (err error) {
		if slices.Contains(read, g.Group) {
			g.Entries, err = entries()
		}
		return err
	})
}

// Walk is Verify, and calls visit for each group. During that call, entries returns the entries
// after the group's checkpoint, or none if the group is corrupt.
func Walk(fsys vfs.FS, dir string, visit func(g *GroupReport, entries func() ([]*raftpb.Entry, error)) error) (rep Report, err error) {
	names, err := fsys.List(dir)
	if err != nil {
		return rep, fmt.Errorf("wal: %w", err)
	}

	// 1. Open the files. Here and below, a *CorruptionError goes into the report and is not returned.
	var all []*foundFile
	defer func() {
		for _, found := range all {
			_ = found.f.Close() // read only
		}
	}()
	for _, name := range names {
		seq, ok := parseName(name)
		if !ok {
			continue
		}

		found, err := openFound(&defaultLimits, fsys.Open, fileName(dir, seq), seq)
		if found != nil {
			all = append(all, found)
		}
		if err != nil && !errors.As(err, &rep.Corrupt) {
			return rep, err
		}
	}
	rep.Files = len(all)

	anchored, intact, err := readAnchor(fsys, dir)
	if err != nil {
		return rep, err
	}
	if !intact {
		rep.BadAnchor = filepath.Join(dir, anchorName)
	}

	// 2. Replay them into a log that is only read.
	l := &Log{
		opt:     Options{FS: fsys, Dir: dir, Logger: slog.New(slog.DiscardHandler), Limits: defaultLimits},
		groups:  map[uint64]*Group{},
		removed: map[uint64]*tombstone{},
		files:   fileSet{bySeq: map[uint32]*file{}},
	}
	r, end, keep, err := l.replayFiles(all, anchored)
	if err != nil && !errors.As(err, &rep.Corrupt) {
		return rep, err
	}
	if rep.Corrupt != nil {
		return rep, nil
	}
	rep.End = fmt.Sprintf("%s at byte %d", fileName(dir, end.seq()), end.off())
	rep.Empty = len(keep) == 0

	var firstFile uint32
	if len(keep) > 0 {
		firstFile = keep[0].seq
	}
	r.build(firstFile)
	for _, found := range keep {
		l.files.activate(&file{seq: found.seq, name: found.name, f: found.f})
	}

	// 3. Report the groups, in the order of their ids.
	for _, id := range l.Groups() {
		g := l.groups[id]
		report := GroupReport{Group: id, Hard: g.hs, Checkpoint: g.cp, First: g.first, Last: g.last, Damage: g.damage}
		if err := visit(&report, g.readAfterCheckpoint); err != nil {
			return rep, fmt.Errorf("wal: reading the entries of group %d: %w", id, err)
		}
		rep.Groups = append(rep.Groups, report)
	}
	return rep, nil
}

// readAfterCheckpoint reads the entries after the checkpoint of a group that Walk has found.
func (g *Group) readAfterCheckpoint() ([]*raftpb.Entry, error) {
	if g.damage != nil || g.last <= g.cp.Index {
		return nil, nil
	}

	if err := g.openExtents(); err != nil {
		return nil, err
	}
	defer g.closeExtents()
	return g.readFile(iosched.Commit, g.cp.Index+1, g.last+1, math.MaxUint64, false)
}
