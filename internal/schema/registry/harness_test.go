package registry

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// stored returns a live version. Its text is not parsed by the decisions under test.
func stored(subject string, number, id int32, text string) catalog.Version {
	return catalog.Version{Subject: subject, Version: number, ID: id, Text: text}
}

func softDeleted(v catalog.Version) catalog.Version {
	v.Deleted = true
	return v
}

func referring(v catalog.Version, subject string, number int32) catalog.Version {
	v.References = []catalog.Reference{{Name: "r", Subject: subject, Version: number}}
	return v
}

func catalogOf(t *testing.T, versions ...catalog.Version) *catalog.Catalog {
	t.Helper()
	all := catalog.New()
	for _, v := range versions {
		apply(t, all, []catalog.Record{catalog.Put(&v)})
	}
	return all
}

func apply(t *testing.T, all *catalog.Catalog, records []catalog.Record) {
	t.Helper()
	for _, r := range records {
		if err := all.Apply(0, r); err != nil {
			t.Fatal(err)
		}
	}
}

func setMode(t *testing.T, all *catalog.Catalog, scope, mode string) {
	t.Helper()
	apply(t, all, all.Set(catalog.Mode, scope, catalog.Settings{catalog.ModeField: mode}))
}

// describe lists a subject's versions as NUMBER:ID, the soft-deleted ones in parentheses.
func describe(versions []*catalog.Version) string {
	var tokenHash []string
	for _, v := range versions {
		word := fmt.Sprintf("%d:%d", v.Version, v.ID)
		if v.Deleted {
			word = "(" + word + ")"
		}
		tokenHash = append(tokenHash, word)
	}
	return strings.Join(tokenHash, " ")
}

// wantCode fails unless err is a refusal with the code, or nil if the code is 0.
func wantCode(t *testing.T, err error, code int) {
	t.Helper()
	if code == 0 && err == nil {
		return
	}
	if !isRefusal(err) || refusalOf(err).Code != code {
		t.Fatalf("got the error %#v, want the code %d", err, code)
	}
}

func mustParse(t *testing.T, method, target, body string) *call {
	t.Helper()
	c, err := parseCall(requestOf(method, target, body))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func requestOf(method, target, body string) Request {
	path, query, _ := strings.Cut(target, "?")
	return Request{Method: method, Path: path, Query: query, Body: []byte(body)}
}
