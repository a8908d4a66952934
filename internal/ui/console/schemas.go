package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// withSchemas calls f with the current contents of the schemas topic, which the user must be allowed to
// read.
func (r *request) withSchemas(f func(*client.Registry) error) error {
	return r.who.registered(func(g *client.Registry) error {
		if err := r.UpdateRegistry(r.ctx, g); err != nil {
			return fmt.Errorf("the topic %s can't be read: %w", client.SchemasTopic, err)
		}
		return f(g)
	})
}

// subjectRow is a subject with one of its versions.
type subjectRow struct {
	*catalog.Version
	Compatibility string `json:"compatibility"`
}

func newSubjectRow(g *client.Registry, v *catalog.Version) subjectRow {
	return subjectRow{v, levelOf(g, v.Subject)}
}

type subjectsPage struct {
	pager
	Subjects []subjectRow
	Level    string // the global compatibility level
	Deleted  int    // the soft-deleted subjects that are not listed
	Enabled  bool   // the node serves the registry
	Register string // a command that registers a first schema
}

var subjectColumns = columns[subjectRow]{
	"name":          by(func(x subjectRow) string { return x.Subject }),
	"type":          by(func(x subjectRow) string { return fmt.Sprint(x.Type()) }),
	"compatibility": by(func(x subjectRow) string { return x.Compatibility }),
	"version":       by(func(x subjectRow) int32 { return x.Version.Version }),
	"id":            by(func(x subjectRow) int32 { return x.ID }),
}

// subjects lists the subjects with their latest versions.
func subjects(r *request) (view, error) {
	all := []subjectRow{}
	register := append([]string{"chronik schema register orders-value order.avsc"}, r.Schemas.Flags()...)
	p := subjectsPage{Enabled: r.console.node.RegistryAddr() != "", Register: strings.Join(register, " ")}
	err := r.withSchemas(func(g *client.Registry) error {
		p.Level = levelOf(g, "")
		for _, name := range g.Subjects() {
			if v := g.Latest(name); v != nil {
				all = append(all, newSubjectRow(g, v))
			} else if versions := g.Versions(name); len(versions) > 0 && r.FormValue("deleted") != "" {
				all = append(all, newSubjectRow(g, versions[len(versions)-1]))
			} else {
				p.Deleted++
			}
		}
		return nil
	})
	if err != nil || wantsJSON(r.Request) {
		return view{Data: all}, err
	}
	subjectColumns.sort(r, all)
	p.Subjects, p.pager = paged(r, all, func(s subjectRow) string { return s.Subject })
	return view{Title: "Schemas", Nav: "Schemas", Data: p}, nil
}

type subjectPage struct {
	Shown    subjectRow
	Versions []*catalog.Version
	Against  *catalog.Version // nil for the first version
	Lines    []diffLine
}

// Deleted reports whether all versions are soft-deleted.
func (p subjectPage) Deleted() bool { return len(catalog.Live(p.Versions)) == 0 }

// subject shows a version, with its differences from another one: by default the latest, and the
// one before it.
func subject(r *request) (view, error) {
	name := r.FormValue("name")
	var p subjectPage
	err := r.withSchemas(func(g *client.Registry) error {
		named := func(parameter string) *catalog.Version {
			n, _ := strconv.ParseInt(r.FormValue(parameter), 10, 32) // there is no version 0
			return g.Version(name, int32(n))
		}
		if p.Versions = slices.Clone(g.Versions(name)); len(p.Versions) == 0 {
			return notFound("there is no subject %q", visible(name))
		}
		for _, parameter := range []string{"version", "against"} {
			if text := r.FormValue(parameter); text != "" && named(parameter) == nil {
				return notFound("%s has no version %q", visible(name), visible(text))
			}
		}
		v := cmp.Or(named("version"), g.Latest(name), p.Versions[len(p.Versions)-1])
		p.Shown, p.Against = newSubjectRow(g, v), named("against")
		if i := slices.Index(p.Versions, v); p.Against == nil && i > 0 {
			p.Against = p.Versions[i-1]
		}
		return nil
	})
	if err != nil || wantsJSON(r.Request) {
		return view{Data: p.Shown}, err
	}
	p.Lines = r.differences(p.Against, p.Shown.Version)
	return view{Title: visible(name), Nav: "Schemas", Data: p}, nil
}

// differences returns the lines of a version with its differences from another one, which may be nil.
func (r *request) differences(before, after *catalog.Version) []diffLine {
	lines := func(v *catalog.Version) []string {
		text := string(unescapeUnicode([]byte(client.SchemaText(v)), false))
		if len(text) > maxShown {
			r.Note("This is the first megabyte. chronik schema show prints all of it.")
		}
		return strings.Split(strings.TrimSpace(text[:min(len(text), maxShown)]), "\n")
	}
	return diff(lines(cmp.Or(before, after)), lines(after))
}

// diffLine is a line that is added (+), removed (-) or kept.
type diffLine struct{ Sign, Text string }

// maxDiffCells bounds the table of diff. Larger changes are shown as one replacement.
const maxDiffCells = 4 << 20

// diff keeps a longest common subsequence of lines. The comma at the end of a line does not count.
func diff(before, after []string) (out []diffLine) {
	same := func(i, j int) bool { return strings.TrimSuffix(before[i], ",") == strings.TrimSuffix(after[j], ",") }
	start, n, m := 0, len(before), len(after)
	for ; start < min(n, m) && same(start, start); start++ {
		out = append(out, diffLine{"", after[start]})
	}
	for start < min(n, m) && same(n-1, m-1) {
		n, m = n-1, m-1
	}
	var common []uint16 // at cell(i, j), the length for before[i:n] and after[j:m]
	cell := func(i, j int) int { return (i-start)*(m-start+1) + j - start }
	if cell(n, m) < maxDiffCells {
		common = make([]uint16, cell(n, m)+1)
	}
	for i := n - 1; i >= start && common != nil; i-- {
		for j := m - 1; j >= start; j-- {
			if common[cell(i, j)] = max(common[cell(i+1, j)], common[cell(i, j+1)]); same(i, j) {
				common[cell(i, j)] = common[cell(i+1, j+1)] + 1
			}
		}
	}
	for i, j := start, start; i < len(before) || j < len(after); {
		switch {
		case i >= n && j >= m, i < n && j < m && same(i, j):
			out, i, j = append(out, diffLine{"", after[j]}), i+1, j+1
		case i < n && (j == m || common == nil || common[cell(i+1, j)] >= common[cell(i, j+1)]):
			out, i = append(out, diffLine{"-", before[i]}), i+1
		default:
			out, j = append(out, diffLine{"+", after[j]}), j+1
		}
	}
	return out
}

// encode serializes the JSON in some parts of a record with the latest schemas of the topic's subjects, if there are any.
// The record stays unchanged if the user may not read the schemas.
func (r *request) encode(rec *kgo.Record, parts []records.Part) error {
	err := r.withSchemas(func(g *client.Registry) error {
		for _, part := range parts {
			v, b := g.Latest(part.Subject(rec.Topic)), part.Of(&rec.Key, &rec.Value)
			if v == nil || *b == nil {
				continue
			}
			of, err := g.Parse(v)
			if err == nil {
				*b, err = of.Encode(uint32(v.ID), *b)
			}
			if err != nil {
				return badRequest("the %s must be JSON that fits version %d of %s: %w", part, v.Version, visible(v.Subject), err)
			}
		}
		return nil
	})
	if refused(err) {
		return nil
	}
	return err
}
