package oracle

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Disk is the data directory of a node, which may be running.
type Disk struct {
	dir    string
	logged map[uint64][]*raftpb.Entry // the entries after each Raft group's checkpoint
}

// ReadDisk reads the write-ahead log in a data directory. On a running node an error may pass.
func ReadDisk(dir string) (*Disk, error) {
	d := &Disk{dir: dir, logged: map[uint64][]*raftpb.Entry{}}
	keep := func(g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) (err error) {
		d.logged[g.Group], err = read()
		return err
	}

	report, err := wal.Walk(vfs.OS{}, filepath.Join(dir, "wal"), keep)
	if err == nil && report.Corrupt != nil {
		err = report.Corrupt
	}
	return d, err
}

// Batches visits the content of a partition's .log files in the order of their offsets, and then the later batches, which
// only the write-ahead log has. A replica that has fetched a full copy has it in the directory of a later generation, and
// must delete the earlier one.
func (d *Disk) Batches(tp TP, visit func(batches []byte) error) error {
	paths, logs, err := d.find(tp)
	if err != nil {
		return err
	}

	var end int64
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		_ = record.Each(content, func(h record.Header, _ []byte) error { // visit checks any other bytes.
			end = max(end, h.LastOffset()+1)
			return nil
		})
		if err := visit(content); err != nil {
			return err
		}
	}

	for _, log := range logs {
		for _, e := range d.logged[log] {
			err := record.Each(partition.Batches(e), func(h record.Header, batch []byte) error {
				if h.BaseOffset < end {
					return nil
				}
				return visit(batch)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// find returns a partition's .log files, sorted by offset, and the ids in the names of its directories.
func (d *Disk) find(tp TP) (paths []string, logs []uint64, err error) {
	topic := filepath.Join(d.dir, "topics", tp.Topic)
	err = filepath.WalkDir(topic, func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // Retention and catch-up delete files.
			return nil
		case err != nil:
			return err
		case e.IsDir() && filepath.Dir(path) == topic:
			index, log, ok := partition.ParseDirName(e.Name())
			if !ok || index != tp.Partition {
				return fs.SkipDir
			}
			logs = append(logs, log)
		case !e.IsDir() && filepath.Ext(path) == ".log":
			paths = append(paths, path)
		}
		return nil
	})

	slices.SortFunc(paths, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	return paths, logs, err
}
