package production

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// Each operator has one task, so an audit entry with another operator's name is wrong. Only admin is a super user.
const (
	admin          = "admin"
	accessOperator = "anna"
	policyOperator = "paul"
	topicOperator  = "tina"
	drainOperator  = "dora"
	removeOperator = "rolf"
	eraseOperator  = "erik"
)

func (p *profile) createOperators() {
	for _, user := range []string{accessOperator, policyOperator, topicOperator, drainOperator, removeOperator, eraseOperator} {
		p.must("user create %s --from password", user)
		p.must("acl allow %s alter,alter-configs --cluster", user)
		p.must("acl allow %s describe,alter-configs --topic *", user)
	}

	p.expectAudit(admin, audit.CredentialChanged, "user="+accessOperator)
	p.expectAudit(admin, audit.ACLCreated, "User:"+accessOperator)
}

// auditedChange is a change that the audit log must attribute to a user.
type auditedChange struct {
	user  string
	event audit.Event
	words []string // They tell its entries from others of the same event.
}

func (c auditedChange) isLoggedIn(entry string) bool {
	lacks := func(word string) bool { return !hasWord(entry, word) }
	return hasWord(entry, fmt.Sprintf("msg=%q", c.event)) && !slices.ContainsFunc(c.words, lacks)
}

func hasWord(entry, word string) bool { return strings.Contains(entry+" ", " "+word+" ") }

// expectAudit notes a change for checkAuditLog.
func (p *profile) expectAudit(user string, event audit.Event, words ...string) {
	p.audited = append(p.audited, auditedChange{user: user, event: event, words: words})
}

// checkAuditLog searches the files of all nodes, including the removed ones. Each expected change must have an entry,
// and all of its entries must name its user.
func (p *profile) checkAuditLog() {
	entries := p.linesOfNodes("audit")

	for _, change := range p.audited {
		found := false
		for _, entry := range entries {
			if !change.isLoggedIn(entry) {
				continue
			}

			found = true
			if !hasWord(entry, "by=User:"+change.user) {
				p.t.Errorf("the audit log does not name %s: %s", change.user, entry)
			}
		}
		if !found {
			p.t.Errorf("the audit log lacks %+v", change)
		}
	}

	isKerberosLogin := func(entry string) bool { return strings.Contains(entry, "GSSAPI as "+billingPrincipal) }
	if !slices.ContainsFunc(entries, isKerberosLogin) {
		p.t.Errorf("the audit log has no login of %s", billingPrincipal)
	}
}
