package netfault

import (
	"bufio"
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// ByProcess returns a function that names the party that has connected from client to server, both
// on 127.0.0.1. It is the name of the process that owns the socket, or other. processes returns the
// names of the parties by process id.
func ByProcess(processes func() map[int]string, other string) func(client, server netip.AddrPort) string {
	return func(client, server netip.AddrPort) string {
		inode, err := socketInode(client, server)
		for range 40 { // the kernel returns the table in parts, and misses entries that move in the meantime, when many sockets close
			if err == nil {
				break
			}
			inode, err = socketInode(client, server)
		}
		if err != nil {
			return other
		}
		for pid, name := range processes() {
			if owns(pid, inode) {
				return name
			}
		}
		return other
	}
}

// socketInode finds a connection in /proc/net/tcp by both of its ends. The local end may also be
// that of connections to other servers, or of one that was closed a minute ago. The addresses in
// that file have the byte order of the machine, which is little endian wherever this runs. It reads
// the file of the thread, since that of the process shows the network namespace of its first
// thread, which may have changed.
func socketInode(local, remote netip.AddrPort) (string, error) {
	f, err := os.Open("/proc/thread-self/net/tcp")
	if err != nil {
		return "", err
	}
	defer f.Close()
	from, to := hex(local), hex(remote)
	for s := bufio.NewScanner(f); s.Scan(); {
		if field := strings.Fields(s.Text()); len(field) > 9 && field[1] == from && field[2] == to {
			return field[9], nil
		}
	}
	return "", fmt.Errorf("no connection from %v to %v", local, remote)
}

func hex(addr netip.AddrPort) string {
	ip := addr.Addr().Unmap().As4()
	return fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], addr.Port())
}

func owns(pid int, inode string) bool {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	fds, err := os.ReadDir(dir)
	if err != nil {
		return false // it has ended
	}
	for _, fd := range fds {
		if link, err := os.Readlink(dir + "/" + fd.Name()); err == nil && link == "socket:["+inode+"]" {
			return true
		}
	}
	return false
}
