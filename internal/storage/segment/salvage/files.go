package salvage

import (
	"cmp"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Unknown is the End of a file that no other one follows.
const Unknown = math.MaxInt64

// File is a file with batches, and what is known about it.
type File struct {
	Path      string
	Base, End int64 // a search accepts only the offsets [Base, End)
	Number    int64 // see manifest.Row
	// Row says how much of the file a checkpoint covers. It is nil without a checkpoint, and zero for
	// a file that was begun after it.
	Row *manifest.Row
	// Covered limits a scan to the bytes that Row covers.
	Covered bool
}

var fileName = regexp.MustCompile(`^([0-9]{20})(?:\.([0-9]+)\.)?`)

// Named returns a File with the base offset and number in the file's name. They are 0 if the name has another format.
func Named(path string) File {
	f := File{Path: path, End: Unknown}
	if m := fileName.FindStringSubmatch(filepath.Base(path)); m != nil {
		f.Base, _ = strconv.ParseInt(m[1], 10, 64)
		f.Number, _ = strconv.ParseInt(m[2], 10, 64) // 0 if there is none
	}
	return f
}

// List returns the files with batches among the names in dir, by their offsets. A replacement,
// which may be unfinished, comes before the files that it replaces.
func List(dir string, names []string) (list []File) {
	// migrate.Logs knows the names without a number.
	for _, name := range migrate.Logs(names) {
		list = append(list, Named(filepath.Join(dir, name)))
	}
	for _, name := range names {
		f := Named(filepath.Join(dir, name))
		if f.Number > 0 && manifest.IsSegmentFile(name) && filepath.Ext(name) == manifest.Log {
			list = append(list, f)
		}
	}

	slices.SortFunc(list, func(a, b File) int {
		return cmp.Or(cmp.Compare(a.Base, b.Base), cmp.Compare(b.Number, a.Number))
	})

	// Each file ends at the next higher base offset.
	for i := len(list) - 1; i > 0; i-- {
		if list[i-1].Base < list[i].Base {
			list[i-1].End = list[i].Base
		} else {
			list[i-1].End = list[i].End
		}
	}
	return list
}
