package wal

import (
	"errors"
	"fmt"
	"io"
)

// replayDurably calls replayFiles, and makes the replayed data durable. After a failed sync, some pages may exist only
// in the page cache. The kernel may drop them at any time until they are rewritten, even after the replay has read
// them. If that has happened, replayDurably replays the files again. Their content can't change any more by then.
func (l *Log) replayDurably(all []*foundFile, anchor pos) (r *replay, end pos, keep []*foundFile, err error) {
	r, end, keep, err = l.replayFiles(all, anchor)
	if err != nil {
		return nil, 0, nil, err
	}

	if err := l.makeDurable(keep, end); err != nil {
		return nil, 0, nil, err
	}
	intact, err := l.makePlacedDurable(r.unsynced)
	if intact && r.unsyncedFrom != 0 {
		lastFile := keep[len(keep)-1]
		intact, err = lastFile.intactBlocks(r.unsyncedFrom, end.off())
	}
	if intact || err != nil {
		return r, end, keep, err
	}

	return l.replayFiles(all, anchor)
}

// intactBlocks reads [off, stop) from the file, and says whether it consists of intact blocks.
func (r *reader) intactBlocks(off, stop int64) (bool, error) {
	r.dropBuffers()
	defer r.dropBuffers()

	for off < stop {
		b, ok, err := r.blockAt(off, stop, false)
		if !ok || b.anyBad {
			return false, err
		}
		off = b.end()
	}
	return true, nil
}

// makeDurable makes everything durable that recovery has read, because a part of it may be in the
// page cache only. A sync alone is not enough if an earlier process stopped after a failed sync:
// the kernel then keeps the pages that it could not write, and marks them clean, so that later
// syncs succeed without writing them ("Can applications recover from fsync failures?", USENIX ATC
// 2020). So everything above the largest durable position that a block states is written again, in
// place, and then synced.
func (l *Log) makeDurable(files []*foundFile, end pos) error {
	durable, from, err := statedDurable(files)
	if err != nil {
		return err
	}

	for i := from; i < len(files); i++ {
		f := files[i]
		var off int64
		if durable.seq() == f.seq {
			off = durable.off()
		}
		stop := min(endInFile(files, i, end), f.size)

		if err := f.rewrite(off, stop); err != nil {
			return err
		}
		if err := f.f.SyncData(); err != nil {
			return fmt.Errorf("wal: fdatasync %s: %w", f.name, err)
		}
	}
	return nil
}

// statedDurable returns the largest durable position that a block of the files states, and the index of the first file
// that may have bytes above it. It reads the newest file first, and none before that index.
func statedDurable(files []*foundFile) (durable pos, from int, err error) {
	for i := len(files) - 1; i >= 0; i-- {
		stated, err := files[i].maxDurable()
		if err != nil {
			return 0, 0, err
		}

		durable = max(durable, stated)
		if durable.seq() >= files[i].seq {
			return durable, i, nil
		}
	}
	return durable, 0, nil
}

// rewrite writes the bytes of [off, stop) over themselves.
func (r *reader) rewrite(off, stop int64) error {
	buf := make([]byte, min(max(stop-off, 0), r.limits.ReadMost))
	for off < stop {
		chunk := buf[:min(int64(len(buf)), stop-off)]
		n, err := r.f.ReadAt(chunk, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("wal: read %s at %d: %w", r.name, off, err)
		}
		if n == 0 {
			return nil
		}

		if _, err := r.f.WriteAt(chunk[:n], off); err != nil {
			return fmt.Errorf("wal: write %s at %d: %w", r.name, off, err)
		}
		off += int64(n)
	}
	return nil
}
