package version

import (
	"regexp"
	"runtime/debug"
	"testing"
)

// Commit and date are known however the binary was built: in a clone, from a version of the module,
// or without either.
func TestBuildNamesItsCommit(t *testing.T) {
	clone := []debug.BuildSetting{
		{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: "7ddd00f1df8b189f44cda891786790af7328f6fe"},
		{Key: "vcs.time", Value: "2026-12-22T03:25:49Z"}, {Key: "vcs.modified", Value: "true"},
	}
	for name, c := range map[string]struct {
		version  string
		settings []debug.BuildSetting
		want     Build
	}{
		"clone": {"v0.0.0-20261222032549-7ddd00f1df8b+dirty", clone,
			Build{Version: development, Commit: "7ddd00f1df8b189f44cda891786790af7328f6fe", Date: "2026-12-22T03:25:49Z", Modified: true}},
		"go install @main": {"v0.0.0-20261222032549-7ddd00f1df8b", nil,
			Build{Version: development, Commit: "7ddd00f1df8b", Date: "2026-12-22T03:25:49Z"}},
		"go install @main, after a tag": {"v1.2.4-0.20261222032549-7ddd00f1df8b", nil,
			Build{Version: development, Commit: "7ddd00f1df8b", Date: "2026-12-22T03:25:49Z"}},
		"go install of a tag": {"v1.2.3", nil, Build{Version: "v1.2.3"}},
		"go run":              {"(devel)", nil, Build{Version: development}},
		"release candidate":   {"v1.2.3-rc.1", nil, Build{Version: "v1.2.3-rc.1"}},
		"neither":             {"", nil, Build{Version: development}},
	} {
		got := read(&debug.BuildInfo{Main: debug.Module{Version: c.version}, Settings: c.settings})
		if got.Go == "" || got.Platform == "" {
			t.Errorf("%s: no toolchain or platform: %+v", name, got)
		}
		got.Go, got.Platform = "", ""
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	if got := read(nil); got.Version != development {
		t.Errorf("without build information: %+v", got)
	}
}

func TestABuildWithoutATagNamesTheComingRelease(t *testing.T) {
	if got := read(nil).Version; !regexp.MustCompile(`^\d+\.\d+\.\d+-dev$`).MatchString(got) {
		t.Errorf("the version is %q: next.txt must hold a number such as 1.2.3", got)
	}
}

func TestAnEmbeddedNodeHasChroniksVersionAndNotTheProgramsOwn(t *testing.T) {
	for want, dep := range map[string]*debug.Module{
		"v1.2.3":                 {Path: module, Version: "v1.2.3"},
		development + "+7ddd00f": {Path: module, Version: "v0.0.0-20261222032549-7ddd00f1df8b"},
		development:              {Path: module, Version: "v0.0.0", Replace: &debug.Module{Path: "../chronik", Version: "(devel)"}},
	} {
		got := read(&debug.BuildInfo{Main: debug.Module{Path: "example.com/shop", Version: "v9.0.0"}, Deps: []*debug.Module{dep},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}}})
		if got.Exact() != want {
			t.Errorf("%+v is called %s, want %s", got, got.Exact(), want)
		}
	}
}
