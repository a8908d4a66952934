//go:build unix

package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/storage/segment/salvage"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// errEnough ends a dump that has printed as many lines as were asked for.
var errEnough = errors.New("enough")

// fileByte is a byte position in a file.
type fileByte struct {
	file string
	pos  int64
}

// DumpOptions says what Dump prints.
type DumpOptions struct {
	JSON      bool  // Each line is a JSON object.
	From      int64 // the first offset, or the first Raft index of a write-ahead log
	MaxLines  int   // math.MaxInt prints everything.
	Batches   bool  // Batch headers are printed instead of records.
	Committed bool  // Only what a read_committed consumer sees is printed. It excludes Batches.
}

// Dump prints the records of a topic, partition or segment file, or the entries of a write-ahead log. Notes go to errs.
// Corruption is printed among the records. With Committed it goes to errs instead, and the result is ErrDamage.
func Dump(path string, options DumpOptions, out, errs io.Writer) error {
	d := &dumper{
		options:   options,
		linesLeft: options.MaxLines,
		out:       out,
		errs:      errs,
		reported:  map[fileByte]bool{},
		root:      path,
		logs:      map[string]map[uint64]*replicaLog{},
		next:      map[string]int64{},
	}

	dump := d.dump
	if options.Committed {
		dump = d.dumpCommitted
	}

	err := dump(path)
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// dumper is the state of one call of Dump.
type dumper struct {
	options   DumpOptions
	linesLeft int
	out       io.Writer
	errs      io.Writer // receives notes and warnings
	// reported has the places at which the scan of a write-ahead log has found damage.
	reported map[fileByte]bool
	// root is the path that was given to Dump.
	root string
	// logs has the result of readLogs, by its directory.
	logs map[string]map[uint64]*replicaLog
	// warnedOfNoLog is the state of warnIfNoLog.
	warnedOfNoLog bool
	// pending has those batches from the write-ahead log that the present partition has yet to print.
	pending []loggedBatch
	// next has the offset after the last printed batch, by the partition's directory.
	next map[string]int64
	// committed is nil without --committed.
	committed *committedDump
}

// dump prints a file or directory of any kind.
func (d *dumper) dump(path string) error {
	info, err := os.Stat(path)
	if os.IsNotExist(err) { // A power cut may lose the directory of a partition that was never flushed.
		if found, err := d.onlyLogged(path); found {
			return err
		}
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		switch filepath.Ext(strings.TrimSuffix(path, ".tmp")) {
		case ".log", ".swap", ".cleaned", ".repaired":
			return d.file(path)
		case ".wal":
			if !wal.IsFile(filepath.Base(path)) {
				return fmt.Errorf("%s: a file of the write-ahead log can only be read under its own name, such as 0000000001.wal", path)
			}
			return d.wal(filepath.Dir(path), path)
		}
		return fmt.Errorf("%s is neither a segment (.log) nor a file of the write-ahead log (.wal)", path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	inner, err := subdirs(path)
	if err != nil {
		return err
	}
	// In a directory that holds generation or partition directories, any other entry is a stray, such as a copy that an
	// operator made.
	generation := isGeneration(info.Name())
	if generation || !slices.ContainsFunc(inner, isReplicaDir) {
		var names []string // files only, because a topic's directory may be named like a log file
		for _, e := range entries {
			if !slices.Contains(inner, filepath.Join(path, e.Name())) {
				names = append(names, e.Name())
			}
		}
		if !generation && slices.ContainsFunc(names, wal.IsFile) {
			return d.wal(path, "")
		}
		// A generation's directory may be empty, and a topic may be named like a generation.
		if found := salvage.List(path, names); len(found) > 0 || generation && !slices.ContainsFunc(inner, isReplicaDir) {
			return d.segments(path, found)
		}
	}
	others := slices.DeleteFunc(slices.Clone(inner), isTopicDir) // topics may have any name
	if info.Name() == "topics" && len(others) < len(inner) {
		others = nil // it holds topics, so its other directories count as topics too
	}
	if slices.ContainsFunc(others, func(s string) bool { return filepath.Base(s) == "topics" || filepath.Base(s) == "wal" }) {
		return fmt.Errorf("%s is a whole data directory: name one partition (%s) or the write-ahead log (%s)", path,
			filepath.Join(path, "topics", "TOPIC", "PARTITION.GROUP"), filepath.Join(path, "wal"))
	}
	if len(inner) == 0 {
		if found, err := d.onlyLogged(path); found {
			return err
		}
		return fmt.Errorf("%s contains neither segments nor a write-ahead log", path)
	}
	sift := slices.ContainsFunc(others, isReplicaDir)
	var failed error // one directory must not hide the records of the later ones
	for _, e := range entries {
		if bootstrap.IsOwnerFile(e.Name()) {
			continue
		}
		name := filepath.Join(path, e.Name())
		if !slices.Contains(inner, name) || sift && !isReplicaDir(name) || info.Name() == "topics" && isForeignDir(name) {
			fmt.Fprintf(d.errs, "%s is left out: name it to print it\n", name)
		} else if err := d.dump(name); errors.Is(err, errEnough) {
			return cmp.Or(failed, err)
		} else {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}
