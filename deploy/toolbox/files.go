//go:build unix

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"github.com/u-root/u-root/pkg/core/cp"
	"github.com/u-root/u-root/pkg/core/rm"
)

// These utilities are u-root's. They report success after some failures, and scripts depend on the exit code. So each
// operand is checked here, and passed on by itself.

// passedOn parses one-letter options without values. It returns those that are set, and the operands.
func passedOn(args []string, letters string) (options, paths []string) {
	for letter := range strings.SplitSeq(letters, "") {
		pflag.BoolP(letter, letter, false, "see the utility's manual page")
	}
	paths = operands(args, 0)
	pflag.Visit(func(f *pflag.Flag) {
		if f.Name == f.Shorthand {
			options = append(options, "-"+f.Name)
		}
	})
	return slices.Clip(options), paths
}

// asOperand keeps a file name from being read as an option.
func asOperand(path string) string {
	if strings.HasPrefix(path, "-") {
		return "./" + path
	}
	return path
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func copyPaths(args []string) error {
	options, paths := passedOn(args, "afpvrRP")
	if len(paths) < 2 {
		return errors.New("give a source and a target")
	}
	target := paths[len(paths)-1]
	if err := checkTarget(paths[:len(paths)-1], target); err != nil {
		return err
	}
	if slices.Contains(options, "-a") {
		options = append(options, "-r", "-p")
	}
	return each(paths[:len(paths)-1], func(source string) error { return copyPath(source, destination(source, target), options) })
}

// checkTarget fails if one source would overwrite another. Directories are merged by cp, and never replaced by mv.
func checkTarget(sources []string, target string) error {
	if len(sources) > 1 && !isDirectory(target) {
		return fmt.Errorf("%s is not a directory", target)
	}
	origins := map[string]string{}
	for _, source := range sources {
		path := destination(source, target)
		if other, taken := origins[path]; taken && other != source && !isDirectory(source) {
			return fmt.Errorf("%s and %s would both become %s", other, source, path)
		}
		origins[path] = source
	}
	return nil
}

// destination returns the path that cp and mv give to source.
func destination(source, target string) string {
	if name := filepath.Base(source); isDirectory(target) && name != ".." {
		return filepath.Join(target, name)
	}
	return target
}

func copyPath(source, target string, options []string) (err error) {
	// A recursive copy keeps links. If it followed them, u-root would turn a link to a directory into an empty directory.
	copier := cp.Options{NoFollowSymlinks: recursive(options) || slices.Contains(options, "-P"), PreCallback: prepareTarget}
	var copies [][2]string
	copier.PostCallback = func(source, copied string) { copies = append(copies, [2]string{source, copied}) }
	switch {
	case contains(source, target):
		return fmt.Errorf("%s can't be copied to itself", source)
	case !isDirectory(source):
		err = copier.Copy(source, target)
	case !recursive(options):
		return fmt.Errorf("%s is a directory: add -r", source)
	default:
		err = copier.CopyTree(source, target)
	}
	for _, c := range copies { // This comes last, because each new file changes its directory's time.
		if slices.Contains(options, "-v") {
			fmt.Printf("'%s' -> '%s'\n", c[0], c[1])
		}
		if slices.Contains(options, "-p") && !isLink(c[1]) {
			err = errors.Join(err, preserve(c[0], c[1]))
		}
	}
	return err
}

// preserve copies a file's permissions and modification time, and its owner if that is permitted.
func preserve(source, copied string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	mode := info.Mode()
	if os.Chown(copied, int(owner.Uid), int(owner.Gid)) != nil {
		mode &^= fs.ModeSetuid | fs.ModeSetgid
	}
	return errors.Join(os.Chmod(copied, mode), os.Chtimes(copied, time.Time{}, info.ModTime()))
}

// prepareTarget refuses to copy a file onto itself, which would empty it. It lets a link replace another link.
func prepareTarget(source, target string, info fs.FileInfo) error {
	if old, err := os.Stat(target); err == nil && os.SameFile(info, old) {
		return fmt.Errorf("%s and %s are the same file", source, target)
	}
	if old, err := os.Lstat(target); err == nil && isLink(target) && info.Mode().Type() == fs.ModeSymlink && !os.SameFile(info, old) {
		return os.Remove(target)
	}
	return nil
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// contains reports whether path is dir or lies below it.
func contains(dir, path string) bool {
	dir, badDir := filepath.Abs(dir)
	path, badPath := filepath.Abs(path)
	return badDir == nil && badPath == nil && strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

func recursive(options []string) bool {
	return slices.Contains(options, "-r") || slices.Contains(options, "-R")
}

func remove(args []string) error {
	force := pflag.BoolP("force", "f", false, "ignore missing files")
	options, paths := passedOn(args, "vrR")
	if len(paths) == 0 && !*force {
		return errors.New("an argument is missing")
	}
	return each(paths, func(path string) error {
		switch info, err := os.Lstat(path); {
		case *force && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case slices.Contains([]string{"/", ".", ".."}, filepath.Base(path)):
			return fmt.Errorf("refusing to remove %s", path)
		case info.IsDir() && isLink(strings.TrimRight(path, "/")):
			return fmt.Errorf("%s is a link: omit the slash to remove it, or add * to remove the files behind it", path)
		case info.IsDir() && !recursive(options):
			return fmt.Errorf("%s is a directory: add -r", path)
		}
		return rm.New().Run(append(options, asOperand(path))...)
	})
}
