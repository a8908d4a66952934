package node

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// auditPatience is how long a request waits for the disk of --audit-log. Then the entries go to the server log.
const auditPatience = 3 * time.Second

var errAuditHangs = errors.New("the file's disk does not respond")

// auditFile is the file of --audit-log. If its disk hangs, all calls fail until the stuck ones have returned. So only as
// many goroutines get stuck as there were concurrent calls, which the audit log limits to a write and a sync.
type auditFile struct {
	file interface {
		io.WriteCloser
		Sync() error
	}
	path     string
	clock    clock.Clock
	patience time.Duration

	isPipe  bool        // A pipe or a terminal can't be synced.
	opened  atomic.Bool // file and isPipe are set
	stuck   atomic.Int32
	failing atomic.Bool // The latest write has failed.
}

// open opens the file. It may go on after it has returned errAuditHangs, as a pipe does until it has a reader.
func (f *auditFile) open() error { return f.patiently(f.ensureOpen) }

func (f *auditFile) ensureOpen() error {
	if f.opened.Load() {
		return nil
	}
	file, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	info, err := file.Stat()
	f.isPipe = err == nil && !info.Mode().IsRegular()
	f.file = file
	f.opened.Store(true)

	// The file may be new. Its name is durable only after this, which some directories, such as /dev, don't support.
	_ = vfs.OS{}.SyncDir(filepath.Dir(f.path))
	return nil
}

// close closes the file, if it has opened. f may be nil.
func (f *auditFile) close() error {
	if f == nil || !f.opened.Load() {
		return nil
	}
	return f.file.Close()
}

// Write implements io.Writer.
func (f *auditFile) Write(p []byte) (int, error) {
	line := slices.Clone(p) // The caller may reuse p while the write is stuck.
	err := f.patiently(func() error {
		if err := f.ensureOpen(); err != nil { // A stuck open may have failed in the end.
			return err
		}
		_, err := f.file.Write(line)
		return err
	})

	f.failing.Store(err != nil)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *auditFile) sync() error {
	if !f.opened.Load() || f.isPipe {
		return nil
	}
	return f.patiently(f.file.Sync)
}

func (f *auditFile) patiently(call func() error) error {
	if f.stuck.Load() > 0 {
		return errAuditHangs
	}

	var decided atomic.Bool // by the call's return or by the timeout, whichever is first
	result := make(chan error, 1)
	go func() {
		result <- call()
		if decided.Swap(true) {
			f.stuck.Add(-1)
		}
	}()

	expired, stop := clock.After(f.clock, f.patience)
	defer stop()
	select {
	case err := <-result:
		return err
	case <-expired:
	}

	if decided.Swap(true) {
		return <-result
	}
	f.stuck.Add(1)
	return errAuditHangs
}

// notes returns the file's facts for the cluster's status. f may be nil.
func (f *auditFile) notes() []adminapi.Note {
	if f == nil || f.stuck.Load() <= 0 && !f.failing.Load() {
		return nil
	}
	return []adminapi.Note{{
		Severity: adminapi.SeverityNote,
		Text:     "its audit log can't be written, so the entries go to the server log",
		Advice:   "Check the disk of --audit-log. The node returns to the file by itself.",
	}}
}
