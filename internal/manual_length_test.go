package internal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Words are counted as by wc -w. To make room, cut repetition and narration, never a limit or a reason.
const (
	maxReleaseWords = 800
	maxManualWords  = 61_800
)

func TestEachReleaseHasAShortChangelog(t *testing.T) {
	text, err := os.ReadFile("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}

	releases := strings.Split(string(text), "\n## ")[1:]
	if len(releases) == 0 {
		t.Fatal("the changelog has no releases")
	}
	for _, release := range releases {
		name, _, _ := strings.Cut(release, "\n")

		// Each breaking change must be listed with its step, however many there are.
		words := 0
		for section := range strings.SplitSeq(release, "\n### ") {
			if !strings.HasPrefix(section, "Breaking changes") {
				words += len(strings.Fields(section))
			}
		}
		if words > maxReleaseWords {
			t.Errorf("the changelog of %s has %d words beside its breaking changes, and may have %d", name, words, maxReleaseWords)
		}
	}
}

func TestTheUsersPagesStayShort(t *testing.T) {
	words := 0
	for path, text := range manual(t) {
		if filepath.Dir(path) == filepath.FromSlash("../docs") {
			words += len(strings.Fields(text))
		}
	}

	if words == 0 || words > maxManualWords {
		t.Errorf("docs/*.md have %d words, and may have %d", words, maxManualWords)
	}
}
