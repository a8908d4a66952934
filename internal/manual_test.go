package internal

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testNames returns the tests and fuzz targets of the module.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	have := map[string]bool{}
	decl := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		src, err := os.ReadFile(path)
		for _, m := range decl.FindAllSubmatch(src, -1) {
			have[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return have
}

// TestRulesNameTestsThatExist finds pages of the manual that name a test which has been renamed or
// removed.
func TestRulesNameTestsThatExist(t *testing.T) {
	have := testNames(t)
	name := regexp.MustCompile("`((?:Test|Fuzz)\\w+)`")
	for path, text := range manual(t) {
		for _, m := range name.FindAllStringSubmatch(text, -1) {
			if !have[m[1]] {
				t.Errorf("%s names %s, which does not exist", path, m[1])
			}
		}
	}
}

// TestLinksOfTheManualLeadSomewhere checks links between files of the repository, and the headings
// that they name.
func TestLinksOfTheManualLeadSomewhere(t *testing.T) {
	pages := manual(t)
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	codeBlock := regexp.MustCompile("(?ms)^```.*?^```")
	for path, text := range pages {
		for _, m := range link.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, heading, _ := strings.Cut(m[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", path, m[1], err)
				continue
			}
			if heading != "" && !headings(pages[target])[heading] {
				t.Errorf("%s links to %s, and there is no such heading", path, m[1])
			}
		}
	}
}

// TestReadmeHasEveryPage keeps the index in docs/README.md complete, and within reach of README.md.
func TestReadmeHasEveryPage(t *testing.T) {
	const index = "../docs/README.md"
	pages := manual(t)
	if !strings.Contains(pages["../README.md"], "](docs/README.md)") {
		t.Error("README.md has no link to docs/README.md")
	}
	for path := range pages {
		name, inDocs := strings.CutPrefix(path, "../docs/")
		if inDocs && path != index && !strings.Contains(pages[index], "]("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// TestLogLinesOfTheManualExist checks the log lines that the manual explains: rows of tables that
// begin with the text of a line, in which … stands for what differs from line to line.
func TestLogLinesOfTheManualExist(t *testing.T) {
	var code strings.Builder
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		src, err := os.ReadFile(path)
		code.Write(src)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	joined := regexp.MustCompile(`"\s*\+\s*"`).ReplaceAllString(code.String(), "") // strings that take several lines
	text := regexp.MustCompile("`([^`]+ [^`]+)`")
	pages, found := manual(t), 0
	for _, path := range []string{"../docs/troubleshooting.md", "../docs/data-corruption.md"} {
		for line := range strings.Lines(pages[path]) {
			first, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " | ")
			if first == line || !strings.HasPrefix(line, "| `") {
				continue
			}
			for _, m := range text.FindAllStringSubmatch(first, -1) {
				for part := range strings.SplitSeq(m[1], "…") {
					found++
					if part = strings.Trim(part, " :()"); !strings.Contains(joined, part) {
						t.Errorf("%s explains the log line %q, which no code writes", path, part)
					}
				}
			}
		}
	}
	if found < 25 {
		t.Errorf("only %d log lines found in the manual", found)
	}
}

// manual returns the text of README.md, CONTRIBUTING.md, SECURITY.md and every page below docs, by path.
func manual(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob("../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	internals, err := filepath.Glob("../docs/internals/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{}
	for _, path := range slices.Concat(paths, internals, []string{"../README.md", "../CONTRIBUTING.md", "../SECURITY.md"}) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		pages[path] = string(text)
	}
	return pages
}

// headings returns the anchors that GitHub gives to the headings of a page: lower case, without
// punctuation, with a hyphen for each space. Lines of code blocks that begin with # count as
// headings as well.
func headings(text string) map[string]bool {
	anchors := map[string]bool{}
	drop := regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(text, -1) {
		anchors[strings.ReplaceAll(drop.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
	}
	return anchors
}

// These commands only show their plans without --execute.
func TestTheManualsStepsAct(t *testing.T) {
	step := regexp.MustCompile("(?:cluster remove (?:\\d+|OLD)|group seek \\w+ -|topic trim )[^`\n]*")
	for path, text := range manual(t) {
		for _, m := range step.FindAllString(text, -1) {
			synopsis := strings.HasSuffix(m, "POSITION")
			if strings.HasPrefix(path, "../docs/") && !synopsis && !strings.Contains(m, "--execute") {
				t.Errorf("%s: `%s` lacks --execute", path, m)
			}
		}
	}
}
