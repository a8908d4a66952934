// Package powercut cuts the power of real servers on the kernel's ext4 and XFS (the suite
// powercuts-real). It needs Linux, root and loop devices.
//
// Each node has its own file system in an image file. A power cut shuts that file system down
// without flushing its journal or its page cache, kills the server, and mounts the image again.
// Package oracle checks that acknowledged records, committed offsets and transactions survive, and
// "chronik log verify" checks the data directory after each cut.
//
// The control writes to a topic with write.caching, and passes only if records are lost. This shows
// that a cut discards unsynced data, and that the oracle notices it.
//
// A write that has reached the loop device is never lost or torn. The simulator covers a disk's own
// cache (make suite NAME=powercuts).
package powercut
