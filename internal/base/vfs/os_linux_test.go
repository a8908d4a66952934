package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A file system may recommend transfers that are larger than the blocks in which it counts its
// space.
func TestSpaceIsCountedInBlocksNotTransfers(t *testing.T) {
	for want, st := range map[uint64]unix.Statfs_t{4 << 10: {Bsize: 1 << 20, Frsize: 4 << 10}, 512: {Bsize: 512}} {
		if got := blockSize(&st); got != want {
			t.Errorf("a transfer size of %d and a block size of %d: counted in %d", st.Bsize, st.Frsize, got)
		}
	}
}
