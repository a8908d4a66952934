//go:build unix

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
)

// move is not u-root's mv, which can't move files into a volume or out of it.
func move(args []string) error {
	pflag.BoolP("force", "f", true, "this is the default")
	keep := pflag.BoolP("no-clobber", "n", false, "do not replace a file")
	paths := operands(args, 2)
	target := paths[len(paths)-1]
	if err := checkTarget(paths[:len(paths)-1], target); err != nil {
		return err
	}
	return each(paths[:len(paths)-1], func(source string) error {
		if slices.Contains([]string{"/", ".", ".."}, filepath.Base(source)) {
			return fmt.Errorf("refusing to move %q", source)
		}
		moved := destination(source, target)
		if old, err := os.Lstat(moved); err == nil {
			if *keep {
				return nil
			}
			if info, err := os.Stat(source); err == nil && os.SameFile(info, old) { // A link would replace its own file.
				return fmt.Errorf("%s and %s are the same file", source, moved)
			}
		}
		if err := os.Rename(source, moved); !errors.Is(err, syscall.EXDEV) {
			return err
		}
		return moveByCopy(strings.TrimRight(source, "/"), moved)
	})
}

// moveByCopy replaces the target and removes the source only once the copy is complete.
func moveByCopy(source, target string) error {
	from, err := os.Lstat(source)
	if err != nil {
		return err
	}
	if to, err := os.Stat(target); err == nil && os.SameFile(from, to) { // A volume may be mounted twice.
		return fmt.Errorf("%s and %s are the same file", source, target)
	}
	staging, err := os.MkdirTemp(filepath.Dir(filepath.Clean(target)), ".mv")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	copied := filepath.Join(staging, "copy")
	if err := copyPath(source, copied, []string{"-r", "-p"}); err != nil {
		return err
	}
	if err := os.Rename(copied, target); err != nil {
		return err
	}
	return os.RemoveAll(source)
}
