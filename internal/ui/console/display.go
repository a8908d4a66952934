package console

import (
	"html/template"
	"net/url"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/records/search"
	"github.com/chronik-go/chronik/internal/records/serde"
)

// maxColumns is how many fields a list of records shows as columns.
const maxColumns = 8

// display is how the user wants records to be shown. It is kept in the URL, and links and forms pass it on.
type display struct {
	Schema                 string // a packed given schema
	KeyFormat, ValueFormat serde.Format
	Columns                []search.Field

	mayProduce bool // the user may write to some topic
}

func displayOf(r *request) (display, error) {
	d := display{Schema: r.FormValue("schema"), mayProduce: r.permissions().Produce()}
	if err := d.KeyFormat.Set(r.FormValue("key-format")); err != nil {
		return d, badRequest("%w", err)
	}
	if err := d.ValueFormat.Set(r.FormValue("value-format")); err != nil {
		return d, badRequest("%w", err)
	}
	for _, name := range r.Form["column"] {
		if name = strings.TrimSpace(name); name == "" || hasField(d.Columns, name) {
			continue
		}
		f, err := search.ParseField(name)
		if err != nil {
			return d, badRequest("%w", err)
		}
		if len(d.Columns) == maxColumns {
			return d, badRequest("choose at most %d columns", maxColumns)
		}
		d.Columns = append(d.Columns, f)
	}
	return d, nil
}

func hasField(all []search.Field, name string) bool {
	return slices.ContainsFunc(all, func(f search.Field) bool { return f.Name == name })
}

// fields returns the columns of a list: the chosen ones, and as many searched fields as fit. wanted may be nil.
func (d display) fields(wanted *search.Search) []search.Field {
	all := slices.Clone(d.Columns)
	for _, f := range wanted.Fields() {
		if f.Name != "key" && f.Name != "value" && !hasField(all, f.Name) && len(all) < maxColumns {
			all = append(all, f)
		}
	}
	return all
}

// Decodes reports whether the user has chosen a schema or a format.
func (d display) Decodes() bool {
	return d.Schema != "" || d.KeyFormat.Chosen() || d.ValueFormat.Chosen()
}

// Link is path with the display's parameters.
func (d display) Link(to string, pairs ...any) template.URL {
	pairs = append(pairs, "schema", d.Schema, "key-format", d.KeyFormat, "value-format", d.ValueFormat)
	for _, f := range d.Columns {
		pairs = append(pairs, "column", f.Name)
	}
	return path(to, pairs...)
}

// parameters returns the parameters of a URL for the hidden fields of a form, except those that the form asks for.
func parameters(link template.URL, except ...string) (url.Values, error) {
	_, query, _ := strings.Cut(string(link), "?")
	all, err := url.ParseQuery(query)
	for _, name := range except {
		all.Del(name)
	}
	return all, err
}
