//go:build !linux

package socket

import "syscall"

// Read is read(2) on a non-blocking socket. It returns syscall.EAGAIN if there is no data.
func Read(fd uintptr, b []byte) (int, error) { return call(syscall.Read, fd, b) }

// Write is write(2) on a non-blocking socket. It returns syscall.EAGAIN if the socket's buffer is full.
func Write(fd uintptr, b []byte) (int, error) { return call(syscall.Write, fd, b) }

// call makes an ordinary system call, because only Linux has a stable interface for raw ones. The descriptor's type
// depends on the system.
func call[D ~int | ~uintptr](f func(D, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	for {
		if n, err := f(D(fd), b); err != syscall.EINTR {
			return max(n, 0), err
		}
	}
}
