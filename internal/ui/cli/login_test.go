package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// ssoCluster is a node with TLS and single sign-on. The group payments, which has ann, may use the topic pay.
type ssoCluster struct {
	*tokenstest.Provider
	console, registry, brokers, ca string
}

func startSSO(t *testing.T, edits ...func(*config.Node)) *ssoCluster {
	long.Test(t)
	dir, port := t.TempDir(), freePorts(t, 2)
	t.Setenv(profile.DirVariable, filepath.Join(dir, "profiles"))
	c := &ssoCluster{Provider: tokenstest.New(t), console: fmt.Sprint("127.0.0.1:", port), registry: fmt.Sprint("127.0.0.1:", port+1), ca: dir + "/ca"}
	c.SignIn("ann", map[string]any{"groups": []string{"payments"}})
	must(t, "", "cert", "ca", "--ca-dir", c.ca)
	must(t, "", "cert", "node", "1", "127.0.0.1", "--ca-dir", c.ca, "--out", dir+"/certs")
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_ssl://127.0.0.1:0"
		cfg.AdminAddr = c.console
		cfg.Registry.Addr = c.registry
		cfg.CertsDir = dir + "/certs"
		cfg.BootstrapUserFile = privateFile(t, "admins", "admin:u7Gk2nQw")
		cfg.OIDC = config.OIDC{Issuer: c.URL(), ClientID: "chronik", GroupsClaim: "groups", CAFile: c.CAFile()}
		cfg.Kafka["sasl.oauthbearer.clock.skew.seconds"] = "0"
		for _, edit := range edits {
			edit(cfg)
		}
	})
	c.brokers = os.Getenv(session.BrokersVariable)
	must(t, "u7Gk2nQw", "profile", "set", "admin", "-b", c.brokers, "--certs-dir", c.ca, "--registry", c.registry, "--user", "admin", "--password-file", "-")
	must(t, "", "profile", "use", "admin")
	t.Setenv(session.BrokersVariable, "")
	must(t, "", "acl", "mode", "enforce")
	must(t, "", "topic", "create", "pay", "other", "-p", "1")
	must(t, "", "acl", "allow", "Group:payments", "all", "--topic", "pay")
	poll.Until(t, bound, "groups are enabled", func() bool { return strings.Contains(must(t, "", "whoami", "-o", "json"), `"groups_enabled": true`) })
	return c
}

// approver confirms the code that a command prints.
type approver struct {
	provider *tokenstest.Provider
	said     bytes.Buffer
}

func (a *approver) Write(b []byte) (int, error) {
	if _, code, ok := strings.Cut(string(b), "confirm the code "); ok {
		a.provider.Approve(strings.TrimSpace(code))
	}
	return a.said.Write(b)
}

func (c *ssoCluster) login(t *testing.T, args ...string) string {
	t.Helper()
	a := &approver{provider: c.Provider}
	if code := Execute(append([]string{"login"}, args...), strings.NewReader(""), a, a); code != 0 {
		t.Fatalf("login: code %d\n%s", code, &a.said)
	}
	return a.said.String()
}

func TestAfterALoginPlainCommandsWork(t *testing.T) {
	c := startSSO(t)
	converse(t,
		exchange{"token", 1, "", "there is no login"},
		exchange{"login " + c.console, 1, "", "--certs-dir names a private CA"},
		exchange{"login --certs-dir " + c.ca + " " + c.console, 1, "", "--oidc-ca-file names a private CA"},
		exchange{"login --profile admin " + c.console, 1, "", "has other credentials"})
	c.login(t, c.console, "--certs-dir", c.ca, "--oidc-ca-file", c.CAFile(), "--registry", c.registry)
	name := profile.Current()
	if out := must(t, "", "whoami"); !strings.Contains(out, "User:ann") || !strings.Contains(out, "payments") {
		t.Errorf("whoami:\n%s", out)
	}
	if out := must(t, "", "__complete", "topic", "describe", ""); !strings.HasPrefix(out, "pay\n") {
		t.Errorf("the completion:\n%s", out)
	}
	token := strings.TrimSpace(must(t, "", "token"))
	if out := must(t, "", "profile", "list") + must(t, "", "profile", "list", "-o", "json"); strings.Contains(out, token) {
		t.Errorf("the list has the token:\n%s", out)
	}
	file := filepath.Join(os.Getenv(profile.DirVariable), name+".login")
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
		t.Errorf("%s: %v, %v", file, info, err)
	}
	elsewhere := c.console
	converse(t,
		exchange{"topic describe pay", 0, "*", ""},
		exchange{"topic describe other", 1, "*", "AUTHORIZATION"},
		exchange{"schema list -o json", 0, "[]", ""},
		exchange{"topic list --profile " + name + " -b " + elsewhere, 1, "", "is not for " + elsewhere},
		exchange{"schema list --profile " + name + " --registry " + elsewhere, 1, "", "is not for " + elsewhere},
		exchange{"login --profile " + name + " " + c.registry, 1, "", "is for https://" + c.console},
		exchange{"profile set " + name + " -b " + elsewhere, 0, "", ""},
		exchange{"topic list", 1, "", "is not for " + elsewhere},
		exchange{"profile set " + name + " -b " + c.brokers, 0, "", ""},
		exchange{"logout", 0, "", "logged out"},
		exchange{"topic list", 1, "", "run chronik login"},
		exchange{"token", 1, "", "run chronik login"})
	c.SignIn("bob", nil)
	if said := c.login(t); !strings.Contains(said, `"groups" is missing`) {
		t.Errorf("login:\n%s", said)
	}
	converse(t, exchange{"whoami", 0, "*", `"groups" is missing`}, exchange{"profile delete " + name, 0, "", ""})
	if _, err := os.Stat(file); err == nil {
		t.Error("the tokens outlive their profile")
	}
}

func TestATokenFileAuthenticates(t *testing.T) {
	c := startSSO(t)
	file := privateFile(t, "token", c.IDToken("chronik", "ann")+"\r\n")
	foreign := privateFile(t, "token", c.IDToken("another", "ann"))
	c.Set(tokenstest.Options{Lifetime: -time.Hour})
	direct := " -b " + c.brokers + " --certs-dir " + c.ca
	t.Setenv(session.TokenVariable, file)
	converse(t,
		exchange{"topic describe pay" + direct, 0, "*", ""},
		exchange{"topic describe other", 0, "*", "profile admin"}, // A variable does not override a profile.
		exchange{"topic describe other --token-file " + file, 1, "*", "AUTHORIZATION"},
		exchange{"schema list -o json --token-file " + file, 0, "[]", ""},
		exchange{"schema list --token-file " + foreign, 1, "", "401"},
		exchange{"whoami --token-file " + foreign, 1, "", "rejects the token"},
		exchange{"whoami --token-file " + privateFile(t, "token", c.IDToken("chronik", "ann")), 1, "", "expired at"},
		exchange{"whoami --user ann --token-file " + file, 1, "", "not both"},
		exchange{"whoami --tls -b " + c.brokers, 1, "", "certificate"},
		exchange{"acl allow Group:payments all --cluster", 0, "", ""},
		exchange{"profile set admin --token-file " + file, 0, "", ""},
		exchange{"apply --prune-all -f " + privateFile(t, "f", "acls: []"), 1, "*", "User:ann would lose alter"})
	if _, out, _ := chronik(t, "", "export"); out == "" || strings.Contains(out, "authorizer.groups.") { // It lacks a topic.
		t.Errorf("the export has a config that the nodes set:\n%s", out)
	}
}

func TestAConsumerOutlivesItsTokensButNotItsLogin(t *testing.T) {
	c := startSSO(t)
	c.Set(tokenstest.Options{Lifetime: 4 * time.Second})
	c.login(t, c.console, "--certs-dir", c.ca, "--oidc-ca-file", c.CAFile())
	consume := func() chan string {
		result := make(chan string, 1)
		go func() {
			code, out, errs := chronik(t, "", "consume", "pay", "--from", "end", "-n", "1")
			result <- fmt.Sprint(code, " ", out, errs)
		}()
		before := c.Refreshes.Load()
		poll.Until(t, bound, "the token is refreshed twice", func() bool { return c.Refreshes.Load() >= before+2 || len(result) > 0 })
		return result
	}
	wants := func(result chan string, prefix, text string) {
		poll.Until(t, bound, "the consumer ends", func() bool { return len(result) > 0 })
		if got := <-result; !strings.HasPrefix(got, prefix) || !strings.Contains(got, text) {
			t.Errorf("the consumer ends with %s", got)
		}
	}
	first := consume()
	must(t, "late\n", "produce", "pay")
	wants(first, "0", "late")
	second := consume()
	c.Disable("ann")
	wants(second, "1", "run chronik login")
}

func TestRunningCommandsOutlastAnOutageOfTheProvider(t *testing.T) {
	c := startSSO(t, func(cfg *config.Node) { cfg.Kafka[config.OAuthSkew] = "4" })
	must(t, "", "acl", "allow", "Group:payments", "read", "--group", "g")
	up := tokenstest.Options{Lifetime: 3 * time.Second}
	c.Set(up)
	c.login(t, c.console, "--certs-dir", c.ca, "--oidc-ca-file", c.CAFile())
	const records = 150
	input, feed := io.Pipe()
	commands := []string{"produce pay", fmt.Sprint("consume pay --from start -n ", records), fmt.Sprint("consume pay --from start --group g -n ", records)}
	results := make(chan string, len(commands))
	for _, command := range commands {
		go func() {
			defer input.Close()
			var errs bytes.Buffer
			code := Execute(strings.Fields(command), input, io.Discard, &errs)
			results <- fmt.Sprint(code, " ", command, ": ", &errs)
		}()
	}
	pace := time.Tick(100 * time.Millisecond) // The outage lasts longer than a token and the clock skew.
	for i := range records {
		<-pace
		c.Set(tokenstest.Options{Lifetime: up.Lifetime, Down: i >= 20 && i < records-1})
		fmt.Fprintln(feed, i)
	}
	feed.Close()
	for range commands {
		poll.Until(t, bound, "a command ends", func() bool { return len(results) > 0 })
		if got := <-results; !strings.HasPrefix(got, "0") || !strings.Contains(got, "waiting for a valid token") {
			t.Fatal(got)
		}
	}
}
