//go:build unix

package inspect_test

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/ui/inspect"
)

// An archive has its files in any order, so an interrupted tar may leave any of them missing, empty or short. Each file
// is cut alone, and together with the file that says where the write-ahead log ends.
func TestADirectoryThatLogVerifyAcceptsHasAllRecords(t *testing.T) {
	long.Test(t)
	n, whole := withBlocks(t)
	closeLeft(t, n)
	n = openLeft(t, whole) // The second start begins another log file.
	must(t, "last\n", "produce", "t")
	closeLeft(t, n)
	noErrors(t, os.RemoveAll(filepath.Join(whole, "reserve")), inspect.Verify(whole, io.Discard))

	// These are the bytes that remain of a file.
	const missing, all = -1, 1 << 40
	cut := func(path string, keep int64) {
		info, err := os.Stat(path)
		if keep == missing || err != nil {
			noErrors(t, os.RemoveAll(path))
			return
		}
		noErrors(t, os.Truncate(path, min(keep, info.Size())))
	}

	try := func(name string, keep, ofAnchor int64) {
		t.Run(fmt.Sprintf("%s to %d, the anchor to %d", filepath.Base(name), keep, ofAnchor), func(t *testing.T) {
			dir := asKilled(t, whole)
			cut(filepath.Join(dir, name), keep)
			cut(filepath.Join(dir, "wal", "DURABLE"), ofAnchor)
			if inspect.Verify(dir, io.Discard) != nil {
				return
			}

			defer closeLeft(t, openLeft(t, dir))
			if got := must(t, "", "consume", "t", "-e", "-f", "%o"); got != "0123456" {
				t.Errorf("log verify accepts the directory, but the node has only the offsets %s", got)
			}
		})
	}

	noErrors(t, fs.WalkDir(os.DirFS(whole), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}

		try(name, missing, all)
		if info.IsDir() || info.Size() == 0 {
			return nil
		}
		short := min(info.Size()/2, 8192)
		try(name, short, all)
		if filepath.Ext(name) == ".wal" {
			for _, ofAnchor := range []int64{missing, 0} {
				try(name, missing, ofAnchor)
				try(name, short, ofAnchor)
			}
		}
		return nil
	}))
}
