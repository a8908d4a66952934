// Package version knows which build of Chronik runs.
package version

import (
	"regexp"
	"runtime"
	"runtime/debug"
	"time"
)

// Build describes the origin of a binary. Its JSON names are printed by chronik version -o json.
type Build struct {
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

// This returns the build that runs.
func This() Build {
	info, _ := debug.ReadBuildInfo()
	return read(info)
}

// pseudoVersion matches the end of the versions that Go gives to commits without a tag: their time
// and the start of their hash.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+.*)?$`)

// read takes commit and date from the repository that the binary was built in. A binary that go
// install has built from a version of the module has no such entries, but the version tells both.
func read(info *debug.BuildInfo) Build {
	b := Build{Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info == nil {
		return b
	}
	if info.Main.Version != "" {
		b.Version = info.Main.Version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	if m := pseudoVersion.FindStringSubmatch(b.Version); m != nil && b.Commit == "" {
		if at, err := time.Parse("20060102150405", m[1]); err == nil {
			b.Commit, b.Date = m[2], at.Format(time.RFC3339)
		}
	}
	return b
}
