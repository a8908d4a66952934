package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// topic is the records of a catalog.
type topic struct {
	*Catalog
	t       *testing.T
	records []Record
}

func (p *topic) write(records ...Record) {
	for _, r := range records {
		if err := p.Apply(int64(len(p.records)), r); err != nil {
			p.t.Fatal(err)
		}
		p.records = append(p.records, r)
	}
}

// load reads lines with a key, and a value unless it is a tombstone.
func load(t *testing.T, lines string) *topic {
	p := &topic{Catalog: New(), t: t}
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		p.write(Record{[]byte(key), []byte(value)})
	}
	p.write(p.Unfinished()...)
	return p
}

// want compares the state, both as it is and after a compaction that removes the tombstones too.
func (p *topic) want(state string) {
	p.t.Helper()
	compacted := &topic{Catalog: New(), t: p.t}
	for i, r := range p.records {
		if len(r.Value) > 0 && !slices.ContainsFunc(p.records[i+1:], func(later Record) bool { return string(later.Key) == string(r.Key) }) {
			compacted.write(r)
		}
	}
	for _, c := range []*topic{p, compacted} {
		got := fmt.Sprint(c.InForce(Config, "s")[LevelField], " ", c.Highest(""), c.Highest(":.c:"))
		for _, subject := range c.Subjects() {
			for _, v := range c.Versions(subject) {
				got += fmt.Sprintf(" %s/%d=%d%s", subject, v.Version, v.ID, map[bool]string{true: "(deleted)"}[v.Deleted])
			}
		}
		if got != state || c.Bytes() != p.Bytes() {
			p.t.Errorf("from %d records: %s, and not %s; %d and %d bytes", len(c.records), got, state, c.Bytes(), p.Bytes())
		}
	}
}

func TestNothingComesBackAfterCompaction(t *testing.T) {
	p := load(t, `
		{"keytype":"NOOP","magic":0}
		{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"context":".c"}
		{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
		{"subject":"s","magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"NONE"}
		{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"} {"id":1,"schema":"\"int\""}
		{"keytype":"SCHEMA","subject":"s","version":2,"magic":1,"seq":5,"node":0} {"id":2,"schema":"\"long\""}
		{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"id":9,"schema":"\"int\""}`)
	p.write(SoftDelete(p.Version("s", 1)))
	p.want("NONE 2 9 :.c:s/1=9 s/1=1(deleted) s/2=2")
	p.write(append(p.Set(Config, "s", nil), p.SoftDeleteAll("s"))...)
	p.want("FULL 2 9 :.c:s/1=9 s/1=1(deleted) s/2=2(deleted)")
	p.write(append(p.Remove(p.Versions("s")), p.Remove(p.Versions(":.c:s"))...)...)
	p.want("FULL 2 9")
	p.write(Put(&Version{Subject: "s", Version: 1, ID: 3, Text: `"null"`}))
	p.want("FULL 3 9 s/1=3")
	if key := p.records[len(p.records)-1].Key; string(key) != `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}` || p.Misplaced {
		t.Errorf("the key is %s; misplaced: %t", key, p.Misplaced)
	}
}

func TestDeletionsOfOtherRegistriesLast(t *testing.T) {
	load(t, `
		{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"} {"id":5,"schema":"\"int\""}
		{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}
		{"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":6,"schema":"\"long\"","deleted":true}
		{"keytype":"CLEAR_SUBJECT","subject":"t","magic":0} {"subject":"t"}`).want("BACKWARD 6 0")
}
