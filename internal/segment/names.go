package segment

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Extensions of a segment's files. The first four are Kafka's.
const (
	logExt   = ".log"
	indexExt = ".index"
	timeExt  = ".timeindex"
	txnExt   = ".txnindex"

	tmpExt     = ".tmp"     // a file that is being written and will replace the one without this extension
	cleanedExt = ".cleaned" // a file that compaction is writing
	swapExt    = ".swap"    // a new segment that has yet to replace the old ones in its range

	repairedExt = ".repaired" // the first of several new files that have yet to replace the segments in their range; the others end in .log.tmp

	// linkExt ends an extent's temporary name. No other file has it: the name may stay until the
	// next start, and creating a file under it would truncate the extent.
	linkExt = ".link" + tmpExt
)

// MarkFile is the file in a log's directory in which the log's owner records damage.
const MarkFile = "damage.mark"

// segmentExts are the extensions of the files that make up a segment.
var segmentExts = [...]string{logExt, indexExt, timeExt, txnExt}

// parseName splits a name that fileName returned.
func parseName(name string) (base int64, ext string, ok bool) {
	i := strings.IndexByte(name, '.')
	if i != 20 {
		return 0, "", false
	}
	base, err := strconv.ParseInt(name[:i], 10, 64)
	if err != nil || base < 0 {
		return 0, "", false
	}
	return base, name[i:], true
}

// parseSegmentFile is parseName for the files that make up a segment; ok is false for any other
// file.
func parseSegmentFile(name string) (base int64, ext string, ok bool) {
	base, ext, ok = parseName(name)
	return base, ext, ok && slices.Contains(segmentExts[:], ext)
}

// BaseOffset returns the base offset of the segment that a file belongs to, by the file's name.
func BaseOffset(file string) (int64, bool) {
	base, _, ok := parseName(filepath.Base(file))
	return base, ok
}

// swapName returns the name of a new segment that replaces the segments in [base, end).
func swapName(base, end int64) string { return fmt.Sprintf("%020d-%020d%s", base, end, swapExt) }

// repairedName returns the name of the first of several files that replace the segments in [base,
// end).
func repairedName(base, end int64) string {
	return fmt.Sprintf("%020d-%020d%s", base, end, repairedExt)
}

// parseRange splits a name that swapName or repairedName returned.
func parseRange(name, ext string) (base, end int64, ok bool) {
	text, found := strings.CutSuffix(name, ext)
	a, b, cut := strings.Cut(text, "-")
	if !found || !cut || len(a) != 20 || len(b) != 20 {
		return 0, 0, false
	}
	base, err1 := strconv.ParseInt(a, 10, 64)
	end, err2 := strconv.ParseInt(b, 10, 64)
	return base, end, err1 == nil && err2 == nil && base >= 0 && end > base
}

// parseBatchFile returns the base offset of a file that holds batches, by its name: a segment's
// log, or one that compaction or a repair was writing.
func parseBatchFile(name string) (base int64, ok bool) {
	for _, ext := range []string{swapExt, repairedExt} {
		if base, _, ok := parseRange(name, ext); ok {
			return base, true
		}
	}
	base, ext, ok := parseName(name)
	return base, ok && (ext == logExt || ext == logExt+cleanedExt || ext == logExt+tmpExt)
}

// isUnfinished reports whether a name is that of one of a log's files with suffix, which is tmpExt
// or cleanedExt. The files of other programs may have these suffixes too.
func isUnfinished(name, suffix string) bool {
	final, found := strings.CutSuffix(name, suffix)
	if !found {
		return false
	}
	if _, ext, ok := parseName(final); ok {
		return slices.Contains(segmentExts[:], ext) || ext == snapshotExt || ext+suffix == linkExt || ext+suffix == copyExt
	}
	return name == nextSummaryFile || slices.Contains([]string{cleanFile, epochFile, pointFile, summaryFile, tailMark, MarkFile}, final)
}
