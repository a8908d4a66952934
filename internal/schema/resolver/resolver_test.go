package resolver

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// registryWith returns a resolver whose registry has responses by path: JSON as a string, or an error.
func registryWith(responses map[string]any) Resolver {
	return Resolver{Get: func(_ context.Context, path string, result any) error {
		switch response := responses[path].(type) {
		case string:
			return json.Unmarshal([]byte(response), result)
		case error:
			return response
		}
		return &Error{Status: 404, Code: 404}
	}}
}

func TestAStrictResolverTellsAWrongPathFromAMissingSchema(t *testing.T) {
	r := registryWith(map[string]any{"/subjects/missing/versions/latest": &Error{Status: 404, Code: 40401}})
	for _, c := range []struct {
		subject       string
		strict, fails bool
	}{
		{"missing", false, false},
		{"missing", true, false},
		{"unrouted", false, false},
		{"unrouted", true, true},
	} {
		r.Strict = c.strict
		if v, err := r.Latest(t.Context(), c.subject); v != nil || (err != nil) != c.fails {
			t.Errorf("%+v: got %v, %v", c, v, err)
		}
	}
}

func TestAnIDIsFoundInTheContextThatHasItsSubject(t *testing.T) {
	r := registryWith(map[string]any{
		"/contexts": `[".", ".hidden", ".team"]`,
		"/schemas/ids/7/subjects?deleted=true&subject=t":              `["other"]`,
		"/schemas/ids/7/subjects?deleted=true&subject=%3A.hidden%3At": &Error{Status: 403},
		"/schemas/ids/7/subjects?deleted=true&subject=%3A.team%3At":   `[":.team:t"]`,
		"/schemas/ids/7?subject=%3A.team%3At":                         `{"schema":"\"int\""}`,
	})
	if v, err := r.FindID(t.Context(), 7, "t"); err != nil || v == nil || v.Subject != ":.team:t" {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestAFailedRequestIsNotAnInvalidReference(t *testing.T) {
	down := errors.New("connection refused")
	r := registryWith(map[string]any{
		"/subjects/present/versions/1?deleted=true":     `{"schema":"\"int\""}`,
		"/subjects/unreachable/versions/1?deleted=true": down,
	})
	for _, c := range []struct {
		subject string
		imports int
		invalid bool
		err     error
	}{
		{subject: "present", imports: 1},
		{subject: "missing", invalid: true},
		{subject: "unreachable", err: down},
	} {
		v := &catalog.Version{References: []catalog.Reference{{Name: "n", Subject: c.subject, Version: 1}}}
		imports, invalid, err := r.Imports(t.Context(), v)
		if len(imports) != c.imports || (invalid != nil) != c.invalid || !errors.Is(err, c.err) {
			t.Errorf("%s: got %v, %v, %v", c.subject, imports, invalid, err)
		}
	}
}
