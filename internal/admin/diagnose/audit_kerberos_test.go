package diagnose

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestTheAuditNotesKerberosRulesThatIgnoreTheRealm(t *testing.T) {
	for rules, want := range map[string]int{
		"DEFAULT":                              0,
		`RULE:[1:$1@$0](.*@A)s/@.*//, DEFAULT`: 0,
		"RULE:[1:$1]/L,RULE:[2:$1],DEFAULT":    2,
	} {
		node := map[string]string{config.KerberosService: "kafka", config.KerberosRules: rules}
		var a Audit
		a.checkIdentities(identities{nodes: map[int32]map[string]string{1: node, 2: node}})
		if len(a.Findings) != want || !a.Secure() {
			t.Errorf("%s: %+v", rules, a.Findings)
		}
	}
}
