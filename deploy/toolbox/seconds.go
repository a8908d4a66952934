//go:build unix

package main

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"mvdan.cc/sh/v3/syntax"
)

// The interpreter lacks Bash's SECONDS, and it copies variables for pipelines, so no variable can change by itself. Scripts are
// therefore rewritten: the variable holds only a difference to the shell's age, and each use adds the age.
const (
	clockPath   = "/dev/shell/age"     // This file has the shell's age in seconds.
	adaptedPath = "/dev/shell/adapted" // Below this directory, files have been through adaptSeconds.
	readClock   = "$(<" + clockPath + ")"
	readSeconds = "$((${SECONDS:-0}+" + readClock + "))"
)

var started = time.Now()

// secondsAsVariable matches assignments that no timer gets, such as SECONDS=0.5, SECONDS=5s and SECONDS*=2.
var secondsAsVariable = regexp.MustCompile(`\bSECONDS(=["']?(\d*\.\d|\d+[a-z])| *[*/%]=)`)

// splice replaces a part of a script.
type splice struct {
	from, to syntax.Pos
	text     string
}

// adaptSeconds rewrites the uses of SECONDS. It returns a script with syntax errors unchanged, and also one that uses
// SECONDS as an ordinary variable, as scripts for other shells may.
func adaptSeconds(text string) string {
	script, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil || secondsAsVariable.MatchString(text) {
		return text
	}
	var all []splice
	syntax.Walk(script, func(node syntax.Node) bool {
		all = append(all, secondsIn(node)...)
		return true
	})
	slices.SortStableFunc(all, func(a, b splice) int { return cmp.Compare(a.from.Offset(), b.from.Offset()) })
	for _, s := range slices.Backward(all) {
		text = text[:s.from.Offset()] + s.text + text[s.to.Offset():]
	}
	return text
}

// secondsIn returns the changes for one node, without those for the nodes within it.
func secondsIn(node syntax.Node) []splice {
	switch n := node.(type) {
	case *syntax.ParamExp:
		if n.Param != nil && n.Param.Value == "SECONDS" && !n.Length {
			return []splice{{n.Pos(), n.End(), readSeconds}}
		}
	case *syntax.Assign:
		if n.Name != nil && n.Name.Value == "SECONDS" && n.Value != nil {
			return secondsSetTo(n.Value)
		}
	case *syntax.BinaryArithm:
		if n.Op == syntax.Assgn && bareSeconds(n.X) != nil {
			return secondsSetTo(n.Y)
		}
		if n.Op == syntax.AddAssgn || n.Op == syntax.SubAssgn {
			return bareSeconds(n.Y)
		}
		return bareSeconds(n.X, n.Y)
	case *syntax.BinaryTest:
		if strings.HasPrefix(n.Op.String(), "-") {
			return bareSeconds(n.X, n.Y)
		}
	case *syntax.ArithmExp:
		return bareSeconds(n.X)
	case *syntax.ArithmCmd:
		return bareSeconds(n.X)
	case *syntax.ParenArithm:
		return bareSeconds(n.X)
	}
	return nil
}

func secondsSetTo(value syntax.Node) []splice {
	return []splice{{value.Pos(), value.Pos(), "$(("}, {value.End(), value.End(), "-" + readClock + "))"}}
}

// bareSeconds returns the changes for numeric operands, which need no dollar sign.
func bareSeconds(operands ...syntax.Node) (all []splice) {
	for _, operand := range operands {
		if word, ok := operand.(*syntax.Word); ok && word.Lit() == "SECONDS" {
			all = append(all, splice{word.Pos(), word.End(), readSeconds})
		}
	}
	return all
}

// adaptSecondsInCall covers the code that the interpreter parses by itself. dir is the shell's working directory.
func adaptSecondsInCall(dir string, args []string) []string {
	if len(args) < 2 {
		return args
	}
	switch args[0] {
	case "eval":
		return []string{"eval", adaptSeconds(strings.Join(args[1:], " "))}
	case "trap":
		args[1] = adaptSeconds(args[1])
	case ".", "source":
		path := args[1]
		if !filepath.IsAbs(path) {
			path = dir + "/" + path
		}
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // A pipe can be read only once.
			break
		}
		if text, err := os.ReadFile(path); err == nil && strings.Contains(string(text), "SECONDS") {
			args[1] = adaptedPath + path
		}
	}
	return args
}

func textFile(text string) io.ReadWriteCloser {
	return struct {
		io.ReadCloser
		io.Writer
	}{io.NopCloser(strings.NewReader(text)), io.Discard}
}
