package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
)

// ErrTooLong says that a file is longer than its reader allows.
var ErrTooLong = errors.New("file is too long")

// ReadFile returns the content of a file. It returns ErrTooLong if the file is longer than limit
// bytes.
func ReadFile(fsys FS, name string, limit int64) (data []byte, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("vfs: %s has %d bytes, more than the %d allowed: %w", name, size, limit, ErrTooLong)
	}
	data = make([]byte, size)
	if n, err := f.ReadAt(data, 0); err != nil && (!errors.Is(err, io.EOF) || n < len(data)) {
		return nil, fmt.Errorf("vfs: read %s: %w", name, err)
	}
	return data, nil
}

// WriteFileAtomic replaces the content of a file. A crash at any moment leaves the old content or
// the new one, and the new one is durable when WriteFileAtomic returns nil. It writes name + ".tmp"
// first, so that only one caller at a time may write a file. The next call overwrites a ".tmp" that
// a crash has left.
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	tmp := name + ".tmp"
	f, err := fsys.Create(tmp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync() // before the rename, or the name could survive a power cut without the bytes
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, fsys.Remove(tmp))
	}
	if err := fsys.Rename(tmp, name); err != nil {
		return errors.Join(err, fsys.Remove(tmp))
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// MkdirAllSync creates dir and its missing parents, and makes their names durable. Each name is
// durable before the next directory is made. So an interrupted call leaves at most one name that is
// not durable: that of the deepest directory that exists. Each call syncs this name first.
func MkdirAllSync(fsys FS, dir string) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if parent == dir {
		return nil
	}
	_, err := fsys.Stat(dir)
	existed := err == nil
	if errors.Is(err, fs.ErrNotExist) {
		err = MkdirAllSync(fsys, parent)
	}
	if err != nil {
		return err
	}
	if err := fsys.MkdirAll(dir); err != nil { // fails if dir exists as a regular file
		return err
	}
	if err := fsys.SyncDir(parent); !existed || !cannotSync(err) {
		return err
	}
	return nil // an administrator has created dir, and has to make it durable
}

// cannotSync says whether a directory was not synced because this process may not read it, or
// because its file system is read-only or has no syncs of directories.
func cannotSync(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS)
}
