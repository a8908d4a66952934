// Package manual runs the commands and examples of README.md and the manual.
package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

const root = "../../.."

// bound is the timeout of a command. It is only used up if something is wrong.
const bound = 3 * time.Minute

// built is the directory that holds chronik and chronik-server for all tests.
var built string

func TestMain(m *testing.M) {
	os.Exit(harness.RunTests(m, func(server string) { built = filepath.Dir(server) }, "chronik"))
}

// block is a piece of code in a page.
type block struct {
	language, code string
	heading        string // of the section that it stands in
	file           string // the name to save it under, if the page gives one
	prints         string // the block that follows at once and has no language
	after          string // the text up to the next block
}

var (
	fences   = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```\n(.*?)(?:(?:^```)|\\z)")
	headings = regexp.MustCompile(`(?m)^#+ (.*)`)
	saveAs   = regexp.MustCompile("[Ss]ave\\sthis\\sas\\s`([^`]+)`:\\s*$")
)

func blocks(t *testing.T, page string) (out []block) {
	t.Helper()
	text := read(t, page)
	before, heading := "", ""
	for {
		at := fences.FindStringSubmatchIndex(text)
		if at == nil {
			return out
		}
		before += text[:at[0]]
		for _, m := range headings.FindAllStringSubmatch(before, -1) {
			heading = m[1]
		}
		b := block{language: text[at[2]:at[3]], code: text[at[4]:at[5]], after: text[at[6]:at[7]], heading: heading}
		if m := saveAs.FindStringSubmatch(before); m != nil {
			b.file = m[1]
		}
		if b.language == "" && before == "\n" && len(out) > 0 {
			out[len(out)-1].prints, out[len(out)-1].after = b.code, b.after
		} else {
			out = append(out, b)
		}
		before, text = b.after, text[at[7]:]
	}
}

// section returns the blocks below a heading of a page. There is at least one.
func section(t *testing.T, page, heading string) (out []block) {
	t.Helper()
	for _, b := range blocks(t, page) {
		if b.heading == heading {
			out = append(out, b)
		}
	}
	if out == nil {
		t.Fatalf("%s has no code below the heading %q", page, heading)
	}
	return out
}

// read returns the text of a file of the repository.
func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
