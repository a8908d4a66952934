package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestLeavingEnforcementStopsSingleSignOn(t *testing.T) {
	c := startSSO(t)
	ann := " --token-file " + privateFile(t, "token", c.IDToken("chronik", "ann"))
	converse(t,
		exchange{"acl mode enforce --super-users admin,Group:payments", 0, "", ""},
		exchange{"acl mode trial --execute" + ann, 1, "", "could not undo"},
		exchange{"acl mode off --execute" + ann, 1, "", "could not undo"},
		exchange{"acl mode trial --execute", 0, "", "single sign-on is disabled"})
	if _, out, errs := chronik(t, "", "cluster", "audit"); !strings.Contains(out, "single sign-on is disabled") {
		t.Errorf("the audit:\n%s%s", out, errs)
	}
	if code, _, errs := chronik(t, "", "acl", "mode", "enforce"); code != 0 || strings.Contains(errs, "single sign-on") {
		t.Errorf("code %d: %s", code, errs)
	}
}

func TestTheAuditReadsTheUserClaim(t *testing.T) {
	startSSO(t, func(cfg *config.Node) { cfg.OIDC.UserClaim = "preferred_username" })
	if _, out, errs := chronik(t, "", "cluster", "audit"); !strings.Contains(out, `preferred_username is "admin"`) {
		t.Errorf("the audit:\n%s%s", out, errs)
	}
}

func TestMissingPermissionsAreReportedPlainly(t *testing.T) {
	c := startSSO(t)
	ann := " --token-file " + privateFile(t, "token", c.IDToken("chronik", "ann"))
	converse(t,
		exchange{"acl list" + ann, 1, "", "chronik: CLUSTER_AUTHORIZATION_FAILED: Cluster authorization failed"},
		exchange{"topic describe pay" + ann, 0, "*", "they need the Describe permission"},
		exchange{"acl allow Group:payments describe --group g", 0, "", ""},
		exchange{"consume pay --group g" + ann, 1, "", "chronik: unable to join group session"})
}
