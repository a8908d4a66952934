//go:build unix

package inspect_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// quietNode returns the data directory of a running node. Its topic t has the values "record-0" and so on, one in each
// batch. The first flushed of them are in a segment, and the others only in the write-ahead log.
func quietNode(t *testing.T, flushed, total int) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	t.Cleanup(func() { closeLeft(t, n) })
	must(t, "", "topic", "create", "t", "-p", "1")

	for i := range total {
		must(t, fmt.Sprintf("record-%d\n", i), "produce", "t")
		if i+1 == flushed {
			closeLeft(t, n)
			n = openLeft(t, dir)
		}
	}
	return dir
}

// killed is asKilled, and also returns the directory of the partition.
func killed(t *testing.T, running string) (dir, partition string) {
	t.Helper()
	dir = asKilled(t, running)
	return dir, partitionIn(t, dir)
}

func partitionIn(t *testing.T, dir string) string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "0.*"))
	if len(found) != 1 {
		t.Fatalf("partitions: %v", found)
	}
	return found[0]
}

var dumpedRecord = regexp.MustCompile(`(?m)^(\d+) .* value "record-(\d+)"$`)

// wantDumped checks which records a dump prints, and their offsets, with and without --committed.
func wantDumped(t *testing.T, want string, damaged bool, args ...string) {
	t.Helper()
	for _, committed := range []bool{false, true} {
		code, out, errs := chronik(t, "", append([]string{"log", "dump", fmt.Sprint("--committed=", committed)}, args...)...)
		var got []string
		for _, m := range dumpedRecord.FindAllStringSubmatch(out, -1) {
			if m[1] != m[2] {
				t.Errorf("record %s has the offset %s", m[2], m[1])
			}
			got = append(got, m[2])
		}

		reported := strings.Contains(out+errs, "DAMAGED")
		failed := code != 0
		if strings.Join(got, " ") != want || reported != damaged || failed != (damaged && committed) || strings.Contains(errs, "missing from") {
			t.Errorf("%v, committed %v: code %d, want %q\n%s%s", args, committed, code, want, out, errs)
		}
	}
}

func wantVerified(t *testing.T, dir string, wantCode int, lines ...string) {
	t.Helper()
	code, out, errs := chronik(t, "", "log", "verify", dir)
	for _, line := range lines {
		if code != wantCode || !strings.Contains(out, line) {
			t.Errorf("code %d, want %d and %q\n%s%s", code, wantCode, line, out, errs)
		}
	}
}

func TestLogCommandsShowAPartitionWithoutSegments(t *testing.T) {
	running := quietNode(t, 0, 3)
	wantDumped(t, "0 1 2", false, partitionIn(t, running))

	dir, partition := killed(t, running)
	if files, _ := filepath.Glob(filepath.Join(partition, "*", "*.log")); len(files) > 0 {
		t.Fatalf("there are segments: %v", files)
	}
	for _, path := range []string{partition, filepath.Dir(partition), filepath.Join(dir, "topics")} {
		wantDumped(t, "0 1 2", false, path)
	}
	wantDumped(t, "1", false, partition, "--from", "1", "--max", "1")
	wantVerified(t, dir, 0, "t-0: no segments yet", "ok       t-0: 3 batches in the write-ahead log, offsets 0 to 2")
	if out := must(t, "", "log", "dump", "--batches", partition); strings.Count(out, "bytes in the write-ahead log") != 3 {
		t.Errorf("batches:\n%s", out)
	}

	// A power cut may lose the directories, which no flush has synced.
	for _, lost := range []string{filepath.Join(partition, "0000000000000000"), partition} {
		noErrors(t, os.RemoveAll(lost))
		wantDumped(t, "0 1 2", false, partition)
		wantVerified(t, dir, 0, ": 3 batches in the write-ahead log")
	}
}

func TestDumpWarnsOfAMissingWriteAheadLog(t *testing.T) {
	dir, partition := killed(t, quietNode(t, 0, 1))
	for _, warnings := range []int{0, 1} {
		for _, committed := range []string{"--committed=false", "--committed"} {
			if _, _, errs := chronik(t, "", "log", "dump", committed, partition); strings.Count(errs, "no write-ahead log") != warnings {
				t.Errorf("%s: want %d warnings: %s", committed, warnings, errs)
			}
		}
		noErrors(t, os.RemoveAll(filepath.Join(dir, "wal")))
	}
}

func TestDumpMergesSegmentsAndTheWriteAheadLog(t *testing.T) {
	dir := quietNode(t, 2, 6)
	before, partition := killed(t, dir)
	wantDumped(t, "0 1 2 3 4 5", false, partition)
	wantDumped(t, "3 4 5", false, partition, "--from", "3")
	wantVerified(t, before, 0, "2 batches, offsets 0 to 1", "t-0: 4 batches in the write-ahead log, offsets 2 to 5")

	// The segment got offset 2, and a later one offset 4, while the others were still buffered.
	logged := contentOf(t, filepath.Join(before, "wal"))
	first := segmentIn(partition, 0)
	flushed := contentOf(t, first)[first]
	batch := func(offset int) []byte {
		value := fmt.Sprint("record-", offset)
		for _, content := range logged {
			if at := strings.Index(content, value); at >= 0 {
				start := at - strings.Index(flushed, "record-0")
				return []byte(content[start:][:len(flushed)/2])
			}
		}
		t.Fatalf("%s is not in the write-ahead log", value)
		return nil
	}
	noErrors(t, os.WriteFile(first, append([]byte(flushed), batch(2)...), 0o600))
	noErrors(t, os.WriteFile(segmentIn(partition, 4), batch(4), 0o600))
	wantDumped(t, "0 1 2 3 4 5", false, partition)
}

func segmentIn(partition string, base int) string {
	return filepath.Join(partition, "0000000000000000", fmt.Sprintf("%020d.log", base))
}

// With one replica, the dump is the only way to the records of a corrupt write-ahead log.
func TestDumpSalvagesACorruptWriteAheadLog(t *testing.T) {
	running := quietNode(t, 2, 7)
	for name, c := range map[string]struct {
		at   func(value, batch int) int // the corrupt byte, from the positions of record 4
		want string
	}{
		"a value":       {func(value, _ int) int { return value }, "0 1 2 3 5 6"},
		"an offset":     {func(_, batch int) int { return batch + 3 }, "0 1 2 3 4 5 6"},
		"a whole block": {func(_, batch int) int { return batch - 1 }, "0 1 2 3 5 6"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, partition := killed(t, running)
			first := segmentIn(partition, 0)
			valueInBatch := strings.Index(contentOf(t, first)[first], "record-0")
			for file, content := range contentOf(t, filepath.Join(dir, "wal")) {
				if value := strings.Index(content, "record-4"); value >= 0 {
					flip(t, file, int64(c.at(value, value-valueInBatch)))
				}
			}

			wantDumped(t, c.want, true, partition)
			wantVerified(t, dir, 1, "save them with `log dump "+partition)
		})
	}
}
