package console

import (
	"bytes"
	"encoding/hex"
	"html/template"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/search"
)

const (
	// maxCell is how many bytes of a field a row keeps, and maxEvent how many bytes of an event type it shows.
	maxCell, maxEvent = 400, 20
	// matchContext is how many bytes a row shows before the match of a text search at most.
	matchContext = 24
	// At most maxOffered fields are offered as columns. They come from the first offerRows rows.
	maxOffered, offerRows = 100, 10
)

// summary has the parts of a record that its row shows. They are taken from the whole record, because an envelope alone
// may be longer than what a list keeps.
type summary struct {
	Event     string
	Excerpt   bool // data begins near the match of a text search
	Unwrapped bool // payload lacks Connect's schema
	key, data piece
	payload   piece // for the opened row
	cells     []piece
}

// piece is a copy of the beginning of some bytes.
type piece struct {
	bytes []byte
	cut   bool
}

func pieceOf(b []byte, most int) piece {
	return piece{bytes.Clone(b[:min(len(b), most)]), len(b) > most}
}

// summarize returns the summary of a decoded record. wanted may be nil.
func summarize(stored *kgo.Record, fields []search.Field, wanted *search.Search) summary {
	rec := search.Readable(stored)
	value := search.Unwrap(rec.Value)
	for _, h := range rec.Headers {
		if h.Key == "ce_type" { // The binary mode of CloudEvents has the envelope in headers.
			value.Event = string(h.Value)
		}
	}
	from := excerptStart(value.Data, wanted.Index(value.Data))
	s := summary{
		Event:     strings.Clone(value.Event[:min(len(value.Event), maxCell)]),
		Excerpt:   from > 0,
		Unwrapped: len(value.Payload) < len(rec.Value),
		key:       pieceOf(search.Unwrap(rec.Key).Data, clipped),
		data:      pieceOf(value.Data[from:], clipped),
		payload:   pieceOf(value.Payload, clipped),
	}
	for _, f := range fields {
		content := f.In(rec)
		if content == nil { // It may be a part of a logical value, such as a decimal's scale.
			content = f.In(stored)
		}
		s.cells = append(s.cells, pieceOf(content, maxCell))
	}
	return s
}

// excerptStart returns where a row must begin to show the match at an index, if possible at the start of a JSON member.
func excerptStart(b []byte, match int) int {
	if match <= matchContext || !utf8.Valid(b) {
		return 0
	}
	from := match - matchContext
	from += bytes.LastIndexAny(b[from:match], ",{") + 1
	for from < len(b) && !utf8.RuneStart(b[from]) {
		from++
	}
	return from
}

// row is a record in a list.
type row struct {
	client.Clipped
	summary
	Text     string // of the value, on one line
	Kind     string // text, hex or null
	Cells    []fieldCell
	Withheld string // see client.Cluster.Withheld
	display  display
}

type fieldCell struct{ Name, Text string }

// newRow returns the row of a record whose Summary was made for fields.
func newRow(r client.Clipped, fields []search.Field, d display) row {
	out := row{Clipped: r, summary: r.Summary.(summary), display: d}
	out.Text, out.Kind = preview(out.data.bytes, out.data.cut)
	for i, content := range out.cells {
		c := fieldCell{Name: fields[i].Name}
		if content.bytes != nil {
			c.Text, _ = preview(content.bytes, content.cut)
		}
		out.Cells = append(out.Cells, c)
	}
	return out
}

// Link returns the URL of a page about the record.
func (r row) Link(to string) template.URL { return recordLink(r.display, to, r.Record) }

// MayProduce reports whether the user may produce the record again. Rows are also sent without a page and its frame.
func (r row) MayProduce() bool { return r.display.mayProduce }

func recordLink(d display, to string, rec *kgo.Record, more ...any) template.URL {
	return d.Link(to, append(more, "name", rec.Topic, "partition", rec.Partition, "offset", rec.Offset)...)
}

// ShortEvent returns the end of a long event type, because types begin with a domain name that they all share.
func (r row) ShortEvent() string {
	name := r.Event
	for len(name) > maxEvent && strings.Count(name, ".") > 1 {
		_, name, _ = strings.Cut(name, ".")
	}
	return name
}

// KeyText returns the key for display.
func (r row) KeyText() string {
	if _, kind := preview(r.key.bytes, r.key.cut); kind == "hex" {
		return hex.EncodeToString(r.key.bytes)
	}
	return string(unescapeUnicode(r.key.bytes, r.key.cut))
}

// Opened returns the value as the opened row shows it.
func (r row) Opened() template.HTML {
	text, kind := whole(r.payload.bytes, r.payload.cut)
	if kind == "JSON" && len(text) > 4*clipped { // it is mostly indentation
		text, kind = string(unescapeUnicode(r.payload.bytes, r.payload.cut)), "text"
	} else if r.payload.cut && kind == "text" && strings.HasPrefix(text, "{") {
		kind = "JSON"
	}
	return coloured(text, kind)
}

// Columns returns the number of the row's cells, all of which the opened record spans.
func (r row) Columns() int {
	const fixed = 6 // time, partition, offset, key, value and size
	return fixed + len(r.Cells)
}

// ShownHeaders returns the headers for display.
func (r row) ShownHeaders() []header { return headersOf(r.Record) }

// More returns the text of the link to the record's own page.
func (r row) More() string {
	switch {
	case r.Unwrapped && !r.payload.cut:
		return "Show the whole record with its schema"
	case r.Partial || len(r.Headers) > maxHeaders:
		return "This is only the beginning: show the whole record"
	}
	return "Show on its own page"
}

// Offered returns the fields of the page's records that are not chosen as columns yet.
func (p recordsPage) Offered() (names []string) {
	for _, r := range p.Records[:min(len(p.Records), offerRows)] {
		for _, name := range search.FieldNames(&kgo.Record{Key: r.key.bytes, Value: r.payload.bytes, Headers: r.Headers}) {
			if len(names) == maxOffered {
				return names
			}
			if len(name) <= maxCell && !slices.Contains(names, name) && !hasField(p.Columns, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
