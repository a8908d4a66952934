package vfs

import (
	"slices"
	"strings"
)

// incidental has the visible names that file systems, file managers and storage appliances create.
var incidental = []string{
	"lost+found",
	"Thumbs.db", "desktop.ini", "$RECYCLE.BIN", "System Volume Information", // Windows
	"Icon\r", "__MACOSX", // macOS
	"@eaDir", "#recycle", "#snapshot", "~snapshot", "@Recycle", // network storage
}

// Incidental reports whether a file or folder of this name may appear in a directory that its user
// regards as empty. That holds for all hidden names, such as .DS_Store, .gitkeep and .zfs. The name
// of a topic may begin with a dot too.
func Incidental(name string) bool {
	return strings.HasPrefix(name, ".") ||
		slices.ContainsFunc(incidental, func(s string) bool { return strings.EqualFold(s, name) })
}
