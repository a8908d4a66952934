package upgrade

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/test/support/harness"
)

// signOn is a cluster with single sign-on. The group payments may use the topic pay, and the group contractors is denied
// it. The listener for users is a single endpoint, so nodes of each release forward their groups to the other.
type signOn struct {
	*cluster
	provider *tokenstest.Provider
	dir      string   // has the certificates and the profiles
	addrs    []string // of each node's listener for users
	written  int      // records in pay
}

// The previous release creates the ACLs and logs the users in. Nobody logs in again during the upgrade and the rollback.
func TestGroupACLsAndLoginsGoOn(t *testing.T) {
	needsRolling(t)
	s := startSignOn(t)
	s.login("ann", "payments")
	s.login("bob", "payments", "contractors")
	s.login("eve", "visitors")

	s.check()
	s.roll(newer, s.check)
	s.roll(older, s.check)

	s.expect(newer, "ann", "token", true, "ey")
	s.expect(newer, "ann", "logout", true, "logged out")
	s.expect(older, "ann", "topic list", false, "run chronik login")
}

// The previous release stores the provider's signing keys. The provider then sends no keys during the whole upgrade and
// the rollback, so each release has only those that the other has left.
func TestStoredSigningKeysGoOn(t *testing.T) {
	needsRolling(t)
	s := startSignOn(t)
	s.login("ann", "payments")
	s.eventually("all nodes have stored the keys", func(context.Context) error {
		for _, n := range s.Nodes {
			if stored, err := filepath.Glob(filepath.Join(n.Dir, "jwks-*.json")); len(stored) == 0 {
				return fmt.Errorf("node %d has none (%v)", n.ID, err)
			}
		}
		return nil
	})
	s.provider.Answer(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })

	token := filepath.Join(s.dir, "token")
	harness.Check(t, os.WriteFile(token, []byte(s.provider.IDToken("chronik", "ann")), 0o600))
	check := func() {
		for _, addr := range s.addrs {
			s.expect(newer, "ann", fmt.Sprintf("whoami -b %s --certs-dir %s/ca --token-file %s", addr, s.dir, token), true, "payments")
		}
		s.must(newer, "", "cluster", "restart-ready", "--wait")
	}
	s.roll(newer, check)
	s.roll(older, check)
}

func startSignOn(t *testing.T) *signOn {
	s := &signOn{provider: tokenstest.New(t), dir: t.TempDir()}
	s.cluster = newCluster(t, older, "--kafka-config", "super.users=User:ANONYMOUS", "--oidc-issuer", s.provider.URL(),
		"--oidc-client-id", "chronik", "--oidc-cli-client-id", "chronik", "--oidc-scopes", "profile", "--oidc-user-claim", "sub",
		"--oidc-groups-claim", "groups", "--oidc-ca-file", s.provider.CAFile())
	s.addrs = harness.AddrsForTest(s.t, len(s.Nodes))

	certs := func(n *harness.Node) string { return filepath.Join(s.dir, fmt.Sprint(n.ID)) }
	s.own = func(n *harness.Node) []string {
		return []string{"--certs-dir", certs(n), "--console-url", "https://" + n.Admin,
			"--kafka-addr", "sasl_ssl://" + s.addrs[n.ID-1] + "?mode=one-address"}
	}
	s.chronik("", "cert", "ca", "--ca-dir", s.dir+"/ca")
	for _, n := range s.Nodes {
		s.chronik("", "cert", "node", fmt.Sprint(n.ID), "127.0.0.1", "--ca-dir", s.dir+"/ca", "--out", certs(n))
	}
	s.startAll()

	s.create("pay", 3)
	s.chronik("", "acl", "mode", "enforce")
	s.eventually("groups are enabled", func(context.Context) error {
		if who := s.chronik("", "whoami", "-o", "json"); !strings.Contains(who, `"groups_enabled": true`) {
			return fmt.Errorf("whoami prints %s", who)
		}
		return nil
	})
	s.chronik("", "acl", "allow", "Group:payments", "read,write", "--topic", "pay")
	s.chronik("", "acl", "deny", "Group:contractors", "read,write", "--topic", "pay")
	return s
}

func (s *signOn) login(user string, groups ...string) {
	s.t.Helper()
	s.provider.SignIn(user, map[string]any{"groups": groups})
	s.expect(older, user, fmt.Sprintf("login %s --certs-dir %s/ca --oidc-ca-file %s", s.Nodes[0].Admin, s.dir, s.provider.CAFile()), true, "")
}

// check uses the stored profiles with the commands of both releases.
func (s *signOn) check() {
	s.t.Helper()
	s.elect()
	for _, b := range []*build{newer, older} {
		s.expect(b, "ann", "whoami", true, "payments")
		for part := range 3 {
			s.expect(b, "ann", fmt.Sprint("produce pay -p ", part), true, "")
			s.written++
		}
		s.expect(b, "ann", "consume pay -e", true, strings.Repeat("paid\n", s.written))

		for _, denied := range []string{"bob", "eve"} {
			s.expect(b, denied, "produce pay", false, "AUTHORIZATION")
			s.expect(b, denied, "consume pay -e", false, "AUTHORIZATION")
		}
	}
}

// expect runs a command with a user's profiles, and checks its result and a part of its output.
func (s *signOn) expect(b *build, user, args string, succeeds bool, want string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), bound)
	defer cancel()

	out := &approver{provider: s.provider}
	cmd := exec.CommandContext(ctx, b.chronik, strings.Fields(args)...)
	cmd.Env = append(os.Environ(), profile.DirVariable+"="+filepath.Join(s.dir, user), "CHRONIK_BROKERS=")
	cmd.Stdin = strings.NewReader("paid\n")
	cmd.Stdout = out
	cmd.Stderr = out

	err := cmd.Run()
	if (err == nil) != succeeds || !strings.Contains(out.text.String(), want) {
		s.t.Fatalf("%s: chronik %s (%s) as %s: %v, want %q in:\n%s", s.versions(), args, b.name, user, err, want, &out.text)
	}
}

// approver collects a command's output, and confirms the code of a device login in it.
type approver struct {
	provider *tokenstest.Provider
	text     strings.Builder
}

var deviceCode = regexp.MustCompile(`confirm the code (\S+)`)

func (a *approver) Write(b []byte) (int, error) {
	if match := deviceCode.FindSubmatch(b); match != nil {
		a.provider.Approve(string(match[1]))
	}
	return a.text.Write(b)
}
