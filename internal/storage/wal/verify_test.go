package wal

import (
	"errors"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// shrinkingFS opens files that are truncated to their header as soon as their size has been read.
type shrinkingFS struct{ vfs.FS }

func (s shrinkingFS) Open(name string) (vfs.File, error) {
	f, err := s.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &shrinkingFile{File: f}, nil
}

type shrinkingFile struct {
	vfs.File
	reads int
}

func (f *shrinkingFile) Size() (int64, error) {
	size, err := f.File.Size()
	return size, errors.Join(err, os.Truncate(f.Name(), headerSize))
}

// ReadAt fails after far more reads than the file needs, so that an endless loop fails the test.
func (f *shrinkingFile) ReadAt(b []byte, off int64) (int, error) {
	f.reads++
	if f.reads > 1000 {
		return 0, errors.New("too many reads")
	}
	return f.File.ReadAt(b, off)
}

// Verify takes no lock, so a file may be shorter than the size that Verify has read.
func TestVerifyEndsIfAFileShrinks(t *testing.T) {
	dir := t.TempDir()
	blank := append(encodeHeader(1, 1), make([]byte, 4*blockAlign)...)
	if err := os.WriteFile(fileName(dir, 1), blank, 0o600); err != nil {
		t.Fatal(err)
	}

	rep, err := Verify(shrinkingFS{vfs.OS{}}, dir)
	if err != nil || rep.Corrupt != nil || !rep.Empty {
		t.Errorf("Verify: %+v, %v; want an empty log", rep, err)
	}
}

func TestVerifyReportsGroupsInTheOrderOfTheirIDs(t *testing.T) {
	want := []uint64{1, 2, 1<<63 + 5, math.MaxUint64}

	o := testOptions(t)
	l := mustOpen(t, o)
	for _, id := range want {
		if _, err := l.Create(id, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	rep, err := Verify(o.FS, o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	var got []uint64
	for _, g := range rep.Groups {
		got = append(got, g.Group)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the report has the groups %v, want %v", got, want)
	}
}
