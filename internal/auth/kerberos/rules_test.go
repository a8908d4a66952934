package kerberos

import (
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// Each line of the file has rules, a principal, and the name that Kafka gives it, or REJECTED. make suite NAME=kerberos verifies the
// file with Kafka's own class.
func TestRulesGiveTheNamesThatKafkaGives(t *testing.T) {
	table, err := os.ReadFile("testdata/rules.tsv")
	must(t, err)

	for line := range strings.Lines(string(table)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		var got string
		rules, err := ParseRules(config.SplitList(fields[0]))
		if err == nil {
			got, err = rules.User(ParsePrincipal(fields[1]), "EXAMPLE.COM")
		}
		if err != nil {
			got = "REJECTED"
		}
		if got != fields[2] {
			t.Errorf("%q: %q, %v", fields, got, err)
		}
	}
}

func TestRulesThatGoWouldMisreadAreRejected(t *testing.T) {
	for _, pattern := range []string{`[a-z&&[^x]]`, `[a[bc]]`, `[[:alpha:]]`, `a(?=b)`, `(a)\1`, `a*+`, `\p{Alpha}`} {
		_, err := ParseRules([]string{"RULE:[1:$1]s/" + pattern + "/x/"})
		wantError(t, err, "not supported")
	}
}

func TestAmbiguousPrincipalsGetNoName(t *testing.T) {
	rules, err := ParseRules([]string{"RULE:[1:$1]s/[^a-z].*//", "DEFAULT"})
	must(t, err)
	for _, components := range [][]string{nil, {""}, {"admin/x"}, {"admin@x"}, {"admin\n"}, {"admin\xff"}} {
		if name, err := rules.User(Principal{Components: components, Realm: "A"}, "A"); err == nil {
			t.Errorf("%q is %q", components, name)
		}
	}
}
