// Package version reports the version and build information of the running binary.
package version

import (
	"cmp"
	_ "embed"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

const module = "github.com/chronik-go/chronik"

// next is the number of the coming release. It has a file of its own, because deploy/release, which
// is in another module, reads it too.
//
//go:embed next.txt
var next string

// development is the version of every build whose commit has no tag.
var development = strings.TrimSpace(next) + "-dev"

// Build describes the origin of a binary. Its JSON names are printed by chronik version -o json.
type Build struct {
	// Version is the tag of the commit (v1.2.3), or else names the coming release (1.3.0-dev).
	Version string `json:"version"`
	// Commit is the commit's hash, or its first 12 digits if the binary was built from a module
	// without its repository.
	Commit string `json:"commit,omitempty"`
	// Date is the time of the commit, in UTC.
	Date string `json:"date,omitempty"`
	// Modified says that there were changes that belong to no commit.
	Modified bool   `json:"modified,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// This returns the build of the running binary.
func This() Build {
	info, _ := debug.ReadBuildInfo()
	return read(info)
}

// Exact returns the version in a form that distinguishes development builds, if their commits are known:
// 1.3.0-dev+7ddd00f. Nodes report this form, so that an unfinished upgrade shows.
func (b Build) Exact() string {
	if b.Version != development || b.Commit == "" {
		return b.Version
	}
	return b.Version + "+" + b.Commit[:min(7, len(b.Commit))]
}

// pseudoVersion matches the end of the versions that Go gives to commits without a tag: their time
// and the start of their hash.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+.*)?$`)

// read takes commit and date from the repository that the binary was built in. A binary that go
// install has built from a version of the module has no such entries, but the version tells both.
func read(info *debug.BuildInfo) Build {
	b := Build{Version: development, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info == nil {
		return b
	}
	version, settings := info.Main.Version, info.Settings
	for _, dep := range info.Deps {
		if dep.Path == module { // the main module and its repository are another program's
			version, settings = cmp.Or(dep.Replace, dep).Version, nil
		}
	}
	if m := pseudoVersion.FindStringSubmatch(version); m != nil {
		if at, err := time.Parse("20060102150405", m[1]); err == nil {
			b.Commit, b.Date = m[2], at.Format(time.RFC3339)
		}
	} else if strings.HasPrefix(version, "v") {
		b.Version = version
	}
	for _, s := range settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}
