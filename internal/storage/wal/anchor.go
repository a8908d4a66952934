package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The anchor is a small file beside the log that states up to where the log was durable at some
// moment. Blocks state this as well, but each only for the bytes before it. So a log that has lost
// its end, for example because its last file was deleted or truncated, looks like a shorter log
// without corruption. The anchor shows the difference.
//
// It is written after each fdatasync of the log, before the writes are acknowledged, and synced itself
// only at its creation, and by Close and Probe. So it is exact after a kill, and a lower bound after a
// power cut. Open accepts an old anchor, or none, which proves nothing.
const (
	anchorName  = "DURABLE"
	anchorMagic = "CHRONANC"
	anchorSize  = 32
	anchorPosAt = 16 // offset of the position
)

type anchor struct {
	f      vfs.File // nil if the log writes no anchor
	stated pos      // the durable position that was last written to the anchor
	warned bool     // a failed write has been logged; the failure may recur with every commit
}

func encodeAnchor(durable pos) []byte {
	b := make([]byte, anchorSize)
	copy(b, anchorMagic)
	le.PutUint32(b[headerVersionAt:], formatVersion)
	le.PutUint64(b[anchorPosAt:], uint64(durable))
	le.PutUint32(b[headerChecksumAt:], headerChecksum(b))
	return b
}

// readAnchor returns the position that the directory's anchor states. If the anchor is missing or corrupt, the
// position is 0 and intact is false.
func readAnchor(fsys vfs.FS, dir string) (durable pos, intact bool, err error) {
	f, err := fsys.Open(filepath.Join(dir, anchorName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, fmt.Errorf("wal: %w", err)
	}
	defer func() { _ = f.Close() }() // read only

	b := make([]byte, anchorSize)
	n, err := f.ReadAt(b, 0)
	if n < anchorSize {
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, false, fmt.Errorf("wal: read %s: %w", f.Name(), err)
		}
		return 0, false, nil
	}

	if string(b[:len(anchorMagic)]) != anchorMagic || le.Uint32(b[headerChecksumAt:]) != headerChecksum(b) {
		return 0, false, nil
	}
	if version := le.Uint32(b[headerVersionAt:]); version > formatVersion {
		return 0, false, fmt.Errorf("%s: %w: version %d, this server knows %d", f.Name(), ErrNewerFormat, version, formatVersion)
	}
	return pos(le.Uint64(b[anchorPosAt:])), true, nil
}

// openAnchor opens the anchor for writing. It creates it, durably, if it is missing.
func (l *Log) openAnchor() error {
	name := filepath.Join(l.opt.Dir, anchorName)
	f, err := l.opt.FS.OpenReadWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = l.opt.FS.Create(name)
		if err == nil {
			err = l.initAnchor(f)
		}
	}
	if err != nil {
		if f != nil {
			_ = f.Close()
		}
		return fmt.Errorf("wal: anchor: %w", err)
	}

	l.wr.anchor = anchor{f: f}
	return nil
}

// initAnchor makes a new anchor valid and durable. Otherwise a power cut could leave an empty file, which Verify
// can't tell from an interrupted copy.
func (l *Log) initAnchor(f vfs.File) error {
	if _, err := f.WriteAt(encodeAnchor(0), 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return l.opt.FS.SyncDir(l.opt.Dir)
}

// putAnchor writes up to where the log is durable now. A failure is only logged, once: the anchor
// merely helps to detect corruption, and a disk that fails will fail the next commit, too.
func (l *Log) putAnchor() {
	a := &l.wr.anchor
	if a.f == nil || a.stated == l.wr.durable {
		return
	}

	a.stated = l.wr.durable
	if _, err := a.f.WriteAt(encodeAnchor(a.stated), 0); err != nil && !a.warned {
		a.warned = true
		l.opt.Logger.Warn("cannot record the durable position of the write-ahead log",
			slog.String("file", a.f.Name()), slog.Any("error", err))
	}
}

func (l *Log) closeAnchor() error {
	a := &l.wr.anchor
	if a.f == nil {
		return nil
	}
	err := a.f.Close()
	a.f = nil
	return err
}
