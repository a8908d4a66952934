package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/vfs"
)

// file returns the path of a file in the log's directory.
func (l *Log) file(name string) string { return filepath.Join(l.dir, name) }

// readFile returns a small file's content, nil if the file is missing. A file longer than limit
// bytes is a *DamageError. A bad page is filled with noData.
func readFile(fsys vfs.FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return nil, ioErr("open", name, err)
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, ioErr("stat", name, err)
	}
	if n > limit {
		return nil, &DamageError{File: name, Offset: limit, Reason: fmt.Sprintf("%d bytes, expected at most %d", n, limit)}
	}
	b := make([]byte, n)
	if m, err := (aroundBadPages{f}).ReadAt(b, 0); int64(m) != n {
		return nil, ioErr("read", name, err)
	}
	return b, nil
}

// replaceFile replaces a file: a crash leaves the old content or the new one. It is durable once
// the caller has synced the directory.
func replaceFile(fsys vfs.FS, name string, b []byte) error {
	tmp := name + tmpExt
	if err := writeSynced(fsys, tmp, b); err != nil {
		return err
	}
	return ioErr("rename", name, fsys.Rename(tmp, name))
}

// writeSynced creates a file whose content is durable when it returns. Its name is durable once the
// caller has synced the directory.
func writeSynced(fsys vfs.FS, name string, b []byte) error {
	f, err := fsys.Create(name)
	if err != nil {
		return ioErr("create", name, err)
	}
	if _, err = f.WriteAt(b, 0); err != nil {
		err = ioErr("write", name, err)
	} else if err = f.Sync(); err != nil {
		err = syncErr(name, err)
	}
	if cerr := f.Close(); err == nil {
		err = ioErr("close", name, cerr)
	}
	return err
}

// syncDir makes the names in dir durable.
func syncDir(fsys vfs.FS, dir string) error {
	if err := fsys.SyncDir(dir); err != nil {
		return syncErr(dir, err)
	}
	return nil
}
