// Package volume simulates cloud volumes for benchmarks and tests. It needs Linux and root.
//
// A volume is a real ext4 file system on a loop device. Behind the device, a FUSE server delays each operation as the
// volume's Limits demand. As on Amazon's EBS, an operation has at most 256 KiB, and a flush is free because there is no
// write cache. Unlike EBS, the model does not merge sequential writes, and it costs CPU time.
//
// Each volume is served by a child process, which is the calling program started again. So that program must call
// ServeIfChild first, in main or TestMain. The child removes the volume when its parent closes it or ends in any way.
package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// MaxDirtyBytes bounds a volume's unwritten data in the page cache, so that the cache hides the limits only briefly.
const MaxDirtyBytes = 128 << 20

const (
	// childEnv passes the mount point to the child.
	childEnv = "CHRONIK_VOLUME_DIR"
	// childTimeout bounds each wait for the child.
	childTimeout = 3 * time.Minute
)

// ErrUnavailable says that this machine or user can't have volumes.
var ErrUnavailable = errors.New("simulated volumes are unavailable")

// Stats counts what has reached a volume, including the file system's own I/O.
type Stats struct {
	Operations   int64
	BytesRead    int64
	BytesWritten int64
}

// Since returns what was added after an earlier reading.
func (s Stats) Since(earlier Stats) Stats {
	return Stats{
		Operations:   s.Operations - earlier.Operations,
		BytesRead:    s.BytesRead - earlier.BytesRead,
		BytesWritten: s.BytesWritten - earlier.BytesWritten,
	}
}

// request is a line of JSON to the child, which responds with its Stats.
type request struct {
	Limits *Limits // nil leaves them unchanged
}

// Volume is a mounted volume. Its methods may be called concurrently.
type Volume struct {
	dir    string
	child  *exec.Cmd
	stderr strings.Builder // the child's; it may be read once the child has ended
	close  func() error

	mu        sync.Mutex
	requests  io.WriteCloser
	responses *json.Decoder
}

// Mount mounts a new, unlimited volume of 100 GiB at dir, which it creates if necessary. The volume starts with a copy
// of the files in dir. Its data takes space on the file system of dir's parent. The caller must call Close.
func Mount(dir string) (*Volume, error) {
	if os.Getenv(childEnv) != "" {
		return nil, errors.New("call volume.ServeIfChild at the start of main or TestMain")
	}
	if err := Check(); err != nil {
		return nil, err
	}

	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	v := &Volume{dir: dir}
	v.close = sync.OnceValue(v.stopChild)
	if err := v.startChild(); err != nil {
		return nil, err
	}

	// The child responds only once the file system is mounted.
	if _, err := v.Stats(); err != nil {
		return nil, errors.Join(v.Close(), err)
	}
	return v, nil
}

func (v *Volume) startChild() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}

	// A real disk does not wait for the CPU, so the child gets a high priority. Its own process group keeps the
	// terminal's signals away, because it has to outlive the programs that use the volume.
	v.child = exec.Command("nice", "-n", "-10", program)
	v.child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	v.child.Env = append(os.Environ(), childEnv+"="+v.dir, "GOMAXPROCS=1")
	v.child.Stderr = &v.stderr

	v.requests, err = v.child.StdinPipe()
	if err != nil {
		return err
	}
	responses, err := v.child.StdoutPipe()
	if err != nil {
		return err
	}
	v.responses = json.NewDecoder(responses)

	return v.child.Start()
}

// SetLimits sets the limits for all further operations.
func (v *Volume) SetLimits(limits Limits) error {
	_, err := v.call(request{Limits: &limits})
	return err
}

// Stats returns the operations that have completed since Mount.
func (v *Volume) Stats() (Stats, error) {
	return v.call(request{})
}

func (v *Volume) call(req request) (Stats, error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	watchdog := v.killChildAfterTimeout()
	defer watchdog.Stop()

	var stats Stats
	err := json.NewEncoder(v.requests).Encode(req)
	if err == nil {
		err = v.responses.Decode(&stats)
	}
	if err != nil {
		return Stats{}, fmt.Errorf("volume %s does not respond: %w", v.dir, err)
	}
	return stats, nil
}

// Sync writes the volume's dirty pages, within its limits.
func (v *Volume) Sync() error {
	return run("sync", "--file-system", v.dir)
}

// Trim lifts the limits, and returns the space of deleted files to the machine. Stats counts that space as written.
func (v *Volume) Trim() error {
	if err := v.SetLimits(Unlimited); err != nil {
		return err
	}
	if err := v.Sync(); err != nil {
		return err
	}
	return run("fstrim", v.dir)
}

// Close removes the volume with its data, mount and loop device. It waits for open files, so stop the programs that use
// the volume first. Further calls return the same result.
func (v *Volume) Close() error {
	return v.close()
}

func (v *Volume) stopChild() error {
	v.mu.Lock()
	defer v.mu.Unlock()

	watchdog := v.killChildAfterTimeout()
	defer watchdog.Stop()

	v.requests.Close()
	err := v.child.Wait()
	if err == nil {
		return nil
	}

	wasKilled := !v.child.ProcessState.Exited()
	if wasKilled {
		err = errors.Join(err, unmount(v.dir))
	}
	return fmt.Errorf("volume %s: %w: %s", v.dir, err, strings.TrimSpace(v.stderr.String()))
}

func (v *Volume) killChildAfterTimeout() *time.Timer {
	return time.AfterFunc(childTimeout, func() {
		_ = v.child.Process.Kill() // It fails only if the child has ended.
	})
}

// run runs a program, and returns its output as part of an error.
func run(program string, args ...string) error {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(string(out)))
	}
	return nil
}
