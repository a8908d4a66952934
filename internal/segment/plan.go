package segment

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/vfs"
)

// Plan lists the steps that Open takes with the files in a log's directory before it reads a batch.
// It completes or removes the work that a crash has interrupted: compactions, replacements of
// files, and deletions. The names of the files and the log start decide it alone. Open executes the
// plan; the offline tools print it.
type Plan struct {
	Segments []SegmentFile // the files that hold the log's batches, ascending by offset
	Removed  []Leftover    // ascending by name

	steps []step // in the order in which they must happen
	// trimmed: segments below the log start are removed. The next flush makes that durable.
	trimmed bool
	// summaries is the name of summaryFile before the plan is executed, empty if there is none.
	summaries string
}

// SegmentFile is a file that holds batches of a log.
type SegmentFile struct {
	File      string // as it is named before the plan is executed
	Base, End int64  // End is where the next segment begins; -1 for the last
	// Swap: File is a compacted segment, which a crash has kept from replacing the segments that it
	// was made from. The plan completes that.
	Swap bool

	indexed  bool // both index files exist
	txnIndex bool // the transaction index exists
}

// Leftover is a file that opening the log removes.
type Leftover struct {
	File string
	Why  string
}

// step is one operation on the directory.
type step struct {
	op   stepOp
	name string
	to   string // the new name, for renameFile
}

// tailMark is an empty file that release e197422 has left.
const tailMark = "uncommitted-tail"

type stepOp uint8

const (
	removeFile stepOp = iota
	renameFile
	syncNames // makes the steps before it durable
)

// ReadPlan returns the plan for a log's directory, and changes nothing. logStart is where the log
// starts, -1 if that is unknown.
func ReadPlan(fsys vfs.FS, dir string, logStart int64) (Plan, error) {
	names, err := fsys.List(dir)
	if err != nil {
		return Plan{}, ioErr("list", dir, err)
	}
	return planOpening(dir, names, logStart), nil
}

// planOpening plans how to open the log in dir, which holds files with these names.
func planOpening(dir string, names []string, logStart int64) Plan {
	p := newPlanner(dir, names)
	if slices.ContainsFunc(names, replacesSegments) {
		p.sync() // a killed process may have renamed the file without a sync of the directory
		p.takeSummaries()
	}
	p.dropUnfinishedCompactions()
	p.completeRepairs()
	p.completeSwaps()
	p.dropUnfinishedFiles()
	if _, exists := p.current[tailMark]; exists {
		p.remove(tailMark, "release e197422 had marked with it that the log may end in batches that were never committed")
	}
	p.plan.summaries = p.current[summaryFile]
	p.findSegments()
	p.dropBelow(logStart)
	slices.SortFunc(p.plan.Removed, func(a, b Leftover) int { return strings.Compare(a.File, b.File) })
	return p.plan
}

// replacesSegments says whether a file with this name takes the place of segments. The name must be
// durable before these segments are removed.
func replacesSegments(name string) bool {
	_, _, swap := parseRange(name, swapExt)
	_, _, repaired := parseRange(name, repairedExt)
	return swap || repaired
}

// planner builds a Plan.
type planner struct {
	dir  string
	plan Plan
	// current holds the names in the directory after the steps so far, each with the name that the
	// file has before the first step.
	current map[string]string
}

func newPlanner(dir string, names []string) *planner {
	p := &planner{dir: dir, current: make(map[string]string, len(names))}
	for _, name := range names {
		p.current[name] = name
	}
	return p
}

// planReplacements returns the steps that put new segments in the place of old ones, in a log's
// directory that holds files with these names.
func planReplacements(dir string, names []string) []step {
	p := newPlanner(dir, names)
	p.completeRepairs()
	p.completeSwaps()
	return p.plan.steps
}

// names returns the names after the steps so far, sorted.
func (p *planner) names() []string { return slices.Sorted(maps.Keys(p.current)) }

func (p *planner) remove(name, why string, args ...any) {
	p.plan.steps = append(p.plan.steps, step{op: removeFile, name: name})
	p.gone(name, why, args...)
}

// gone notes why a name no longer leads to the file that it leads to now.
func (p *planner) gone(name, why string, args ...any) {
	p.plan.Removed = append(p.plan.Removed, Leftover{File: filepath.Join(p.dir, p.current[name]), Why: fmt.Sprintf(why, args...)})
	delete(p.current, name)
}

// dropUnfinishedCompactions removes the files that a compaction was writing. The segments that it
// read are still in use.
func (p *planner) dropUnfinishedCompactions() {
	for _, name := range p.names() {
		if isUnfinished(name, cleanedExt) {
			p.remove(name, "a compaction had not finished it, and the segments that it was to replace are in use")
		}
	}
}

func (p *planner) rename(from, to string) {
	p.plan.steps = append(p.plan.steps, step{op: renameFile, name: from, to: to})
	p.current[to] = p.current[from]
	delete(p.current, from)
}

func (p *planner) sync() { p.plan.steps = append(p.plan.steps, step{op: syncNames}) }

// takeSummaries lets the summaries of new segments count, unless they do already.
func (p *planner) takeSummaries() {
	if _, exists := p.current[nextSummaryFile]; exists {
		p.rename(nextSummaryFile, summaryFile)
	}
}

// clear removes the segments in [base, end), which the file by takes the place of.
func (p *planner) clear(base, end int64, by string) {
	for _, s := range replaceSteps(p.names(), base, end) {
		if s.op == removeFile {
			p.remove(s.name, "%s takes its place", by)
		} else {
			p.plan.steps = append(p.plan.steps, s)
		}
	}
}

// completeRepairs removes the segments that several new files replace (see rebuildfile.go). Each
// new file gets the name of one that counts by itself, the first one last: the others are known by
// it. completeSwaps takes them in ascending order, so that none removes another one.
func (p *planner) completeRepairs() {
	for _, first := range p.names() {
		base, end, ok := parseRange(first, repairedExt)
		if !ok {
			continue
		}
		p.clear(base, end, first)
		for _, name := range p.names() {
			if at, ext, ok := parseName(name); ok && ext == logExt+tmpExt && at > base && at < end {
				p.rename(name, swapName(at, end))
			}
		}
		p.sync()
		p.rename(first, swapName(base, end))
		p.sync()
	}
}

// completeSwaps puts new segments in the place of those in their range (see cleanfile.go for the
// whole sequence).
func (p *planner) completeSwaps() {
	for _, swap := range p.names() {
		base, end, ok := parseRange(swap, swapExt)
		if !ok {
			continue
		}
		p.clear(base, end, swap)
		log := fileName(base, logExt)
		if _, exists := p.current[log]; exists {
			p.gone(log, "%s takes its place", swap)
		}
		p.rename(swap, log)
		p.sync()
	}
}

// replaceSteps returns the steps that must be durable before a compacted segment gets its name:
// they remove the segments in [from, end), of which names are the files. The .log at from stays if
// it is the only one, because the rename replaces it. Otherwise it goes first: if the new file were
// lost, it would pass for that file and hide the loss of the others.
func replaceSteps(names []string, from, end int64) (steps []step) {
	several := slices.ContainsFunc(names, func(name string) bool {
		base, ext, ok := parseSegmentFile(name)
		return ok && base > from && base < end && ext == logExt
	})
	for _, name := range names {
		base, ext, ok := parseSegmentFile(name)
		if ok && base >= from && base < end && (several || ext != logExt) {
			steps = append(steps, step{op: removeFile, name: name})
		}
	}
	return append(steps, step{op: syncNames})
}

// dropUnfinishedFiles removes files that were to replace others, and indexes without a segment.
func (p *planner) dropUnfinishedFiles() {
	for _, name := range p.names() {
		base, ext, ok := parseSegmentFile(name)
		_, hasLog := p.current[fileName(base, logExt)]
		switch {
		case isUnfinished(name, tmpExt):
			p.remove(name, "it was to replace a file, and was not finished")
		case ok && ext != logExt && !hasLog:
			p.remove(name, "its segment is gone")
		}
	}
}

// findSegments lists the segments that are there after the steps so far.
func (p *planner) findSegments() {
	for _, name := range p.names() { // sorted, so that segments come in order
		base, ext, ok := parseSegmentFile(name)
		if !ok || ext != logExt {
			continue
		}
		_, index := p.current[fileName(base, indexExt)]
		_, times := p.current[fileName(base, timeExt)]
		_, txns := p.current[fileName(base, txnExt)]
		onDisk := p.current[name]
		if n := len(p.plan.Segments); n > 0 {
			p.plan.Segments[n-1].End = base
		}
		p.plan.Segments = append(p.plan.Segments, SegmentFile{
			File: filepath.Join(p.dir, onDisk), Base: base, End: -1, Swap: onDisk != name, indexed: index && times, txnIndex: txns,
		})
	}
}

// dropBelow removes the segments that lie entirely below the log start, oldest first. RemoveBelow
// had removed them before the power failed, but each deletion survives a power cut or not by
// itself. The segments that have come back may have gaps, which must not be taken for the end of
// the log.
func (p *planner) dropBelow(logStart int64) {
	for len(p.plan.Segments) > 1 && p.plan.Segments[1].Base <= logStart {
		for _, ext := range segmentExts {
			name := fileName(p.plan.Segments[0].Base, ext)
			if _, exists := p.current[name]; exists {
				p.remove(name, "it lies below offset %d, where the log starts", logStart)
			}
		}
		p.plan.Segments = p.plan.Segments[1:]
		p.plan.trimmed = true
	}
}

// execute carries out steps on the log's directory. Executing them again after a crash is harmless.
func (l *Log) execute(steps []step) error {
	for _, s := range steps {
		var err error
		switch s.op {
		case removeFile:
			err = l.removeFile(s.name)
		case renameFile:
			err = ioErr("rename", l.file(s.name), l.files.fs.Rename(l.file(s.name), l.file(s.to)))
		case syncNames:
			err = syncDir(l.files.fs, l.dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) removeFile(name string) error {
	err := l.files.fs.Remove(l.file(name))
	if err != nil && !errors.Is(err, errNotExist) {
		return ioErr("remove", l.file(name), err)
	}
	return nil
}
