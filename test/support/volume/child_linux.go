package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// diskName is the name of the only file in the FUSE file system.
const diskName = "disk"

// ServeIfChild serves a volume and exits if Mount has started this process. Otherwise it returns at once.
func ServeIfChild() {
	dir := os.Getenv(childEnv)
	if dir == "" {
		return
	}

	// Only the end of the standard input stops the child, so that it always cleans up.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)

	if err := serve(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve(dir string) error {
	d := &disk{}
	server, err := assemble(d, dir)
	if err != nil {
		return err
	}

	respondUntilParentEnds(d)

	d.setLimits(Unlimited)
	if err := unmount(dir); err != nil {
		return err
	}
	server.Wait()
	return nil
}

// assemble mounts a new volume at dir. It leaves the image and the FUSE file system without names, so that a single
// unmount releases everything: ext4 holds the loop device, which holds the FUSE server, which holds the image.
func assemble(d *disk, dir string) (*fuse.Server, error) {
	scratch, err := os.MkdirTemp(filepath.Dir(dir), "volume")
	if err != nil {
		return nil, err
	}
	defer os.Remove(scratch)

	d.image, err = newImage(filepath.Join(scratch, "image"), dir)
	if err != nil {
		return nil, err
	}

	server, err := serveDisk(d, scratch)
	if err != nil {
		return nil, fmt.Errorf("mounting a FUSE file system, for which a container must be privileged: %w", err)
	}
	defer syscall.Unmount(scratch, syscall.MNT_DETACH)

	// go-fuse lets programs inherit its device. Then mount would hang if this process were killed.
	if err := unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC); err != nil {
		return nil, os.NewSyscallError("close_range", err)
	}

	return server, mount(filepath.Join(scratch, diskName), dir)
}

// newImage returns a sparse, deleted file with an ext4 file system that has the files in the directory content.
func newImage(name, content string) (*os.File, error) {
	image, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	defer os.Remove(name)

	err = image.Truncate(diskBytes)
	if err == nil {
		// Lazy initialization would write in the background during measurements.
		err = run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", "-d", content, name)
	}
	if err != nil {
		return nil, errors.Join(err, image.Close())
	}
	return image, nil
}

func serveDisk(d *disk, mountPoint string) (*fuse.Server, error) {
	root := &fs.Inode{}
	return fs.Mount(mountPoint, root, &fs.Options{
		AttrTimeout: new(time.Hour),
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true,
			DisableXAttrs:     true,
			MaxWrite:          maxOperationBytes,
			MaxBackground:     queueDepth,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO,
		},
		OnAdd: func(ctx context.Context) {
			root.AddChild(diskName, root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})
}

func respondUntilParentEnds(d *disk) {
	requests := json.NewDecoder(os.Stdin)
	responses := json.NewEncoder(os.Stdout)

	for {
		var req request
		if err := requests.Decode(&req); err != nil {
			return
		}

		if req.Limits != nil {
			d.setLimits(*req.Limits)
		}
		if err := responses.Encode(d.completed()); err != nil {
			return
		}
	}
}
