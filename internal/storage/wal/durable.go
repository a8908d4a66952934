package wal

import (
	"errors"
	"fmt"
	"io"
)

// replayDurably calls replayFiles, and makes the replayed data durable. After a failed sync, some pages may exist only
// in the page cache. The kernel may drop them at any time until they are rewritten, even after the replay has read
// them. If that has happened, replayDurably replays the files again. Their content can't change any more by then.
func (l *Log) replayDurably(all []*found, anchor pos) (r *replay, end pos, keep []*found, err error) {
	if r, end, keep, err = l.replayFiles(all, anchor); err != nil {
		return nil, 0, nil, err
	}
	if err := l.makeDurable(keep, end); err != nil {
		return nil, 0, nil, err
	}
	intact, err := l.makePlacedDurable(r.unsynced)
	if intact && r.unsyncedFrom != 0 {
		intact, err = keep[len(keep)-1].intactBlocks(r.unsyncedFrom, end.off())
	}
	if intact || err != nil {
		return r, end, keep, err
	}
	return l.replayFiles(all, anchor)
}

// intactBlocks reads [off, stop) from the file, and says whether it consists of intact blocks.
func (r *reader) intactBlocks(off, stop int64) (bool, error) {
	r.drop()
	defer r.drop()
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
func (l *Log) makeDurable(keep []*found, end pos) error {
	if len(keep) == 0 {
		return nil
	}
	var known pos // durable before this Open
	from := len(keep) - 1
	for ; from >= 0; from-- {
		x, err := keep[from].maxDurable()
		if err != nil {
			return err
		}
		if known = max(known, x); known.seq() >= keep[from].seq {
			break
		}
	}
	for i := max(from, 0); i < len(keep); i++ {
		f, off, stop := keep[i], int64(0), end.off()
		if known.seq() == f.seq {
			off = known.off()
		}
		if i+1 < len(keep) {
			stop = keep[i+1].prev.off()
		}
		if err := f.rewrite(off, min(stop, f.size)); err != nil {
			return err
		}
		if err := f.f.SyncData(); err != nil {
			return fmt.Errorf("wal: fdatasync %s: %w", f.name, err)
		}
	}
	return nil
}

// rewrite writes the bytes of [off, stop) over themselves.
func (r *reader) rewrite(off, stop int64) error {
	buf := make([]byte, min(max(stop-off, 0), r.lim.ReadMost))
	for off < stop {
		b := buf[:min(int64(len(buf)), stop-off)]
		n, err := r.f.ReadAt(b, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("wal: read %s at %d: %w", r.name, off, err)
		}
		if n == 0 {
			return nil
		}
		if _, err := r.f.WriteAt(b[:n], off); err != nil {
			return fmt.Errorf("wal: write %s at %d: %w", r.name, off, err)
		}
		off += int64(n)
	}
	return nil
}
