package console

import (
	"archive/zip"
	"bufio"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/sso"
)

// company is three nodes behind a load balancer, and their identity provider.
type company struct {
	*harness.Cluster
	t                 *testing.T
	provider          sso.Provider
	dir, cli, console string
}

func (c *company) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// startCompany starts the nodes, but not the provider. The services' audience is the console's client id.
func startCompany(t *testing.T, provider sso.Provider) *company {
	c := &company{t: t, dir: t.TempDir(), provider: provider}
	server := harness.BuildForTest(t, "chronik")
	c.cli = harness.CLIBeside(server)
	balancer, err := harness.NewBalancer()
	c.must(err)
	t.Cleanup(balancer.Close)
	c.console = "https://" + balancer.Addr()
	secret := filepath.Join(c.dir, "secret")
	c.must(os.WriteFile(secret, []byte(sso.Secret+"\n"), 0o600))
	c.Cluster, err = harness.New(server, c.dir, 3, "--oidc-issuer", c.provider.Issuer(), "--oidc-client-id", "chronik",
		"--oidc-client-secret-file", secret, "--oidc-cli-client-id", "chronik-cli", "--oidc-user-claim", "preferred_username",
		"--oidc-groups-claim", "groups", "--console-url", c.console, "--console-access", "users", "--log-level", "debug",
		"--oidc-scopes", provider.Scopes(), "--kafka-config", "sasl.oauthbearer.expected.audience=chronik",
		"--kafka-config", "sasl.oauthbearer.clock.skew.seconds=300", // The last tokens must outlast a rolling restart.
		"--audit-log", filepath.Join(c.dir, "audit.log"), "--kafka-config", "authorizer.mode=enforce;super.users=User:ANONYMOUS")
	c.must(err)
	c.must(c.Secure(filepath.Join(c.dir, "certs")))
	c.RunForTest(t, bound)
	balancer.Serve([]string{c.Nodes[0].Admin, c.Nodes[1].Admin, c.Nodes[2].Admin})
	return c
}

// command returns a chronik command with the profiles of a person.
func (c *company) command(person string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(harness.Context(c.t, 3*bound), c.cli, args...)
	cmd.Env = []string{"HOME=" + c.dir, "CHRONIK_PROFILES_DIR=" + filepath.Join(c.dir, person)}
	return cmd
}

// administer runs a command as the super user.
func (c *company) administer(args ...string) {
	c.t.Helper()
	if out, err := c.command("admin", append(args, "-b", c.Nodes[0].Kafka)...).CombinedOutput(); err != nil {
		c.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// shows waits until the page has a text.
func (c *company) shows(p *tab, text string) {
	c.t.Helper()
	p.until(c.t, fmt.Sprintf(`document.readyState === "complete" && document.body.innerText.includes(%q)`, text))
}

// look checks that the page fits its window, and saves a screenshot if CHRONIK_PICTURES names a directory.
func (c *company) look(p *tab, name string) {
	c.t.Helper()
	p.until(c.t, `document.documentElement.scrollWidth <= innerWidth`)
	if dir := os.Getenv("CHRONIK_PICTURES"); dir != "" {
		p.picture(c.t, filepath.Join(dir, "sso-"+name+".png"), 1280, 560)
	}
}

// pressButton opens the page of topics in a new browser, and presses the button of the login page that appears instead.
func (c *company) pressButton() *tab {
	p := startBrowser(c.t).tab(c.t, 1280, false, true)
	c.must(p.call(p.session, "Security.setIgnoreCertificateErrors", obj{"ignore": true}, nil)) // The test has made the CA.
	p.open(c.t, c.console+"/topics")
	c.shows(p, "Log in with single sign-on")
	c.look(p, "login")
	p.eval(c.t, `document.querySelector("a.main").click()`)
	return p
}

// confirm submits each of the provider's forms for a password, a code or consent, until a page matches the pattern goal.
func (c *company) confirm(person string, p *tab, goal string) {
	c.t.Helper()
	p.until(c.t, fmt.Sprintf(`(() => {
		if (document.readyState !== "complete" || window.submitted) return false;
		if (new RegExp(%q).test(document.body.innerText)) return true;

		document.querySelectorAll("#username, input[type=text][name=login], [type=password]").forEach((field) => field.value = %q);
		window.submitted = document.querySelector("#kc-login, .login-submit, [form='op.deviceConfirmForm']");
		window.submitted?.click();
		return false;
	})()`, goal, person))
}

func (c *company) logInBrowser(person string) *tab {
	p := c.pressButton()
	c.confirm(person, p, "Log out")
	p.until(c.t, `location.pathname === "/topics"`)
	return p
}

// logInCLI runs chronik login, and confirms it in a browser that is logged in at the provider.
func (c *company) logInCLI(person, flow string, p *tab) {
	cmd := c.command(person, "login", c.console, "--flow", flow, "--certs-dir", filepath.Dir(c.TLS.CA))
	stderr, err := cmd.StderrPipe()
	c.must(err)
	c.must(cmd.Start())
	var said strings.Builder
	address := regexp.MustCompile(`Open (http\S+)`)
	for lines := bufio.NewScanner(io.TeeReader(stderr, &said)); lines.Scan(); {
		if m := address.FindStringSubmatch(lines.Text()); m != nil {
			p.open(c.t, m[1])
			c.confirm(person, p, "Success|close this tab")
		}
	}
	if err := cmd.Wait(); err != nil {
		c.t.Fatalf("chronik login: %v\n%s", err, &said)
	}
	p.open(c.t, c.console+"/account")
	c.shows(p, "User:"+person)
}

// everyHalfSecond is for conditions that start a process or reach the provider.
var everyHalfSecond = poll.Every(500 * time.Millisecond).For(2 * bound)

// answers waits until twelve concurrent requests of a browser all get a status.
func (c *company) answers(p *tab, path string, status int) {
	c.t.Helper()
	everyHalfSecond.NoError(c.t, func() error {
		got, err := p.try(fmt.Sprintf(`Promise.all(Array.from({length: 12}, () => fetch(%q, {cache: "no-store"}).then((r) => r.status)))
			.then((all) => [...new Set(all)].join())`, path))
		if got != fmt.Sprint(status) {
			return fmt.Errorf("%s: status %v, want %d (%v)", path, got, status, err)
		}
		return nil
	})
}

// awaitAccess waits until a person may or may not see the topic, in the browser and on the command line.
func (c *company) awaitAccess(person string, p *tab, allowed bool) {
	c.t.Helper()
	c.answers(p, "/topic?name=payments-eu", map[bool]int{true: 200, false: 403}[allowed])
	everyHalfSecond.NoError(c.t, func() error {
		out, err := c.command(person, "topic", "list").CombinedOutput()
		if err != nil || strings.Contains(string(out), "payments-eu") != allowed {
			return fmt.Errorf("%s, allowed=%t: %v\n%s", person, allowed, err, out)
		}
		return nil
	})
}

// awaitRefresh waits until a browser has a newer token. Its concurrent requests reach several nodes meanwhile.
func (c *company) awaitRefresh(p *tab) {
	c.t.Helper()
	const read = `fetch("/account", {headers: {Accept: "application/json"}}).then((r) => r.ok ? r.text() : "")`
	seen := map[any]bool{"": true}
	everyHalfSecond.Until(c.t, "the token's expiry changes", func() bool {
		c.answers(p, "/account", 200)
		seen[p.eval(c.t, read)] = true
		return len(seen) > 2
	})
}

// checkSecrecy looks for the client secret and for tokens in the logs and in a debug bundle, which has the configs too.
func (c *company) checkSecrecy() {
	bundle := filepath.Join(c.dir, "bundle.zip")
	c.administer("debug", "bundle", "--cpu-profile", "0s", "--out", bundle)
	archive, err := zip.OpenReader(bundle)
	c.must(err)
	defer archive.Close()

	hasReason := false
	check := func(files fs.FS, name string) {
		text, err := fs.ReadFile(files, name)
		c.must(err)
		if strings.HasSuffix(name, "/log.txt") && strings.Contains(string(text), "single sign-on is disabled while") {
			hasReason = true
		}
		if found := regexp.MustCompile(sso.Secret + `|eyJ[\w-]{20}`).Find(text); found != nil {
			c.t.Errorf("%s contains %s", name, found)
		}
	}
	for _, f := range archive.File {
		check(archive, f.Name)
	}
	if !hasReason {
		c.t.Error("the bundle lacks the reason of a failed login")
	}
	for _, name := range []string{"audit.log", "node-1.log", "node-2.log", "node-3.log"} {
		check(os.DirFS(c.dir), name)
	}
}

func TestSingleSignOn(t *testing.T) {
	if os.Getenv("CHRONIK_SSO") == "" {
		t.Skip("make suite NAME=sso runs it")
	}
	t.Run("Keycloak", func(t *testing.T) { testSingleSignOn(t, sso.NewKeycloak(t)) })
	t.Run("oidc-provider", func(t *testing.T) { testSingleSignOn(t, sso.NewOIDCProvider(t)) })
}

func testSingleSignOn(t *testing.T, provider sso.Provider) {
	c := startCompany(t, provider)
	c.administer("topic", "create", "payments-eu")
	c.administer("acl", "allow", "Group:payments", "read,write", "--topic", "payments-*")
	c.administer("acl", "deny", "Group:contractors", "all", "--topic", "payments-*")

	t.Log("The nodes have started before the provider.")
	early := c.pressButton()
	c.shows(early, "provider is not available")
	c.look(early, "provider-down")
	out, err := c.command("admin", "cluster", "status", "-b", c.Nodes[0].Kafka).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "no signing keys") {
		t.Errorf("the status without keys: %v\n%s", err, out)
	}
	c.provider.Start(c.console, 10)
	c.awaitKeys()

	t.Log("An allowed and a denied person log in, while the cluster has no user.")
	ann, bob := c.logInBrowser("ann"), c.logInBrowser("bob")
	c.logInCLI("ann", "browser", ann)
	c.logInCLI("bob", "device", bob)
	c.shows(ann, "200 groups")
	c.look(ann, "account")
	c.awaitAccess("ann", ann, true)
	c.awaitAccess("bob", bob, false)

	t.Log("The logins outlast each node, and their tokens.")
	for _, n := range c.Nodes {
		n.Kill()
		c.awaitRefresh(ann)
		c.awaitAccess("ann", ann, true)
		harness.Within(t, bound, n.StartAndAwait)
	}

	t.Log("The provider replaces its signing key, and then removes a member.")
	c.provider.ReplaceKey()
	c.awaitRefresh(ann)
	c.awaitAccess("ann", ann, true)
	c.provider.RemoveMember("ann", "payments")
	c.awaitAccess("ann", ann, false)

	t.Log("One login ends at the provider, and the other in the console.")
	c.answers(bob, "/account", 200)
	c.provider.EndSessions("bob")
	c.answers(bob, "/account", 401)
	ann.eval(t, `document.querySelector(".who button").click()`)
	c.shows(ann, "Log in with single sign-on")
	c.answers(ann, "/account", 401)

	t.Log("A wrong state gives a page, which also offers passwords once there is a user.")
	c.administer("user", "create", "root", "--from", filepath.Join(c.dir, "secret"))
	ann.open(t, c.console+"/oidc-callback?state=wrong&code=1")
	c.shows(ann, "not begun in this browser")
	c.look(ann, "wrong-state")

	t.Log("In trial mode only the service gets in, although a person's token has the same audience.")
	service := c.provider.ServiceToken()
	person, err := c.command("ann", "token").Output()
	c.must(err)
	c.administer("acl", "mode", "trial", "--execute")
	c.expectToken(service, true)
	c.expectToken(string(person), false)
	c.administer("acl", "mode", "enforce")
	c.checkSecrecy()

	t.Log("Both tokens outlast a rolling restart while the provider is down.")
	c.provider.Stop()
	for _, n := range c.Nodes {
		c.administer("cluster", "restart-ready", "--wait")
		n.Kill()
		harness.Within(t, bound, n.StartAndAwait)
	}
	c.expectToken(service, true)
	c.expectToken(string(person), true)
}

// expectToken checks whether the Kafka port accepts a token.
func (c *company) expectToken(token string, accepted bool) {
	c.t.Helper()
	file := filepath.Join(c.dir, "token")
	c.must(os.WriteFile(file, []byte(token), 0o600))

	out, err := c.command("ann", "whoami", "--token-file", file).CombinedOutput()
	if (err == nil) != accepted {
		c.t.Fatalf("want accepted=%t: %v\n%s", accepted, err, out)
	}
}

// awaitKeys waits until all nodes have got the provider's keys, which they retry with a backoff.
func (c *company) awaitKeys() {
	for _, n := range c.Nodes {
		everyHalfSecond.Until(c.t, "the node has the keys", func() bool {
			log, _ := os.ReadFile(n.LogFile)
			return strings.Contains(string(log), "(JWKS) are loaded again")
		})
	}
}
