package server

import "golang.org/x/sys/unix"

// hungUp says whether the peer has closed its side of a socket or the connection is broken, even if
// there is still data to read.
func hungUp(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0
}
