//go:build unix

package inspect_test

import (
	"archive/zip"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// olderDir returns a data directory that release 0.3.0 has written with the steps of
// TestLogCommandsAfterAKill. It also has the topics empty and, without a checkpoint, young.
func olderDir(t *testing.T) string {
	t.Helper()
	z, err := zip.OpenReader("testdata/killed-0.3.0.zip")
	noErrors(t, err)
	dir := t.TempDir()
	noErrors(t, os.CopyFS(dir, z), z.Close())
	return dir
}

func TestLogCommandsReadAnOlderRelease(t *testing.T) {
	dir := olderDir(t)
	before, file := contentOf(t, dir), segmentFile(dir, 0, ".log")
	verifySays(t, dir, "ok       t-0: 2 segments", "6 batches, offsets 0 to 5", "ok       empty-0", "ok       young-0")
	dumpHas(t, "0 1 2 3 4 5 6 7 0", filepath.Join(dir, "topics"))
	if !maps.Equal(before, contentOf(t, dir)) {
		t.Error("files were changed")
	}
	flip(t, file, blockBytes+100)
	verifySays(t, dir, "DAMAGED  t-0: "+file+" at byte 40072: offsets 1 to 1")
	dumpHas(t, "0 DAMAGED 2 3 4 5 6 7", filepath.Dir(file))
	noErrors(t, os.Remove(file))
	verifySays(t, dir, "DAMAGED  t-0: "+file+" at byte 0: offsets 0 to 2")
	dumpHas(t, "3 4 5 6 7 DAMAGED", filepath.Dir(file))
}

func TestLogCommandsReadOlderFilesWithoutSums(t *testing.T) {
	dir := olderDir(t)
	gen := filepath.Dir(segmentFile(dir, 0, ".log"))
	noErrors(t, os.Remove(filepath.Join(gen, "segment-summaries")), os.Remove(filepath.Join(gen, "recovery-point")))
	verifySays(t, dir, "6 batches, offsets 0 to 5")
	dumpHas(t, "0 1 2 3 4 5 6 7", gen)
}

func TestLogCommandsReadAnOlderReleasesInterruptedSwap(t *testing.T) {
	dir := olderDir(t)
	file, swap := segmentFile(dir, 0, ".log"), segmentFile(dir, 0, "-00000000000000000003.swap")
	noErrors(t, os.Rename(file, swap))
	writeBatches(t, file, 0, 1, "replaced")
	verifySays(t, dir, filepath.Base(swap), "6 batches, offsets 0 to 5")
	dumpHas(t, "0 1 2 3 4 5 6 7", filepath.Dir(file))
	flip(t, swap, 100)
	verifySays(t, dir, "DAMAGED  t-0: "+swap+" at byte 0")
	noErrors(t, os.RemoveAll(filepath.Join(dir, "wal")))
	dumpHas(t, "DAMAGED 1 2 3 4 5 6 7", filepath.Dir(file))
}
