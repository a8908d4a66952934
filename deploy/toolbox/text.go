//go:build linux

package main

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

func grep(args []string) error {
	call := parse(args, "efmABC")
	call.takeScript()
	return lineBuffered("grep", args, call.namesNoFile() && !call.hasAny("rR"))
}

func head(args []string) error {
	return lineBuffered("head", args, parse(args, "cn").namesNoFile())
}

var (
	// inPlaceOption matches sed's -i without a suffix for backups.
	inPlaceOption = regexp.MustCompile(`^-[nrE]*i$`)
	// writeCommand matches a script that writes to a device such as /dev/stdout.
	writeCommand = regexp.MustCompile(`(?:^|[^\pL\\])[gpiI]*w\s*/dev/`)
)

// sed writes into its files with -i. BusyBox replaces them, which fails on a mounted file and in a read-only directory.
func sed(args []string) error {
	call := parse(args, "ef")
	call.takeScript()

	inPlace := slices.IndexFunc(call.options, inPlaceOption.MatchString)
	if inPlace < 0 || len(call.operands) == 0 {
		return lineBuffered("sed", args, call.namesNoFile())
	}

	// With a second -i, or a script that writes there itself, the standard output is not the file's new content.
	// With a long option, the operands may not be the files.
	repeatsInPlace := strings.Count(call.letters, "i") > 1
	if repeatsInPlace || call.hasAny("-") || slices.ContainsFunc(call.options, writeCommand.MatchString) {
		return busybox("sed", args)
	}

	options := slices.Clone(call.options)
	options[inPlace] = strings.TrimSuffix(options[inPlace], "i")
	if options[inPlace] == "-" {
		options = slices.Delete(options, inPlace, inPlace+1)
	}

	var failures error
	for _, path := range call.operands {
		content, err := appletCommand("sed", append(options, "--", path)...).Output()
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}

		err = overwrite(path, content)
		if errors.Is(err, fs.ErrPermission) { // Its directory may still let BusyBox replace it.
			err = appletCommand("sed", append(call.options, "--", path)...).Run()
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// overwrite writes the part that extends the file first, so that a full disk leaves the old content.
func overwrite(path string, content []byte) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	info, err := file.Stat()
	if err != nil {
		return err
	}

	size := int64(len(content))
	reused := min(info.Size(), size)
	if _, err := file.WriteAt(content[reused:], reused); err != nil {
		return errors.Join(err, file.Truncate(info.Size()))
	}
	if _, err := file.Write(content[:reused]); err != nil {
		return err
	}
	return file.Truncate(size)
}
