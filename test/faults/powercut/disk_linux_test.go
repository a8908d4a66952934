package powercut

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/chronik-go/chronik/test/support/harness"
)

// imageSize is the size of a sparse image. A node reuses old files only while 16 GiB are free.
const imageSize = "24G"

const (
	shutdownIoctl = 0x8004587d // EXT4_IOC_SHUTDOWN, which equals XFS_IOC_GOINGDOWN
	noLogFlush    = 2          // its flag to write neither data nor the journal
)

// disk is a file system in an image file.
type disk struct {
	fileSystem string
	dir        string // the mount point, without symbolic links
}

func (d disk) image() string { return d.dir + ".img" }

// format creates the image and the mount point.
func (d disk) format() error {
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		return err
	}
	if err := harness.Run("truncate", "--size", imageSize, d.image()); err != nil {
		return err
	}
	return harness.Run("mkfs."+d.fileSystem, "-q", d.image())
}

// mount attaches a free loop device, which the kernel detaches when it is unmounted.
func (d disk) mount() error {
	return harness.Run("mount", "-t", d.fileSystem, "-o", "loop", d.image(), d.dir)
}

func (d disk) unmount() error { return harness.Run("umount", d.dir) }

// syncFailsInShutdown reports whether a sync that a shutdown interrupts returns an error. On ext4 it can succeed although
// its data is lost. No process survives a real power cut to see that result, so no server may see it here.
func syncFailsInShutdown(fileSystem string) bool { return fileSystem != "ext4" }

// shutDown stops the file system at once, so that it loses all unsynced data.
func (d disk) shutDown() error {
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	// If the image were not mounted, the ioctl would stop one of the machine's own file systems.
	if err := d.checkContains(root); err != nil {
		return err
	}
	if err := unix.IoctlSetPointerInt(int(root.Fd()), shutdownIoctl, noLogFlush); err != nil {
		return fmt.Errorf("shutting down %s: %w", d.dir, err)
	}
	if os.WriteFile(filepath.Join(d.dir, "probe"), nil, 0o644) == nil {
		return errors.New("the file system accepts writes after its shutdown")
	}
	return nil
}

// checkContains returns an error unless an open file is on a loop device of the disk's image.
func (d disk) checkContains(f *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return err
	}
	backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return fmt.Errorf("%s is not on a loop device: %w", f.Name(), err)
	}
	if image := strings.TrimSpace(string(backing)); image != d.image() {
		return fmt.Errorf("%s is in the image %s, want %s", f.Name(), image, d.image())
	}
	return nil
}
