package internal

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"
)

// longComments returns the numbers of the comment lines with more than 100 columns; a tab has four.
// Directives, indented examples and the output of an Example may be longer.
func longComments(src []byte) (lines []int) {
	text := strings.Split(string(src), "\n")
	file := token.NewFileSet().AddFile("", -1, len(src))
	var s scanner.Scanner
	s.Init(file, src, nil, scanner.ScanComments)
	for pos, tok, lit := s.Scan(); tok != token.EOF; pos, tok, lit = s.Scan() {
		if tok != token.COMMENT || !strings.HasPrefix(lit, "// ") || strings.HasPrefix(lit, "// Output:") {
			continue
		}
		line := text[file.Line(pos)-1]
		if strings.TrimSpace(line) == lit && utf8.RuneCountInString(line)+3*strings.Count(line, "\t") > 100 {
			lines = append(lines, file.Line(pos))
		}
	}
	return lines
}

func TestCommentLinesHaveAtMost100Columns(t *testing.T) {
	fits, long := "// "+strings.Repeat("x", 97), "\t// "+strings.Repeat("x", 94)
	if got := longComments([]byte(fits + "\n" + long + "\n")); len(got) != 1 || got[0] != 2 {
		t.Fatalf("of a line that fits and one that does not, these are too long: %v", got)
	}
	root, _ := moduleRoot(t)
	for _, dir := range []string{"internal", "cmd", "bench", "test", "chroniktest"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, ".pb.go") {
				return err
			}
			src, err := os.ReadFile(path)
			for _, line := range longComments(src) {
				t.Errorf("%s:%d: the comment has more than 100 columns", path, line)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
