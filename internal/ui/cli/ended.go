package cli

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// reasonTail is how much of a log is searched for the reason, and reasonLength how much of the
// reason is shown.
const (
	reasonTail   = 64 << 10
	reasonLength = 500
)

var errorField = regexp.MustCompile(` error=("(?:[^"\\]|\\.)*")`)

// errorOf returns the error that a line of the log has, or else the whole line.
func errorOf(line string) string {
	var fields struct{ Error string }
	if json.Unmarshal([]byte(line), &fields) == nil && fields.Error != "" {
		return fields.Error
	}
	if m := errorField.FindStringSubmatch(line); m != nil {
		if text, err := strconv.Unquote(m[1]); err == nil {
			return text
		}
	}
	return line
}

// reasonIn returns the line of a server's log that says why the server has ended, "" if none does.
// from is the offset at which this run's lines begin.
func reasonIn(log string, from int64) string {
	f, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer f.Close()
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		from = max(from, size-reasonTail)
	}
	b, err := io.ReadAll(io.NewSectionReader(f, from, reasonTail))
	if err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	// A server prints its fatal error last. The Go runtime prints its own first, before the goroutine
	// stacks.
	for _, says := range []func(string) bool{
		func(l string) bool { return strings.HasPrefix(l, "chronik-server: ") },
		func(l string) bool { return strings.HasPrefix(l, "panic: ") || strings.HasPrefix(l, "fatal error: ") },
		func(l string) bool {
			return strings.Contains(l, "level=ERROR") || strings.Contains(l, `"level":"ERROR"`)
		},
	} {
		for i := len(lines) - 1; i >= 0; i-- {
			if l := strings.TrimSpace(lines[i]); says(l) {
				l = errorOf(strings.TrimPrefix(l, "chronik-server: "))
				return strings.ToValidUTF8(l[:min(len(l), reasonLength)], "")
			}
		}
	}
	return ""
}
