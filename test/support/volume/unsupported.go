//go:build !linux

package volume

import "fmt"

// Check returns ErrUnavailable, because volumes need Linux.
func Check() error {
	return fmt.Errorf("%w: they need Linux", ErrUnavailable)
}

// ServeIfChild does nothing, because volumes need Linux.
func ServeIfChild() {}

func unmount(string) error {
	return Check()
}
