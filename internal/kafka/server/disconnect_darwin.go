package server

import "golang.org/x/sys/unix"

// These are TCP states from netinet/tcp_fsm.h. tcpsCloseWait and all higher states mean that the peer has closed its
// side, except for tcpsFinWait1 and tcpsFinWait2.
const (
	tcpsCloseWait = 5
	tcpsFinWait1  = 6
	tcpsFinWait2  = 9
)

// hungUp says whether the peer has closed its side of a socket, even if there is still data to
// read.
func hungUp(fd uintptr) bool {
	info, err := unix.GetsockoptTCPConnectionInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_CONNECTION_INFO)
	return err == nil && info.State >= tcpsCloseWait && info.State != tcpsFinWait1 && info.State != tcpsFinWait2
}
