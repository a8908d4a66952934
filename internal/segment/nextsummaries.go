package segment

import "errors"

// nextSummaryFile is summaryFile as it will be after a replacement of segments. It is durable
// before the new segments count, and counts exactly if they do (planner.takeSummaries). So
// whichever files a crash or an error leaves have their own summaries.
const nextSummaryFile = summaryFile + ".next" + tmpExt

// nextSummaries is the content of nextSummaryFile. Its user holds flushMu from stageSummaries until
// install or drop.
type nextSummaries struct {
	log *Log
	all summaries
}

// stageSummaries writes nextSummaryFile, in which the entries of list replace those that they
// overlap. The caller makes its name durable.
func stageSummaries(l *Log, list ...summary) (*nextSummaries, error) {
	// A killed process may have completed a replacement without a sync. If a power cut brought its
	// .swap back, the next start would let these summaries count.
	if err := syncDir(l.files.fs, l.dir); err != nil {
		return nil, err
	}
	all, err := readSummaries(l.files.fs, l.file(summaryFile))
	if err != nil {
		return nil, err
	}
	if l.summaries <= 0 || all.entries < 0 {
		all = knownSummaries(l)
	}
	for _, x := range list {
		all.put(x)
	}
	n := &nextSummaries{l, all}
	if err := writeSynced(l.files.fs, l.file(nextSummaryFile), all.encode()); err != nil {
		n.drop()
		return nil, err
	}
	return n, nil
}

// drop removes the file if the new segments have not come to count. After a failure of the log that
// is unknown, and the next start decides.
func (n *nextSummaries) drop() {
	if n.log.usable() == nil {
		_ = n.log.removeFile(nextSummaryFile) // the next replacement overwrites it
	}
}

// install replaces summaryFile, once the new segments count. The caller syncs the directory before
// they get their final names.
func (n *nextSummaries) install() error {
	l := n.log
	name, size := l.file(nextSummaryFile), len(n.all.encode())
	info, err := l.files.fs.Stat(name)
	cut := err == nil && info.Size < int64(size)
	if !cut {
		err = ioErr("rename", name, l.files.fs.Rename(name, l.file(summaryFile)))
	}
	if cut || errors.Is(err, errNotExist) { // by another program
		return errors.Join(l.removeFile(nextSummaryFile), n.all.write(l))
	}
	l.summaries = (size - len(summaryMagic)) / summarySize
	return err
}
