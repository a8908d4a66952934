package console

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/search"
)

const (
	// maxExports is how many exports a node makes at a time, and exportTime how long each may take.
	maxExports = 4
	exportTime = 10 * time.Minute
)

// export sends the committed matches of all pages of a search as a file: JSON lines, or CSV.
func (c *Console) export(w http.ResponseWriter, hr *http.Request) {
	c.with(w, hr, func(r *request) {
		select {
		case c.exports <- struct{}{}:
			defer func() { <-c.exports }()
		case <-r.ctx.Done():
			r.ctx = hr.Context() // the cluster is not at fault
			c.fail(w, r, failure{http.StatusTooManyRequests,
				errors.New("this node is busy with other exports: try again later, or use chronik consume --where")})
			return
		}
		ctx, cancel := context.WithTimeout(hr.Context(), exportTime)
		defer cancel()
		defer context.AfterFunc(c.pool.ctx, cancel)()
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(exportTime + requestTime))
		file := &attachment{w: w, r: r}
		switch err := file.fill(ctx); {
		case err != nil && file.begun:
			panic(http.ErrAbortHandler) // abort the download, so that a partial file does not look complete
		case err != nil:
			r.ctx = hr.Context()
			c.fail(w, r, err)
		}
	})
}

// attachment is an HTTP response that becomes a file download at its first write. Until then, the handler can still
// send an error page instead.
type attachment struct {
	w          http.ResponseWriter
	r          *request
	name, kind string
	begun      bool
}

func (a *attachment) Write(b []byte) (int, error) {
	if !a.r.console.still(a.r) {
		return 0, failure{http.StatusUnauthorized, errors.New("the session has ended")}
	}
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", a.kind)
		a.w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", a.name))
	}
	return a.w.Write(b)
}

func (a *attachment) fill(ctx context.Context) error {
	s, err := newSelection(ctx, a.r)
	if err != nil {
		return err
	}
	out, format := bufio.NewWriterSize(a, 64<<10), cmp.Or(a.r.FormValue("format"), "jsonl")
	a.name, a.kind = s.topic.Name+"."+format, "application/x-ndjson"
	write := func(rec *kgo.Record) error { return json.NewEncoder(out).Encode(client.NewRecord(rec)) }
	if format == "csv" {
		columns := s.decoder.fields(s.wanted)
		a.kind = "text/csv; charset=utf-8"
		write = func(rec *kgo.Record) error { return writeRow(out, rec, columns) }
		_, _ = out.WriteString("\ufefftime,partition,offset,key,value,headers") // Excel needs the byte-order mark
		for _, f := range columns {
			_, _ = out.WriteString("," + cell([]byte(f.Name)))
		}
		_, _ = out.WriteString("\r\n")
	} else if format != "jsonl" {
		return badRequest("the format is jsonl or csv, not %q", visible(format))
	}
	found := false
	err = a.r.Export(ctx, s.query, requestTime, func(rec *kgo.Record) error {
		found = true
		return write(rec)
	})
	if errors.Is(err, client.ErrHidden) {
		return failure{http.StatusConflict, err}
	}
	if err != nil {
		return err
	}
	if !found && s.wanted != nil && len(s.wanted.Doubts()) > 0 {
		reasons := s.wanted.Doubts()
		if missing := s.decoder.missingPermission(); missing != nil {
			reasons = append(reasons, missing.Error)
		}
		return badRequest("the search finds nothing. %s", visible(strings.Join(reasons, " ")))
	}
	if _, err := a.Write(nil); err != nil { // send a file even if nothing matched
		return err
	}
	return out.Flush()
}

func writeRow(w io.Writer, rec *kgo.Record, columns []search.Field) error {
	var headers []byte
	if len(rec.Headers) > 0 {
		headers, _ = json.Marshal(client.NewRecord(rec).Headers) // strings and bytes always marshal
	}
	cells := []string{cell(rec.Key), cell(rec.Value), cell(headers)}
	for _, f := range columns {
		cells = append(cells, cell(f.In(rec)))
	}
	_, err := fmt.Fprintf(w, "%s,%d,%d,%s\r\n", rec.Timestamp.UTC().Format("2006-01-02T15:04:05.000Z"), rec.Partition,
		rec.Offset, strings.Join(cells, ","))
	return err
}

const (
	// formulaSigns make a spreadsheet run a cell as a formula.
	formulaSigns = "=+@＝＋－＠-"
	// otherSeparators end a cell in a spreadsheet that does not separate with commas. It ignores our quotes, because
	// they are not at the start of its cells.
	otherSeparators = ";\t\r\n"
)

// innerFormula matches such a separator, and the start of a formula after it.
var innerFormula = regexp.MustCompile(`([` + otherSeparators + `])([\pZ\v\f\x85"]*[` + formulaSigns + `])`)

// cell writes bytes for CSV. An apostrophe keeps a spreadsheet from running text as a formula.
func cell(b []byte) string {
	text := string(b)
	switch start := strings.TrimSpace(text); {
	case b == nil:
		return ""
	case !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0:
		text = "base64:" + base64.StdEncoding.EncodeToString(b)
	case strings.IndexAny(start, formulaSigns) == 0 && !json.Valid(b): // a negative number is harmless
		text = "'" + text
	}

	if strings.ContainsAny(text, otherSeparators) {
		text = innerFormula.ReplaceAllString(text, "$1'$2")
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}
