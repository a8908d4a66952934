//go:build unix

package inspect_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/inspect"
)

// withBlocks starts a node whose topic t has six records. Each is a block, and three are a segment.
func withBlocks(t *testing.T) (n *node.Node, dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	n = openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "internal.segment.bytes=130000")
	for range 6 {
		must(t, strings.Repeat("x", 40_000)+"\n", "produce", "t")
	}
	return n, dir
}

const blockBytes = 40_072 // of withBlocks

// segmentFile returns the path of a file of the first partition that a node has created, t-0.
func segmentFile(dir string, base int, ext string) string {
	return filepath.Join(dir, "topics", "t", "0.2", "0000000000000000", fmt.Sprintf("%020d%s", base, ext))
}

// asKilled returns a copy of a running node's data directory.
func asKilled(t *testing.T, dir string) string {
	t.Helper()
	killed := filepath.Join(t.TempDir(), "data")
	poll.NoError(t, bound, func() error { // a file may be renamed during the copy
		return errors.Join(os.RemoveAll(killed), os.CopyFS(killed, os.DirFS(dir)))
	})
	return killed
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// verifySays checks the output of verify, and that it has no DAMAGED lines but those in want.
func verifySays(t *testing.T, dir string, want ...string) {
	t.Helper()
	code, out, errs := chronik(t, "", "log", "verify", dir)
	damaged := strings.Count(strings.Join(want, ""), "DAMAGED")
	for _, w := range want {
		if code != min(damaged, 1) || strings.Count(out, "DAMAGED") != damaged || !strings.Contains(out, w) {
			t.Fatalf("code %d, want %q:\n%s%s", code, w, out, errs)
		}
	}
}

// dumpHas checks the first words of the lines of a dump.
func dumpHas(t *testing.T, want string, args ...string) {
	t.Helper()
	var got []string
	for line := range strings.Lines(must(t, "", append([]string{"log", "dump"}, args...)...)) {
		got = append(got, strings.Fields(line)[0])
	}
	if strings.Join(got, " ") != want {
		t.Errorf("dump %v has %v, want %s", args, got, want)
	}
}

func TestLogVerifyNamesTheUnreadableOffsets(t *testing.T) {
	n, dir := withBlocks(t)
	closeLeft(t, n)
	file := segmentFile(dir, 0, ".log")
	at := func(pos, first, last int) string {
		return fmt.Sprintf("DAMAGED  t-0: %s at byte %d: offsets %d to %d: ", file, pos, first, last)
	}
	flip(t, file, 2*blockBytes+14) // the leader epoch, which no CRC covers
	verifySays(t, dir, at(2*blockBytes, 2, 2))
	flip(t, file, 100)
	verifySays(t, dir, at(0, 0, 0), at(2*blockBytes, 2, 2))
	flip(t, file, 100)
	noErrors(t, os.Truncate(file, blockBytes+5))
	verifySays(t, dir, at(blockBytes+5, 1, 2)+"file must have")
	noErrors(t, os.Remove(file))
	verifySays(t, dir, at(0, 0, 2)+"file is missing")
	noErrors(t, os.Remove(segmentFile(dir, 0, ".seal")))
	verifySays(t, dir, at(0, 0, 2)+"file is missing")
	dumpHas(t, "3 4 5 DAMAGED", filepath.Dir(file))
	dumpHas(t, "4 5", filepath.Dir(file), "--from", "4")
}

func TestLogVerifySaysThatARestoredFileIsSound(t *testing.T) {
	n, dir := withBlocks(t)
	closeLeft(t, n)
	file := segmentFile(dir, 0, ".log")
	noErrors(t, os.Rename(file, file+".bak"))
	n = openLeft(t, dir)
	must(t, "a\n", "produce", "t")
	closeLeft(t, n)
	noErrors(t, os.Rename(file+".bak", file))
	verifySays(t, dir, "note     t-0: "+file+" is intact again", "7 batches, offsets 0 to 6")
	for _, path := range []string{file, filepath.Dir(file)} {
		if code, _, errs := chronik(t, "", "log", "dump", path, "--max", "1"); code != 0 || strings.Count(errs, "has marked records as corrupt") != 1 {
			t.Errorf("a dump of %s: code %d\n%s", path, code, errs)
		}
	}
}

func TestABadSealAndLeftoversAreNotesInAReadOnlyDirectory(t *testing.T) {
	n, dir := withBlocks(t)
	closeLeft(t, n)
	seal, leftover := segmentFile(dir, 0, ".seal"), segmentFile(dir, 0, ".1.log")
	flip(t, seal, 60)
	writeBatches(t, leftover, 1, 2, "compacted")
	chmod := func(mode fs.FileMode) {
		noErrors(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, mode) }))
	}
	before := contentOf(t, dir)
	chmod(0o500)
	defer chmod(0o700)
	verifySays(t, dir, "note     t-0: "+seal+" is damaged", "note     t-0: "+leftover+" is not in use", "6 batches, offsets 0 to 5")
	dumpHas(t, "0 1 2 3 4 5", filepath.Dir(seal))
	dumpHas(t, "1", leftover)
	if !maps.Equal(before, contentOf(t, dir)) {
		t.Error("files were changed")
	}
	chmod(0o700)
	closeLeft(t, openLeft(t, dir))
	if _, err := os.Stat(leftover); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the start has kept the leftover: %v", err)
	}
	// A partly removed directory without a log is not damage.
	writeBatches(t, strings.Replace(leftover, "/0.2/", "/1.99999/", 1), 0, 1, "deleted")
	verifySays(t, dir, "note     t-1: the write-ahead log has no group 99999: if it was deleted, the next start removes")
}

func TestLogCommandsAfterAKill(t *testing.T) {
	n, dir := withBlocks(t)
	closeLeft(t, n)
	n = openLeft(t, dir)
	must(t, "fits\n", "produce", "t")
	must(t, strings.Repeat("x", 40_000)+"\n", "produce", "t")
	dir = asKilled(t, dir)
	closeLeft(t, n)
	verifySays(t, dir, "ok       t-0")
	dumpHas(t, "0 1 2 3 4 5 6 7", filepath.Join(dir, "topics", "t"))
	dumpHas(t, "6 7", filepath.Join(dir, "topics", "t"), "--from", "6")

	// A reused file has old records behind a torn batch.
	reused := segmentFile(dir, 8, ".log")
	writeBatches(t, reused, 8, 12, "v")
	flip(t, reused, 100)
	verifySays(t, dir, "note     t-0: "+reused+" was begun behind the checkpoint")
	for _, path := range []string{reused, filepath.Dir(reused)} {
		dumpHas(t, "8 DAMAGED", path, "--from", "8")
	}
	// Without the write-ahead log they may be the last copy of acknowledged ones.
	noErrors(t, os.RemoveAll(filepath.Join(dir, "wal")))
	if _, out, errs := chronik(t, "", "log", "dump", reused); strings.Count(out, `value "v"`) != 3 || !strings.Contains(errs, "another partition's") {
		t.Errorf("without a checkpoint:\n%s%s", out, errs)
	}
}

// atFirstWrite calls a function before it passes the first bytes on.
type atFirstWrite struct {
	io.Writer
	call func()
}

func (w *atFirstWrite) Write(b []byte) (int, error) {
	w.call()
	w.call = func() {}
	return w.Writer.Write(b)
}

func TestAFileThatTheNodeDeletesDuringVerifyIsNoDamage(t *testing.T) {
	long.TestOrRace(t)
	n, dir := withBlocks(t)
	closeLeft(t, n)
	var out strings.Builder
	err := inspect.Verify(dir, &atFirstWrite{&out, func() { // the checkpoints have been read
		n = openLeft(t, dir)
		must(t, "", "topic", "trim", "t", "--partition", "0", "--before", "3", "--execute")
		poll.NoError(t, bound, func() error {
			if _, err := os.Stat(segmentFile(dir, 0, ".log")); err == nil {
				return errors.New("the file is still there")
			}
			return nil
		})
	}})
	closeLeft(t, n)
	if err != nil || !strings.Contains(out.String(), "during the check") {
		t.Errorf("%v\n%s", err, &out)
	}
}

// Entries can overtake a full copy. The replica's own checkpoint may then have the copy's index.
func TestLogVerifyLeavesOutAFullCopyThatEntriesHaveOvertaken(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	closeLeft(t, n)
	log, err := wal.Verify(vfs.OS{}, filepath.Join(dir, "wal"))
	if err != nil || len(log.Groups) != 2 {
		t.Fatalf("%+v, %v", log, err)
	}
	const first = "00000000000000000000.log"
	part := filepath.Join(dir, "topics", "t", fmt.Sprintf("0.%d", log.Groups[1].Group))
	unfinished := filepath.Join(part, fmt.Sprintf("%016x", log.Groups[1].Checkpoint.Index))
	if err := errors.Join(os.Mkdir(unfinished, 0o755), os.WriteFile(filepath.Join(unfinished, first), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 0 || !strings.Contains(out, unfinished+" is not in use") {
		t.Errorf("code %d\n%s", code, out)
	}
	damaged := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(damaged, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	flip(t, filepath.Join(damaged, strings.TrimPrefix(part, dir), "0000000000000000", first), 65)
	if code, out, _ := chronik(t, "", "log", "verify", damaged); code != 1 {
		t.Errorf("with damaged records: code %d\n%s", code, out)
	}
	closeLeft(t, openLeft(t, dir))
	if _, err := os.Stat(unfinished); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the start has kept the unfinished copy: %v", err)
	}
}
