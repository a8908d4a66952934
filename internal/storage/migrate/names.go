package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

const (
	pointFile   = "recovery-point"
	summaryFile = "segment-summaries"
	cleanFile   = "cleaner-checkpoint"
	epochFile   = "leader-epoch-checkpoint"
	markFile    = "damage.mark"
	// nextSummaries replaces summaryFile if, and only if, a segment replacement has taken effect.
	nextSummaries = summaryFile + ".next.tmp"

	indexExt = ".index"
	timeExt  = ".timeindex"
	txnExt   = ".txnindex"
	// A file <base>-<end>.swap supersedes the segments in that range.
	swapExt = ".swap"
	// So does <base>-<end>.repaired, together with the .log.tmp files in its range.
	repairedExt = ".repaired"
)

var segmentExts = []string{manifest.Log, indexExt, timeExt, txnExt}

func logName(base int64) string { return files.Name(base, manifest.Log) }

// splitName splits a file name into its leading 20-digit offset and the rest. rest is empty if there is no such offset.
func splitName(name string) (offset int64, rest string) {
	const digits = 20
	if len(name) <= digits {
		return 0, ""
	}

	n, err := strconv.ParseUint(name[:digits], 10, 63)
	if err != nil {
		return 0, ""
	}
	return int64(n), name[digits:]
}

// finalName returns the name that an unfinished file was to get.
func finalName(name string) (final string, unfinished bool) {
	if final, ok := strings.CutSuffix(name, ".tmp"); ok {
		return final, true
	}
	return strings.CutSuffix(name, ".cleaned")
}

// isSideFile reports whether an older release wrote files of exactly this name, which a durable
// manifest makes useless.
func isSideFile(name string) bool {
	final, unfinished := finalName(name)
	switch final {
	case pointFile, summaryFile, cleanFile, epochFile, markFile, "uncommitted-tail":
		return true
	}

	_, ext := splitName(final)
	switch ext {
	case indexExt, timeExt, txnExt, ".snapshot":
		return true
	case manifest.Log, ".link", ".copy":
		return unfinished
	}
	return name == nextSummaries
}

// Logs returns those of a directory's names that hold an older release's batches, by their offsets.
// It leaves out unfinished and replaced files.
func Logs(names []string) (logs []string) {
	l := newListing(names)
	l.planReplacements()
	for _, base := range l.bases() {
		logs = append(logs, l.present[logName(base)])
	}
	return logs
}

// listing is a directory as it will be once its replacements are complete.
type listing struct {
	present map[string]string // maps each file's final name to its current name
	steps   []step            // the operations that complete the replacements
	notes   []string
}

// step renames a file, removes it if to is empty, or syncs the directory if both names are empty.
type step struct{ from, to string }

// replacement is a file that supersedes the segments with the offsets [base, end).
type replacement struct {
	name      string
	base, end int64
}

func newListing(names []string) *listing {
	l := &listing{present: make(map[string]string, len(names))}
	for _, name := range names {
		l.present[name] = name
	}
	return l
}

// planReplacements plans the steps that complete interrupted segment replacements. They are the same steps as in the
// older releases, so a crash between them leaves a state that those releases could have left too.
func (l *listing) planReplacements() {
	repairs := l.replacements(repairedExt)
	if len(repairs)+len(l.replacements(swapExt)) > 0 {
		l.sync() // A killed process may not have made the replacement's name durable.
		if l.has(nextSummaries) {
			l.rename(nextSummaries, summaryFile)
		}
	}

	for _, r := range repairs {
		l.turnIntoSwaps(r)
	}

	// The order is ascending, so that no swap removes the result of another one.
	for _, r := range l.replacements(swapExt) {
		const note = "%s replaces segments from offset %d on: the next start completes that"
		l.notes = append(l.notes, fmt.Sprintf(note, l.present[r.name], r.base))
		l.removeReplaced(r)
		l.rename(r.name, logName(r.base))
	}

	for _, name := range l.names() {
		if _, unfinished := finalName(name); unfinished && isSideFile(name) {
			l.notes = append(l.notes, name+" was not finished: the next start removes it")
		}
	}
}

// turnIntoSwaps removes the segments that a repair replaces, and renames each of the repair's files to a .swap file.
func (l *listing) turnIntoSwaps(repair replacement) {
	swapName := func(base int64) string { return files.Name(base, "-"+files.Name(repair.end, swapExt)) }

	l.removeReplaced(repair)
	for _, name := range l.names() {
		if base, ext := splitName(name); ext == ".log.tmp" && repair.base < base && base < repair.end {
			l.rename(name, swapName(base))
		}
	}
	l.rename(repair.name, swapName(repair.base))
}

func (l *listing) has(name string) bool { return l.present[name] != "" }

func (l *listing) names() []string { return slices.Sorted(maps.Keys(l.present)) }

// bases returns the offsets of the .log files, ascending.
func (l *listing) bases() (list []int64) {
	for _, name := range l.names() {
		if base, ext := splitName(name); ext == manifest.Log {
			list = append(list, base)
		}
	}
	return list
}

// replacements returns the files named <base>-<end> with the extension kind, ascending.
func (l *listing) replacements(kind string) (list []replacement) {
	for _, name := range l.names() {
		base, rest := splitName(name)
		rest, hasRange := strings.CutPrefix(rest, "-")
		end, ext := splitName(rest)
		if hasRange && ext == kind && base < end {
			list = append(list, replacement{name: name, base: base, end: end})
		}
	}
	return list
}

// removeReplaced removes the segments that r replaces, with their indexes.
func (l *listing) removeReplaced(r replacement) {
	for _, name := range l.names() {
		if base, ext := splitName(name); slices.Contains(segmentExts, ext) && r.base <= base && base < r.end {
			l.steps = append(l.steps, step{from: name})
			delete(l.present, name)
		}
	}
	l.sync()
}

func (l *listing) rename(from, to string) {
	l.steps = append(l.steps, step{from: from, to: to})
	l.present[to] = l.present[from]
	delete(l.present, from)
	l.sync()
}

func (l *listing) sync() { l.steps = append(l.steps, step{}) }
