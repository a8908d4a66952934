package segment

import (
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/vfs"
)

// checkpoints holds the contents of the small files in a log's directory. A file that can't be used
// is no error: recovery then reads more of the log, or trusts less of it.
type checkpoints struct {
	point      recoveryPoint // recovery-point
	pointData  []byte        // its bytes, if it is usable
	pointState fileState

	epochs     epochs // leader-epoch-checkpoint; if it is extended, the part that the point confirms
	allEpochs  epochs // the whole file, if it is extended or there is no point
	epochSum   int64  // its CRC-32C
	epochState fileState

	cleaned    CleanPoint // cleaner-checkpoint
	cleanState fileState

	summaries summaries // segment-summaries
}

// fileState says whether a small file can be used.
type fileState uint8

const (
	fileMissing    fileState = iota
	fileBlank                // created and never written before the power failed
	fileUnreadable           // it holds something else than it should
	fileOutdated             // the recovery point was written with another content of it
	fileExtended             // outdated, but only by entries behind the recovery point
	fileLost                 // missing or unreadable, but segment-summaries repeats CleanPoint.Holes
	fileUsable
)

// hasPoint reports whether it is known up to where the log was flushed.
func (c *checkpoints) hasPoint() bool { return c.pointState == fileUsable }

// hasEpochs reports whether the leader epochs of the flushed batches need not be read from them.
func (c *checkpoints) hasEpochs() bool {
	return c.epochState == fileUsable || c.epochState == fileExtended
}

// readCheckpoints reads the small files in dir. summaries is as in Plan.
func readCheckpoints(fsys vfs.FS, dir, summaries string) (c checkpoints, err error) {
	if err := c.readPoint(fsys, dir); err != nil {
		return c, err
	}
	if err := c.readEpochs(fsys, dir); err != nil {
		return c, err
	}
	if summaries != "" {
		if c.summaries, err = readSummaries(fsys, filepath.Join(dir, summaries)); err != nil {
			return c, err
		}
	}
	return c, c.readCleanPoint(fsys, dir)
}

func (c *checkpoints) readPoint(fsys vfs.FS, dir string) error {
	b, err := readFile(fsys, filepath.Join(dir, pointFile), pointBytes)
	damaged := damageOf(err) != nil
	if err != nil && !damaged {
		return err
	}
	point, ok := decodePoint(b)
	switch {
	case ok:
		c.point, c.pointData, c.pointState = point, b, fileUsable
	case b == nil && !damaged:
		c.pointState = fileMissing
	case !damaged && strings.Trim(string(b), "\x00") == "":
		c.pointState = fileBlank
	default:
		c.pointState = fileUnreadable
	}
	return nil
}

func (c *checkpoints) readEpochs(fsys vfs.FS, dir string) error {
	b, err := readFile(fsys, filepath.Join(dir, epochFile), 16<<20)
	damaged := damageOf(err) != nil
	if err != nil && !damaged {
		return err
	}
	sum := int64(crc32.Checksum(b, castagnoli))
	epochs, derr := decodeEpochs(b)
	switch {
	case b == nil && !damaged:
		c.epochState = fileMissing
	case derr != nil:
		c.epochState = fileUnreadable
	case c.hasPoint() && c.point.epochSum >= 0 && c.point.epochSum != sum:
		c.epochState = fileOutdated
		// Usually a flush has only added epochs. Those of lost batches can't be read from the log.
		if e := epochs.below(c.point.offset); int64(crc32.Checksum(e.encode(), castagnoli)) == c.point.epochSum {
			c.epochs, c.allEpochs, c.epochState = slices.Clone(e), epochs, fileExtended
		}
	default:
		c.epochs, c.epochSum, c.epochState = epochs, sum, fileUsable
		if !c.hasPoint() {
			c.allEpochs = slices.Clone(epochs)
		}
	}
	return nil
}

// readCleanPoint reads the CleanPoint from cleaner-checkpoint. If that file is lost, Holes comes
// from the summaries, and all of the log is compacted again. If the file is damaged and the
// summaries can't be read either, batches may be missing anywhere: Holes is unlimited.
func (c *checkpoints) readCleanPoint(fsys vfs.FS, dir string) error {
	b, err := readFile(fsys, filepath.Join(dir, cleanFile), 4<<10)
	damaged := damageOf(err) != nil
	if err != nil && !damaged {
		return err
	}
	point, ok := decodeCleanPoint(b)
	holes := c.summaries.holes
	switch {
	case ok:
		c.cleaned, c.cleanState = point, fileUsable
	case b == nil && !damaged && holes == 0:
		c.cleaned, c.cleanState = CleanPoint{DeleteAt: -1}, fileMissing
	case c.summaries.entries > 0:
		c.cleaned, c.cleanState = CleanPoint{Holes: holes, Horizon: holes, DeleteAt: -1}, fileLost
	default:
		c.cleaned, c.cleanState = CleanPoint{Holes: math.MaxInt64, Horizon: math.MaxInt64, DeleteAt: -1}, fileUnreadable
	}
	return nil
}
