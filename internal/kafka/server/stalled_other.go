//go:build !linux

package server

import (
	"net"
	"time"
)

// breakStalled does nothing: only on Linux does the kernel send parts of files.
func breakStalled(net.Conn, time.Duration) error { return nil }

// setUnsentLimit does nothing, because the send buffers of other systems stay small.
func setUnsentLimit(net.Conn, int) {}
