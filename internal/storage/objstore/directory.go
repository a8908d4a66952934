package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// directory is the path of a directory that all nodes share, and stores each object as a file below it. Its methods
// never create the directory itself, because a missing directory may be a volume that is not mounted.
type directory string

// unfinished is the name prefix of files that are being written. A listing removes those that a
// crash has left, after unfinishedLife.
const (
	unfinished     = ".upload-"
	unfinishedLife = 24 * time.Hour
)

func (d directory) path(key string) string { return filepath.Join(string(d), filepath.FromSlash(key)) }

func (d directory) exists() error {
	if _, err := os.Stat(string(d)); err != nil {
		return fmt.Errorf("%w (%v): create or mount the directory", ErrRefused, err)
	}
	return nil
}

// put is Store.Put. It stores nothing if body ends before size bytes.
func (d directory) put(key string, body io.Reader, size int64) error {
	if err := d.exists(); err != nil {
		return err
	}
	dir := filepath.Dir(d.path(key))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, unfinished)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = io.CopyN(f, body, size)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(key))
	}
	for up := strings.Count(key, "/"); up >= 0 && err == nil; up-- {
		if f, err = os.Open(dir); err == nil {
			err, dir = cmp.Or(f.Sync(), f.Close()), filepath.Dir(dir)
		}
	}
	return err
}

// get is Store.Get.
func (d directory) get(key string, from, size int64) ([]byte, error) {
	f, err := os.Open(d.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(d.exists(), ErrMissing)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if size == Whole {
		return io.ReadAll(f)
	}
	b := make([]byte, size)
	n, err := f.ReadAt(b, from)
	if err == io.EOF {
		err = fmt.Errorf("the file ends %d bytes early", len(b)-n)
	}
	return b, err
}

// remove is Store.Delete. It also removes the folders that become empty.
func (d directory) remove(key string) error {
	at := d.path(key)
	if err := os.Remove(at); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for up := strings.Count(key, "/"); up > 0 && os.Remove(filepath.Dir(at)) == nil; up-- {
		at = filepath.Dir(at)
	}
	return nil
}

// list returns all names in a folder, as Store.List does.
func (d directory) list(folder string) (names []string, err error) {
	entries, err := os.ReadDir(d.path(folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, d.exists()
	}
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name()+"/")
		} else if !strings.HasPrefix(e.Name(), unfinished) {
			names = append(names, e.Name())
		} else if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > unfinishedLife {
			_ = os.Remove(d.path(folder + e.Name())) // if this fails, the next listing tries again
		}
	}
	slices.Sort(names)
	return names, err
}
