//go:build !linux && !darwin

package server

// hungUp is always false: only Linux and macOS report a closed connection while there is still data
// to read.
func hungUp(uintptr) bool { return false }
