package gateway

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRoutesAreThoseOfTheOpenAPIDescription(t *testing.T) {
	type parameter struct {
		Ref      string `json:"$ref"`
		Name, In string
		Schema   struct{ Type string }
	}
	var doc struct {
		Paths map[string]map[string]struct {
			OperationID string
			Parameters  []parameter
		}
		Components struct{ Parameters map[string]parameter }
	}
	if err := json.Unmarshal(openAPI, &doc); err != nil {
		t.Fatal(err)
	}
	var described, served []string
	for path, methods := range doc.Paths {
		for method, op := range methods {
			var params []string
			for _, p := range op.Parameters {
				if name, ok := strings.CutPrefix(p.Ref, "#/components/parameters/"); ok {
					p = doc.Components.Parameters[name]
				}
				if p.Schema.Type == "array" {
					p.Name += "*"
				}
				if p.In == "query" {
					params = append(params, p.Name)
				}
			}
			described = append(described, fmt.Sprintln(op.OperationID, strings.ToUpper(method), path, params))
		}
	}
	for _, r := range routes {
		served = append(served, fmt.Sprintln(r.name, r.method, r.path, r.params))
	}
	slices.Sort(described)
	slices.Sort(served)
	if !slices.Equal(described, served) {
		t.Errorf("described:\n%s\nserved:\n%s", described, served)
	}
}

func TestTimesMayHaveUnescapedPlusSigns(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"+2h": 2 * time.Hour, " 2h": 2 * time.Hour, "@1769860801000": time.Second, "2026-01-31 13:00": time.Hour, "2026-01-31T13:00 02:00": -time.Hour,
	} {
		if got, err := parseTime(text, now.In(time.FixedZone("", 7200))); err != nil || got.Sub(now) != want {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "2h", "@-1", "@1769860801", "1969-12-31", "1769860801"} {
		if got, err := parseTime(text, now); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}
