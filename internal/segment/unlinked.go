package segment

import "errors"

// copyExt is the extension of saveUnlinked's unfinished copy. A Rebuild of the same segment may be
// writing <base>.log.tmp.
const copyExt = ".copy" + tmpExt

// saveUnlinked writes a segment's file again if another program has removed it while it is open.
// Reads and appends do not notice that, and all its batches would be lost when it is closed. After
// an error the file stays open for the next try. The caller holds no lock.
func saveUnlinked(l *Log, s *segment) (saved bool, err error) {
	if !unlinked(&s.log) {
		return false, nil
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.usable() != nil || l.indexOf([]*segment{s}) < 0 || !unlinked(&s.log) {
		return false, nil
	}
	if !s.log.Pin() {
		return false, nil // it was closed, so reads report the loss
	}
	err = replaceByCopy(l, s, copyExt, false)
	return err == nil, err
}

// checkOutput returns ErrReplaced if another program has removed or cut the file to which a
// compaction or a repair has written size bytes. The old segments then stay, and the work begins
// again. A write behind a cut hides it, so callers also check before they write.
func checkOutput(l *Log, name string, size int64) error {
	info, err := l.files.fs.Stat(name)
	if errors.Is(err, errNotExist) || err == nil && info.Size < size {
		l.logger.Warn("an unfinished file was removed or cut; beginning again", "file", name)
		return ErrReplaced
	}
	return nil
}

func unlinked(s *slot) bool {
	_, err := s.FS().Stat(s.Path())
	return errors.Is(err, errNotExist)
}
