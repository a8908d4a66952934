//go:build !linux

package vfs

import "errors"

// checkPageCache implements CheckPageCache.
func checkPageCache(string) (visible bool, err error) { return false, errors.ErrUnsupported }
