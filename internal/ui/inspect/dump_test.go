//go:build unix

package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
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

// dumpAll dumps a path as text.
func dumpAll(path string) (out, errs string, err error) {
	var stdout, stderr strings.Builder
	err = Dump(path, DumpOptions{MaxLines: math.MaxInt}, &stdout, &stderr)
	return stdout.String(), stderr.String(), err
}

// The dump may be the last source of the records, so it must not skip or repeat any silently.
func TestDumpNotesSkippedAndRepeatedOffsets(t *testing.T) {
	type file struct{ partition, generation, from, to int64 }
	for _, c := range []struct {
		name  string
		files []file
		lines int
		note  string
	}{
		{"whole files", []file{{0, 0, 0, 2}, {0, 0, 2, 4}}, 4, ""},
		{"two partitions", []file{{0, 0, 0, 2}, {1, 0, 0, 2}}, 4, ""},
		{"a power cut has shortened a file", []file{{0, 0, 0, 1}, {0, 0, 2, 4}}, 3, "from offset 1 on"},
		{"a restored file overlaps the next", []file{{0, 0, 0, 3}, {0, 0, 2, 4}}, 5, "go back to 2"},
		{"a crash has left a second copy", []file{{0, 0, 0, 2}, {0, 9, 0, 4}}, 6, "go back to 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			topic := t.TempDir()
			for _, f := range c.files {
				dir := filepath.Join(topic, fmt.Sprintf("%d.5", f.partition), fmt.Sprintf("%016x", f.generation))
				writeBatches(t, filepath.Join(dir, fmt.Sprintf("%020d.log", f.from)), f.from, f.to, "v")
			}
			out, errs, err := dumpAll(topic)
			_, errs, _ = strings.Cut(errs, "the latest records may be missing\n") // There is no write-ahead log.
			if err != nil || strings.Count(out, "\n") != c.lines || !strings.Contains(errs, c.note) || c.note == "" && errs != "" {
				t.Errorf("error %v, want %d lines and the note %q:\n%s%s", err, c.lines, c.note, out, errs)
			}
		})
	}
}

// The operator may delete the topic after the dump.
func TestDumpIsNotMisledByStrayFiles(t *testing.T) {
	const first = "00000000000000000000.log"
	for _, stray := range []string{
		"dump.log", first, "0000000001.wal", "0.5/kept.log", "0.5/" + first, "0.5/0000000001.wal",
		"0.5/0000000000000000/x.wal", "0.5/.snap/x", "0.5/0000000000000000.bak/" + first,
	} {
		topic := t.TempDir()
		writeBatches(t, filepath.Join(topic, "0.5", "0000000000000000", first), 0, 1, "v")
		writeBatches(t, filepath.Join(topic, stray), 0, 1, "stray")
		if out, errs, err := dumpAll(topic); err != nil || strings.Count(out, `value "v"`) != 1 || strings.Contains(out, "stray") {
			t.Errorf("with %s: error %v\n%s%s", stray, err, out, errs)
		}
	}
}

// A topic may be named like any other directory, and a copy of topics may have another name.
func TestDumpPrintsTopicsOfAnyName(t *testing.T) {
	const file = "0000000000000000/00000000000000000000.log"
	for _, parent := range []string{"topics", "copy"} {
		for _, name := range []string{"wal", "topics", "1.5", "0000000000000000"} {
			dir := filepath.Join(t.TempDir(), parent)
			writeBatches(t, filepath.Join(dir, "orders", "0.4", file), 0, 1, "v")
			writeBatches(t, filepath.Join(dir, name, "0.5", file), 0, 1, "v")
			writeBatches(t, filepath.Join(dir, name, "0.5.bak", file), 0, 1, "stray")
			if out, errs, err := dumpAll(dir); err != nil || strings.Count(out, `value "v"`) != 2 || strings.Contains(out, "stray") {
				t.Errorf("%s/%s: error %v\n%s%s", parent, name, err, out, errs)
			}
		}
	}
}

// A crash or a loss can leave an empty directory. It must not hide the other partitions' records.
func TestDumpGoesOnBehindAnEmptyDirectory(t *testing.T) {
	for _, empty := range []string{"a", "a/0.2", "orders/0.3", "1.5", "wal"} {
		dir := filepath.Join(t.TempDir(), "topics")
		writeBatches(t, filepath.Join(dir, "orders/1.4/0000000000000000/00000000000000000000.log"), 0, 2, "v")
		if err := os.MkdirAll(filepath.Join(dir, empty), 0o750); err != nil {
			t.Fatal(err)
		}
		out, errs, err := dumpAll(dir)
		if err == nil || strings.Count(out, `value "v"`) != 2 || !strings.Contains(err.Error(), empty+" contains neither") {
			t.Errorf("%s: error %v\n%s%s", empty, err, out, errs)
		}
	}
}

// An operator's copy of a partition must not make the topics beside it pass for strays.
func TestDumpPrintsTopicsBesideAStrayPartition(t *testing.T) {
	const file = "0.4/0000000000000000/00000000000000000000.log"
	dir := filepath.Join(t.TempDir(), "topics")
	writeBatches(t, filepath.Join(dir, "orders", file), 0, 1, "v")
	writeBatches(t, filepath.Join(dir, file), 0, 1, "stray")
	if out, errs, err := dumpAll(dir); err != nil || !strings.Contains(out, `value "v"`) {
		t.Errorf("error %v\n%s%s", err, out, errs)
	}
}

// A batch that its producer sent in an unreadable form does not end the dump.
func TestDumpGoesOnBehindAnUnreadableBatch(t *testing.T) {
	var all []byte
	for i, v := range []string{"first", "second", "third"} {
		b := record.NewBuilder()
		b.BaseOffset, b.LeaderEpoch = int64(i), 1
		out, err := b.Add(1_700_000_000_000, nil, []byte(v)).Build()
		if err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			out[22] |= byte(record.Gzip) // but the records are not compressed
			binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli)))
		}
		all = append(all, out...)
	}
	file := filepath.Join(t.TempDir(), "00000000000000000000.log")
	if err := os.WriteFile(file, all, 0o600); err != nil {
		t.Fatal(err)
	}
	out, _, err := dumpAll(file)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Count(out, "\n") != 3 || !strings.Contains(out, "UNREADABLE  records of offsets 1-1") ||
		!strings.Contains(out, `value "third"`) || strings.Contains(out, "DAMAGED") {
		t.Errorf("dump:\n%s", out)
	}
}
