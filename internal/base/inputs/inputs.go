// Package inputs reads the files that users name, up to a limit. A wrong path may lead to a device or to a huge file.
package inputs

import (
	"fmt"
	"io"
	"os"
)

// The limits, in bytes.
const (
	// MaxSettings is for config files and credentials. The largest are bundles of certificates.
	MaxSettings = 4 << 20
	// MaxList is for files that list a cluster's topics, ACLs or partitions.
	MaxList = 64 << 20
)

// ReadSettings is os.ReadFile for a file of up to MaxSettings.
func ReadSettings(path string) ([]byte, error) { return ReadFile(path, MaxSettings) }

// ReadRegular is ReadSettings for a file that is read again later, which a pipe would not allow.
func ReadRegular(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file, and must be readable more than once", path)
	}
	return ReadSettings(path)
}

// ReadFile is os.ReadFile with a limit.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	return Read(path, f, limit)
}

// Read is io.ReadAll with a limit. The error for a longer input has its name.
func Read(name string, r io.Reader, limit int64) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(content)) > limit {
		return nil, fmt.Errorf("%s has more than %d MiB, which is the limit for such a file", name, limit>>20)
	}
	return content, err
}
