//go:build unix

package inspect_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// writeBatches creates a file, and its directory, with one batch for each offset in [from, to).
func writeBatches(t *testing.T, file string, from, to int64, value string) {
	t.Helper()
	var all []byte
	for offset := from; offset < to; offset++ {
		b := record.NewBuilder()
		b.BaseOffset, b.LeaderEpoch = offset, 1
		out, err := b.Add(1_700_000_000_000, nil, []byte(value)).Build()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, out...)
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o750), os.WriteFile(file, all, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// A later file tells which groups the lost end of a file hit, so the log as a whole stays usable.
func TestDumpNamesTheLostEndOfAnEarlierLogFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "orders", "--partitions", "2")
	must(t, "first\n", "produce", "orders")
	closeLeft(t, n)
	closeLeft(t, openLeft(t, dir))
	file := filepath.Join(dir, "wal", "0000000001.wal")
	if err := os.Truncate(file, 8192); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Dir(file), file} {
		if code, out, errs := chronik(t, "", "log", "dump", path); code != 0 || strings.Count(out, "0000000001.wal:8192  DAMAGED") != 1 {
			t.Errorf("%s: code %d, want the cut named once:\n%s%s", path, code, out, errs)
		}
	}
}

// The CRC does not cover a batch's offset. One that has become higher must not hide the sound
// batches behind it, because the dump may be the last source of the records.
func TestLogCommandsGoOnBehindAChangedOffset(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	values := []string{"a", "b", "c", "d"}
	for _, v := range values {
		must(t, v+"\n", "produce", "t")
	}
	closeLeft(t, n)
	files, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "*", "*", "*.log"))
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	batchBytes := len(contentOf(t, files[0])[files[0]]) / len(values)
	for i := range values {
		at := int64(i*batchBytes + 5) // in the base offset
		flip(t, files[0], at)
		out := must(t, "", "log", "dump", filepath.Join(dir, "topics", "t"))
		if strings.Count(out, `value "`) != len(values) || !strings.Contains(out, "DAMAGED") {
			t.Errorf("batch %d, dump:\n%s", i, out)
		}
		if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || strings.Contains(out, "unfinished write") {
			t.Errorf("batch %d, verify: code %d\n%s", i, code, out)
		}
		flip(t, files[0], at)
	}
}

func TestDumpWithoutACheckpointPrintsReplacedRecordsOnce(t *testing.T) {
	type file struct {
		base     int
		ext      string
		from, to int64
	}
	for name, c := range map[string]struct {
		files []file
		want  string
	}{
		"finished":       {[]file{{0, ".log", 0, 2}, {2, ".log", 2, 4}, {0, ".1.log", 1, 4}}, "1 2 3 4"},
		"unfinished":     {[]file{{0, ".log", 0, 4}, {0, ".1.log", 1, 2}}, "1 2 3 4"},
		"just begun":     {[]file{{0, ".log", 0, 4}, {0, ".1.log", 0, 0}}, "0 1 2 3 4"},
		"half deleted":   {[]file{{2, ".log", 2, 4}, {0, ".1.log", 1, 4}}, "1 2 3 4"},
		"replaced again": {[]file{{0, ".9.log", 1, 4}, {0, ".10.log", 3, 4}}, "3 4"},
		"other borders":  {[]file{{0, ".log", 0, 3}, {3, ".log", 3, 4}, {0, ".1.log", 0, 2}, {2, ".2.log", 2, 4}}, "0 1 2 3 4"},
		"three into one": {[]file{{0, ".log", 0, 1}, {1, ".log", 1, 2}, {2, ".log", 2, 4}, {0, ".1.log", 0, 4}}, "0 1 2 3 4"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, f := range append(c.files, file{4, ".log", 4, 5}) {
				writeBatches(t, segmentFile(dir, f.base, f.ext), f.from, f.to, "v")
			}
			dumpHas(t, c.want, filepath.Join(dir, "topics"))
			dumpHas(t, "3 4", filepath.Join(dir, "topics"), "--from", "3")
		})
	}
}

func TestDumpPrintsTheUnfinishedFilesOfEveryRelease(t *testing.T) {
	for _, ext := range []string{".7.log", "-00000000000000000002.swap", "-00000000000000000002.repaired", ".log.cleaned", ".log.tmp"} {
		file := segmentFile(t.TempDir(), 0, ext)
		writeBatches(t, file, 0, 2, "v")
		dumpHas(t, "0 1", file)
	}
}
