package console

import (
	"compress/gzip"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/records/serde"
)

// functions returns the functions that templates can call. They format times in zone.
func functions(zone *time.Location, at Node) template.FuncMap {
	return template.FuncMap{
		"n": count, "size": size, "text": visible, "path": path, "join": strings.Join, "list": client.List,
		"time":      func(t time.Time) string { return t.In(zone).Format("2006-01-02 15:04:05.000") },
		"zone":      func() string { return zoneName(zone) },
		"day":       func(t time.Time) string { return t.In(zone).Format("2006-01-02") },
		"clock":     func(t time.Time) string { return t.In(zone).Format("15:04:05.000") },
		"minute":    func(t time.Time) string { return t.In(zone).Format("15:04") },
		"addressed": func(command string) string { return addressed(command, at.ClientAddr()) },
		"size64":    func(n int) string { return size(int64(n)) },
		"source":    sourceName, "missing": missing,
		"parameters": parameters, "formats": serde.All, "levels": change.CompatibilityLevels,
		"lines": lines, "coloured": coloured, "lower": strings.ToLower, "state": state, "host": hostOf, "clip": clip,
		"number": func(head string) bool { return strings.HasSuffix(head, "#") },
		"label":  func(head string) string { return strings.TrimSuffix(head, "#") },
		"plural": func(n any, one, many string) string {
			if s := count(n); s != "1" {
				return s + " " + many
			}
			return "1 " + one
		},
		"lag": func(sum int64, unknown int) string {
			switch {
			case sum < 0:
				return "unknown"
			case unknown > 0:
				return "at least " + count(sum)
			}
			return count(sum)
		},
		"percent": func(part, whole int64) int64 {
			if whole <= 0 {
				return 0
			}
			return part * 100 / whole
		},
		"sub": func(a, b int64) int64 { return a - b },
	}
}

// state writes the state of a group in words.
func state(s string) string {
	if w, ok := map[string]string{"PreparingRebalance": "Rebalancing", "CompletingRebalance": "Rebalancing",
		"NotReady": "Not ready", "Assigning": "Rebalancing", "Reconciling": "Rebalancing",
		"Stable": "Reading", "Empty": "No members", "": "–"}[s]; ok {
		return w
	}
	return s
}

func zoneName(z *time.Location) string {
	if z == time.UTC {
		return "UTC"
	}
	name, _ := time.Now().In(z).Zone()
	return name
}

// count writes a whole number with commas, and a dash if it is negative, which means unknown.
func count(v any) string {
	s := fmt.Sprint(v)
	if strings.HasPrefix(s, "-") {
		return "–"
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// size writes a number of bytes in decimal units, and a dash if it is negative.
func size(n int64) string {
	if n < 0 {
		return "–"
	}
	return humanize.Bytes(uint64(n))
}

// visible replaces control and formatting characters, such as U+202E, with visible symbols.
func visible(s string) string {
	if !strings.ContainsFunc(s, hidden) && strings.ToValidUTF8(s, "") == s {
		return s
	}
	var b strings.Builder
	for _, r := range strings.ToValidUTF8(s, "\ufffd") {
		switch {
		case r < 0x20:
			b.WriteRune(0x2400 + r) // the picture of the control character
		case hidden(r):
			fmt.Fprintf(&b, "⟨U+%04X⟩", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// clip writes a name for a cell of the class "clip". If the cell is too narrow, the browser leaves out the name's middle, because
// similar names differ at their end. The style sheet reserves the width of clipEnd characters.
func clip(name string) template.HTML {
	const clipEnd = 12

	text := []rune(visible(name))
	if len(text) <= 2*clipEnd {
		return template.HTML(template.HTMLEscapeString(string(text)))
	}

	start := template.HTMLEscapeString(string(text[:len(text)-clipEnd]))
	end := template.HTMLEscapeString(string(text[len(text)-clipEnd:]))
	return template.HTML(`<span class="start">` + start + `</span>` + end)
}

// lines is visible for a text with several lines.
func lines(s string) string {
	all := strings.Split(s, "\n")
	for i, l := range all {
		all[i] = strings.ReplaceAll(visible(strings.TrimSuffix(l, "\r")), "\u2409", "\t")
	}
	return strings.Join(all, "\n")
}

// hidden reports whether r is an invisible character that visible replaces.
func hidden(r rune) bool { return printable.Invisible(r) }

// path returns the URL of a page with parameters: path "/topic" "name" $name. Names are
// parameters and not parts of the path, because browsers resolve ".." there.
func path(to string, pairs ...any) template.URL {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if v := fmt.Sprint(pairs[i+1]); v != "" {
			q.Add(fmt.Sprint(pairs[i]), v)
		}
	}
	if len(q) == 0 {
		return template.URL(to)
	}
	return template.URL(to + "?" + q.Encode())
}

// sentence returns an error as a sentence.
func sentence(err error) string {
	s := err.Error()
	if code, ok := errors.AsType[*kerr.Error](err); ok { // the message after the error code's name says the same
		s = strings.Replace(s, code.Message+": ", "", 1)
	}
	if s == "" {
		return s
	}
	if s[0] >= 'a' && s[0] <= 'z' && !strings.ContainsAny(strings.SplitN(s, " ", 2)[0], "_-.:0123456789") {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	if !strings.HasSuffix(s, ".") && !strings.Contains(s, "\n") {
		s += "."
	}
	return s
}

// send sends a body, compressed if the browser accepts gzip.
func send(w http.ResponseWriter, r *http.Request, status int, body []byte) {
	h := w.Header()
	h.Add("Vary", "Accept, Accept-Encoding, Cookie")
	if len(body) < 1000 || !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Length", strconv.Itoa(len(body)))
		w.WriteHeader(status)
		_, _ = w.Write(body)
		return
	}
	h.Set("Content-Encoding", "gzip")
	w.WriteHeader(status)
	z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed)
	_, _ = z.Write(body)
	_ = z.Close()
}
