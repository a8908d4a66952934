package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// licencesFile has the licences of everything in a program that others have written.
const licencesFile = "THIRD-PARTY-LICENSES"

// licenceName matches the names of files with a licence, or with notices that a licence asks to
// pass on.
var licenceName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([._-].*)?$`)

// licences returns the licences of Go's standard library and of each module that has a package in
// the program in dir. env has the platform's variables.
func (r *release) licences(dir string, env []string) ([]byte, error) {
	cmd := exec.Command("go", "list", "-deps", "-f", `{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}`)
	cmd.Dir, cmd.Env = dir, env
	list, err := outputOf(cmd)
	if err != nil {
		return nil, err
	}
	root, err := output(r.source, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	files := map[string][]string{"Go": {filepath.Join(root, "LICENSE")}} // by module
	for line := range strings.Lines(list) {
		part := strings.Split(strings.TrimSpace(line), "|")
		if len(part) != 3 {
			continue // a package of the standard library, or of Chronik
		}
		found, err := licencesOf(part[1], part[2])
		if err != nil {
			return nil, err
		}
		files[part[0]] = append(files[part[0]], found...)
	}
	return joinLicences(files)
}

// licencesOf returns the files with licences in a package's directory and in those above it, up to
// the module's: a part of a module may have its own.
func licencesOf(module, dir string) (files []string, err error) {
	for {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if !e.IsDir() && licenceName.MatchString(e.Name()) && path.Ext(e.Name()) != ".go" {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
		if dir == module || len(dir) <= len(module) {
			return files, nil
		}
		dir = filepath.Dir(dir)
	}
}

// joinLicences writes the files of each module below its name. A module without a licence is an
// error: releases must not contain it.
func joinLicences(files map[string][]string) ([]byte, error) {
	var out bytes.Buffer
	var errs []error
	out.WriteString("This program contains the works of others, under the licences below.\n")
	modules := make([]string, 0, len(files))
	for m := range files {
		modules = append(modules, m)
	}
	slices.Sort(modules)
	for _, m := range modules {
		all := slices.Compact(slices.Sorted(slices.Values(files[m])))
		if len(all) == 0 {
			errs = append(errs, fmt.Errorf("%s has no licence", m))
		}
		for _, f := range all {
			text, err := os.ReadFile(f)
			if err != nil {
				errs = append(errs, err)
			}
			fmt.Fprintf(&out, "\n%s\n%s: %s\n\n%s\n", strings.Repeat("=", 80), m, filepath.Base(f), bytes.TrimSpace(text))
		}
	}
	return out.Bytes(), errors.Join(errs...)
}
