package diagnose

import (
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// ruleFormat matches the format of a rule that maps Kerberos principals, in which $0 is the realm.
var ruleFormat = regexp.MustCompile(`^RULE:\[\d+:([^\]]*)\]`)

// kerberosRules reports the rules that ignore the realm. With a trust between realms, the other realm's administrators
// can then create a principal for any user of the cluster.
func (a *Audit) kerberosRules(in identities) {
	var reported []string
	nodes, _ := in.with(config.KerberosService)
	for _, node := range nodes {
		for _, rule := range config.SplitList(in.nodes[node][config.KerberosRules]) {
			format := ruleFormat.FindStringSubmatch(rule)
			if format == nil || strings.Contains(format[1], "$0") || slices.Contains(reported, rule) {
				continue
			}
			reported = append(reported, rule)
			a.Note(`Name the realm in the rule, as in RULE:[1:$1@$0](.*@EXAMPLE\.COM)s/@.*//.`,
				"the Kerberos rule %q gives the same user name to principals of every realm that the KDC trusts", rule)
		}
	}
}
