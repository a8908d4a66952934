//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/u-root/u-root/pkg/ls"
)

// listing has the options of ls. It uses only u-root's formats, because u-root's command can't sort by time.
type listing []string

func (l listing) has(option string) bool { return slices.Contains(l, option) }

func list(args []string) error {
	options, paths := passedOn(args, "1aAdFhlrRSt")
	if len(paths) == 0 {
		paths = []string{"."}
	}
	l := listing(options)
	var files []ls.FileInfo
	var dirs []string
	err := each(paths, func(path string) error {
		if isDirectory(path) && !l.has("-d") {
			dirs = append(dirs, path)
			return nil
		}
		return appendFile(&files, path, path)
	})
	return errors.Join(err, l.print(files), each(dirs, func(dir string) error {
		if len(paths) > 1 {
			fmt.Println(dir + ":")
		}
		files, err := l.read(dir)
		if l.has("-a") {
			err = errors.Join(err, appendFile(&files, dir+"/", "."))
		}
		return errors.Join(err, l.print(files))
	}))
}

func appendFile(files *[]ls.FileInfo, path, name string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	file := ls.FromOSFileInfo(path, info)
	file.Name = name
	*files = append(*files, file)
	return nil
}

// read returns the files of a directory. With -R, their names are whole paths.
func (l listing) read(dir string) (files []ls.FileInfo, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		name := entry.Name()
		if name[0] == '.' && !l.has("-a") && !l.has("-A") {
			continue
		}
		path := strings.TrimSuffix(dir, "/") + "/" + name
		if l.has("-R") {
			name = path
		}
		err = errors.Join(err, appendFile(&files, path, name))
		if l.has("-R") && entry.IsDir() {
			below, unread := l.read(path)
			files = append(files, below...)
			err = errors.Join(err, unread)
		}
	}
	return files, err
}

func (l listing) compare(a, b ls.FileInfo) int {
	switch {
	case l.has("-t") && !a.MTime.Equal(b.MTime):
		return b.MTime.Compare(a.MTime)
	case l.has("-S") && a.Size != b.Size:
		return cmp.Compare(b.Size, a.Size)
	}
	return strings.Compare(a.Name, b.Name)
}

var typeMarks = map[fs.FileMode]string{fs.ModeDir: "/", fs.ModeSymlink: "@", fs.ModeSocket: "=", fs.ModeNamedPipe: "|"}

func (l listing) print(files []ls.FileInfo) error {
	slices.SortFunc(files, l.compare)
	if l.has("-r") {
		slices.Reverse(files)
	}
	var format ls.Stringer = ls.NameStringer{}
	if l.has("-l") {
		format = ls.LongStringer{Human: l.has("-h"), Name: format}
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 1, ' ', 0)
	for _, file := range files {
		if l.has("-F") {
			file.Name += typeMarks[file.Mode.Type()]
			if file.Mode.IsRegular() && file.Mode&0o111 != 0 {
				file.Name += "*"
			}
		}
		fmt.Fprintln(table, format.FileString(file))
	}
	return table.Flush()
}
