package auth

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/printable"
)

// drawName returns a name made of what has a meaning in the grammar.
func drawName(r *rand.Rand) string {
	pieces := []string{
		"a", "pay.", "*", ",", ";", ":", " ", `"`, `\`, `\u0041`, "u0041", "-", "=", "CN=", ",OU=", "User:", "Group:",
		"\n", "\x1b", "\u202e", "\u00a0", "ü",
	}

	var name strings.Builder
	for range 1 + r.IntN(5) {
		name.WriteString(pieces[r.IntN(len(pieces))])
	}
	return name.String()
}

func TestPrintedPrincipalsParseBack(t *testing.T) {
	r := rand.New(rand.NewPCG(131, 1))
	for range 20_000 {
		kind := []string{"User", "Group", strings.ReplaceAll(drawName(r), ":", ".")}[r.IntN(3)]
		want := Principal(kind + ":" + drawName(r))

		for _, text := range []string{want.Typed(), want.Argument()} {
			// Terminals get escaped text, and forms are trimmed.
			if got, err := ParsePrincipal(strings.TrimSpace(printable.Line(text))); got != want || err != nil {
				t.Fatalf("%q is printed as %s, which is %q: %v", want, text, got, err)
			}
		}
	}
}

func TestPrintedResourcesParseBack(t *testing.T) {
	r := rand.New(rand.NewPCG(131, 2))
	for range 20_000 {
		var want []Resource
		var texts []string
		for range 1 + r.IntN(3) {
			resource := Resource{Type: Group, Name: drawName(r), Pattern: Literal + Pattern(r.IntN(2))}
			want = append(want, resource)
			texts = append(texts, printable.Line(resource.Typed()))
		}

		if got, err := ParseResources(Group, strings.Join(texts, ",")); !slices.Equal(got, want) || err != nil {
			t.Fatalf("%#v are printed as %q, which are %#v: %v", want, texts, got, err)
		}
	}
}

func TestAListOfPrincipalsKeepsSubjectsWhole(t *testing.T) {
	const unclear = "[] it is not clear"
	for list, want := range map[string]string{
		"ann,bob":                      `["User:ann" "User:bob"]`,
		"ann, Group:ops,":              `["User:ann" "Group:ops"]`,
		"CN=ops,OU=Platform,O=Example": `["User:CN=ops,OU=Platform,O=Example"]`,
		"ann,CN=ops,CN=Users,DC=x":     `["User:ann" "User:CN=ops,CN=Users,DC=x"]`,
		`CN=Doe\, Jo,O=x,User:bob`:     `["User:CN=Doe\\, Jo,O=x" "User:bob"]`,
		`"CN=a,O=b",bob`:               `["User:CN=a,O=b" "User:bob"]`,
		"CN=ann,bob":                   `["User:CN=ann" "User:bob"]`,
		"User:CN=a,O=b;CN=c":           `["User:CN=a,O=b" "User:CN=c"]`,
		"CN=ann,CN=bob":                unclear,
		"CN=ops,O=Example, Inc":        unclear,
		`ann,"bob`:                     `[] ann,"bob has a stray quote`,
	} {
		principals, err := ParsePrincipals(list)
		if got := fmt.Sprintf("%q %v", principals, err); !strings.HasPrefix(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", list, got, want)
		}
	}
}
