package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A status says how a run has ended.
type status string

const (
	passed  status = "passed"
	failed  status = "failed"
	skipped status = "skipped"
)

// A result is that of one run. A method has a run for each of its parameters or cluster configurations.
type result struct {
	status status
	detail string // the adapter's notes and the exception
}

// results have the runs of each method that has ended, in their order.
type results map[method][]result

// A resultDir is a directory that the adapter writes. Recorder.java describes its files.
type resultDir string

func (d resultDir) file(m method) string {
	return filepath.Join(string(d), "results", m.String()+".tsv")
}

// read returns the results that the directory has for these methods.
func (d resultDir) read(methods []method) (results, error) {
	found := results{}
	for _, m := range methods {
		text, err := os.ReadFile(d.file(m))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}

		for line := range strings.Lines(string(text)) {
			fields := strings.Split(line, "\t")
			if len(fields) != 4 {
				return nil, fmt.Errorf("%s: %q is not a result", d.file(m), line)
			}
			detail := fmt.Sprintf("%s s [%s] %s", fields[1], fields[2], strings.TrimSpace(fields[3]))
			found[m] = append(found[m], result{status(fields[0]), detail})
		}
	}
	return found, nil
}

// forget deletes the results of these methods.
func (d resultDir) forget(methods []method) error {
	for _, m := range methods {
		if err := os.RemoveAll(d.file(m)); err != nil {
			return err
		}
	}
	return nil
}

// adapterErrors returns what the adapter has reported about itself, in this run or an earlier one.
func (d resultDir) adapterErrors() string {
	path := filepath.Join(string(d), "errors.txt")
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s:\n%.4000s", path, text)
}
