package volume

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// readAheadKiB is Linux's default. That of a loop device depends on the machine, and may be twenty times as large.
const readAheadKiB = 128

// Other programs do the mounting and unmounting. If the child did that I/O itself and were killed meanwhile, it would
// wait forever for its own FUSE server.

// Check returns an error that wraps ErrUnavailable and says what to do if Mount lacks something.
func Check() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: run as root, because they mount file systems", ErrUnavailable)
	}

	for _, need := range []struct{ device, module string }{{"/dev/fuse", "fuse"}, {"/dev/loop-control", "loop"}} {
		device, err := os.OpenFile(need.device, os.O_RDWR, 0)
		if err != nil {
			return fmt.Errorf("%w: %w; run modprobe %s, or use a privileged container", ErrUnavailable, err, need.module)
		}
		device.Close()
	}

	for _, program := range []string{"mkfs.ext4", "mount", "umount", "losetup", "fstrim"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: %w; install e2fsprogs and util-linux", ErrUnavailable, err)
		}
	}
	return nil
}

// mount mounts the ext4 file system in a file at dir. The kernel frees its loop device when it is unmounted.
func mount(file, dir string) error {
	if err := run("mount", "-t", "ext4", "-o", "loop,noatime", file, dir); err != nil {
		return err
	}

	if err := configure(dir); err != nil {
		return errors.Join(err, unmount(dir))
	}
	return nil
}

func configure(dir string) error {
	device, err := mountedDevice(dir)
	if err != nil {
		return err
	}

	// Without direct I/O, the loop device would run one operation at a time.
	if err := run("losetup", "--direct-io=on", "/dev/"+filepath.Base(device)); err != nil {
		return err
	}

	err = errors.Join(setBackingDevice(device, "max_bytes", MaxDirtyBytes), setBackingDevice(device, "strict_limit", 1))
	if err != nil {
		return fmt.Errorf("limiting dirty pages needs Linux 6.2 and a writable /sys: %w", err)
	}

	if err := setBackingDevice(device, "read_ahead_kb", readAheadKiB); err != nil {
		return err
	}

	// Kafka rejects a data directory that has foreign directories.
	return run("rmdir", filepath.Join(dir, "lost+found"))
}

// unmount detaches the file system at once. The kernel releases it when its last file is closed.
func unmount(dir string) error {
	device, err := mountedDevice(dir)
	if err != nil {
		return err
	}

	// The loop device's next user would inherit these settings.
	err = errors.Join(setBackingDevice(device, "strict_limit", 0), setBackingDevice(device, "max_ratio", 100))

	return errors.Join(err, run("umount", "--lazy", dir))
}

// mountedDevice returns the directory in /sys of the block device that is mounted at dir.
func mountedDevice(dir string) (string, error) {
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &own), unix.Stat(filepath.Dir(dir), &parent)); err != nil {
		return "", fmt.Errorf("finding the device of %s: %w", dir, err)
	}
	if own.Dev == parent.Dev {
		return "", fmt.Errorf("nothing is mounted at %s", dir)
	}

	return filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(own.Dev), unix.Minor(own.Dev)))
}

// setBackingDevice changes a setting of the device in Linux's sysfs class bdi.
func setBackingDevice(device, setting string, value int) error {
	return os.WriteFile(filepath.Join(device, "bdi", setting), []byte(strconv.Itoa(value)), 0)
}
