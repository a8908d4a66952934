package bootstrap

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// ownerPrefix begins the name of an empty file that ties a subdirectory to its data directory. No
// topic can have such a name.
const ownerPrefix = "owner@"

func (id Identity) ownerName() string { return fmt.Sprintf("%s%d.%s", ownerPrefix, id.Node, id.Dir) }

var ownerFile = regexp.MustCompile(`^\.?` + ownerPrefix + `\d+\.[0-9a-f-]{36}$`)

// IsOwnerFile reports whether Claim creates files with such a name.
func IsOwnerFile(name string) bool { return ownerFile.MatchString(name) }

// Claim names this node as the owner of a subdirectory, which may be a disk of its own. With hide
// the file's name begins with a dot.
func (id Identity) Claim(fsys vfs.FS, dir string, hide bool) error {
	name := filepath.Join(dir, id.ownerName())
	if hide {
		name = filepath.Join(dir, "."+id.ownerName())
	}
	if _, err := fsys.Stat(name); err == nil {
		return nil
	}

	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// CheckOwner returns ErrForeignDir if another node has claimed one of dirs. A start would delete
// that node's replicas as leftovers. Directories of older releases have no owner.
func (id Identity) CheckOwner(fsys vfs.FS, dirs ...string) error {
	for _, dir := range dirs {
		names, _ := fsys.List(dir) // The code that opens dir reports it if it is missing or unreadable.
		for _, name := range names {
			if IsOwnerFile(name) && strings.TrimPrefix(name, ".") != id.ownerName() {
				return fmt.Errorf("%w: %s belongs to another node (it has the file %s, this node is %s): "+
					"put this node's own back, but never an older copy. "+
					"Delete the file only if the directory is this node's, and the other node used it by mistake",
					ErrForeignDir, dir, name, id.ownerName())
			}
		}
	}
	return nil
}
