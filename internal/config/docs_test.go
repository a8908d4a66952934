package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

// TestDocs fails when a page of the manual differs from the tables of this package. With
// CHRONIK_WRITE_DOCS it writes the pages.
func TestDocs(t *testing.T) {
	for name, tables := range map[string]map[string]string{
		"configuration.md": {"Own": ownNames(), "Topics": topicsTable(), "Flags": flagNames(), "Brokers": brokersTable(),
			"Inert": inertTable(t), "Groups": groupsTable()},
		"settings.md": {"Flags": flagsTable()},
	} {
		page, err := template.ParseFiles("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		tables["Command"] = docpage.Command
		var want strings.Builder
		if err := page.Execute(&want, tables); err != nil {
			t.Fatal(err)
		}
		docpage.Check(t, "docs/"+name, want.String())
	}
}

// A config that has an effect is in the reference, even if DescribeConfigs lists it only if it is set.
func TestDocsNameEveryConfigWithAnEffect(t *testing.T) {
	flags := flagNames()
	tables := topicsTable() + brokersTable() + groupsTable()
	for _, d := range slices.Concat(Topics.Defs(), Brokers.Defs(), Groups.Defs()) {
		named := strings.Contains(tables, "\n| "+code(d.Name)+" |") || strings.Contains(flags, code(d.Name))
		givesDefault := defaultOf(d.Name) != nil && strings.Contains(tables, code(d.Name))
		if !d.Inert && !named && !givesDefault {
			t.Errorf("configuration.md does not describe %s", d.Name)
		}
	}
}

// table is a table in Markdown.
type table struct{ strings.Builder }

func newDocsTable(columns ...string) *table {
	t := &table{}
	t.row(columns...)
	t.row(slices.Repeat([]string{"---"}, len(columns))...)
	return t
}

func (t *table) row(cells ...string) {
	for _, c := range cells {
		fmt.Fprintf(t, "| %s ", strings.ReplaceAll(c, "|", `\|`))
	}
	t.WriteString("|\n")
}

func code(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

// accepts describes the values of a config, unless the default shows them.
func accepts(d *Def) string {
	if d.Type == Boolean && d.check == nil {
		return ""
	}
	if d.supported != nil && d.Name != CleanerRate {
		obeyed := Def{Type: d.Type, Min: d.supported.least, Max: d.supported.most}
		return obeyed.Valid() + " [or beyond](#numbers-beyond-the-bounds)"
	}
	if d.Type == List && d.check == nil && len(d.OneOf) > 0 {
		return "a list of " + strings.Join(d.OneOf, ", ")
	}
	return d.Valid()
}

// meaning returns the description of a config that has an effect.
func meaning(d *Def) string {
	if d.Internal {
		return d.Doc + " As in Kafka, DescribeConfigs lists it only if it is set."
	}
	return d.Doc
}

// ownNames lists the configs that Kafka does not have.
func ownNames() string {
	// Kafka defines these outside of the tables that kafkaDefs has.
	kafka := append(strings.Fields(removedNames), SuperUsers, AllowWithoutACL, LeaderThrottledRate, FollowerThrottledRate)
	for _, k := range kafkaDefs() {
		kafka = append(kafka, k.Name)
	}
	var own []string
	for _, d := range slices.Concat(Topics.Defs(), Brokers.Defs(), Groups.Defs()) {
		if !d.Inert && !slices.Contains(kafka, d.Name) {
			own = append(own, code(d.Name))
		}
	}
	return strings.Join(own, ", ")
}

func flagsTable() string {
	t, n := newDocsTable("flag", "default", "accepts", "meaning"), Default()
	n.NodeID = 1 // without --peers
	for _, s := range settings() {
		t.row(code("--"+s.name), code(s.get(n)), s.limits, strings.TrimSuffix(s.usage, unitsUsage))
	}
	return t.String()
}

func topicsTable() string {
	t := newDocsTable("name", "default", "accepts", "default from", "meaning")
	for _, d := range Topics.Defs() {
		if d.Inert {
			continue
		}
		var from []string
		for _, s := range d.Synonyms {
			from = append(from, code(s.Name))
		}
		t.row(code(d.Name), code(d.Default), accepts(d), strings.Join(from, ", "), meaning(d))
	}
	return t.String()
}

// ofFlag finds the flag that a broker config stands for in its documentation.
var ofFlag = regexp.MustCompile(`\((--[a-z-]+)\)`)

// flagNames lists the broker configs that stand for a flag.
func flagNames() string {
	var out []string
	for _, d := range Brokers.Defs() {
		if m := ofFlag.FindStringSubmatch(d.Doc); m != nil && !d.Inert {
			out = append(out, fmt.Sprintf("%s (%s)", code(d.Name), code(m[1])))
		}
	}
	return strings.Join(out, ", ")
}

// brokersTable leaves out the configs that stand for a flag, and those that only give topics a
// default.
func brokersTable() string {
	t := newDocsTable("name", "default", "accepts", "at run time", "meaning")
	for _, d := range Brokers.Defs() {
		doc, dynamic := d.Doc, ""
		if !d.ReadOnly {
			dynamic = "yes"
		}
		if d.Inert || ofFlag.MatchString(doc) || strings.HasPrefix(doc, "The default of the topic config ") {
			continue
		}
		t.row(code(d.Name), code(d.Default), accepts(d), dynamic, meaning(d))
	}
	return t.String()
}

// inertTable has the topic and broker configs that change nothing, by reason, without those that
// Kafka has removed.
func inertTable(t *testing.T) string {
	names := map[string][]string{}
	for _, d := range slices.Concat(Topics.Defs(), Brokers.Defs()) {
		if !d.Inert || d.Internal {
			continue
		}
		reason, ok := strings.CutPrefix(d.Doc, "Without effect: ")
		switch {
		case d.Security && ofTLS(d.Name):
			reason = refusedSSL
		case d.Security:
			reason = refusedDoc
		case !ok:
			t.Errorf("%s: its documentation does not begin with the fact that it has no effect", d.Name)
		}
		if name := code(d.Name); !slices.Contains(names[reason], name) {
			names[reason] = append(names[reason], name)
		}
	}
	out := newDocsTable("reason", "names")
	for _, reason := range slices.Sorted(maps.Keys(names)) {
		out.row(reason, strings.Join(byPrefix(names[reason]), ", "))
	}
	return out.String()
}

// byPrefix sorts names of configs. One like `zookeeper.*` stands for three or more of them if no
// other config begins so.
func byPrefix(names []string) (out []string) {
	count := func(all []string, prefix string) (n int) {
		for _, name := range all {
			if strings.HasPrefix(name, prefix) {
				n++
			}
		}
		return n
	}
	var all []string
	for _, d := range slices.Concat(Topics.Defs(), Brokers.Defs()) {
		if !d.Internal {
			all = append(all, code(d.Name))
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	slices.Sort(names)
	for _, name := range names {
		for i, c := range name {
			if prefix := name[:i+1]; c == '.' && count(names, prefix) >= 3 && count(names, prefix) == count(all, prefix) {
				name = prefix + "*`"
				break
			}
		}
		if !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

func groupsTable() string {
	t := newDocsTable("name", "default", "accepts", "default from", "meaning")
	for _, d := range Groups.Defs() {
		if !d.Inert {
			from := ""
			if len(d.Synonyms) > 0 {
				from = code(d.Synonyms[0].Name)
			}
			t.row(code(d.Name), code(d.Default), accepts(d), from, meaning(d))
		}
	}
	return t.String()
}
