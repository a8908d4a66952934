package partition

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/store"
)

// DirName returns the path of a replica's directory below ManagerConfig.Dir: TOPIC/PARTITION.LOG.
func DirName(topic string, index int32, log uint64) string {
	return filepath.Join(topic, fmt.Sprintf("%d.%d", index, log))
}

// ParseDirName returns the partition and the id of the log from the last element of such a path.
func ParseDirName(name string) (index int32, log uint64, ok bool) {
	first, second, _ := strings.Cut(name, ".")
	i, err := strconv.ParseUint(first, 10, 31)
	log, logErr := strconv.ParseUint(second, 10, 64)
	return int32(i), log, err == nil && logErr == nil && name == DirName("", int32(i), log)
}

// IsDirName reports whether a replica's directory can have this name.
func IsDirName(name string) bool {
	_, _, ok := ParseDirName(name)
	return ok
}

// mayBeReplica reports whether dir is a directory that is empty or holds a generation. The name alone is no proof,
// because a month or a version, such as 2026.10, has the same form.
func mayBeReplica(fsys vfs.FS, dir string) bool {
	names, err := fsys.List(dir)
	return err == nil && (len(names) == 0 || slices.ContainsFunc(names, func(name string) bool {
		_, ok := store.ParseName(name)
		return ok
	}))
}
