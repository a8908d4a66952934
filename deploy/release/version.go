package main

import (
	"fmt"
	"strings"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// nextFile holds the number of the coming release.
const nextFile = "internal/base/version/next.txt"

// releaseVersion returns the version of the packages, the image and the chart, given the version
// that Go has built into the program and the number of the coming release.
//
// A commit with a tag has that tag. Any other has the coming release with the commit's time and
// hash, as in 1.3.0-dev.20261222032549-7ddd00f1df8b. Without those, dnf and Kubernetes would take
// all development builds for the same, and never replace one by the next.
func releaseVersion(built, next string) (string, error) {
	if !module.IsPseudoVersion(built) {
		return built, nil
	}
	if semver.Compare(built, "v"+next) > 0 {
		return "", fmt.Errorf("%s is released already: write the number of the coming release into %s", next, nextFile)
	}
	version := next + "-dev." + built[len(built)-len("20261222032549-7ddd00f1df8b"):]
	if semver.Compare(built, "v"+version) > 0 {
		return built, nil // it follows a release candidate, and "dev" would sort before "rc"
	}
	return version, nil
}

// packageVersion sorts as Go's versions do: dpkg and rpm take a version with a tilde for older than
// the same version without its suffix.
func packageVersion(v string) string {
	v = strings.TrimPrefix(v, "v")
	release, before, found := strings.Cut(v, "-")
	if !found {
		return v
	}
	return release + "~" + strings.ReplaceAll(before, "-", ".")
}
