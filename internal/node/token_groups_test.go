package node

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestGroupsCountOnceEveryNodeReadsThem(t *testing.T) {
	long.Test(t)
	t.Parallel()
	p := tokenstest.New(t)
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://" + c.KafkaAddr
		c.ProxyMode = true
		c.OIDC.GroupsClaim = "groups"
		c.Kafka = map[string]string{
			config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience,
			config.SASLMechanisms: config.OAuthBearer, config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root;Group:admins",
		}
	})
	first, last := nodes[0], nodes[2]
	last.cfg.OIDC.GroupsClaim = ""
	startAll(nodes)
	as := func(n *testNode, user string) *kgo.Client {
		claims := tokenstest.Claims(user, time.Now(), time.Hour)
		claims["groups"] = "admins"
		return client(t, []*testNode{n}, kgo.SASL(oauth.Auth{Token: p.Token(claims)}.AsMechanism()), kgo.RequestRetries(0))
	}
	listUsers := func(c *kgo.Client) error {
		resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(testContext(t), c.SeedBrokers()[0])
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	enable := func(c *kgo.Client, value string) error {
		results, err := kadm.NewClient(c).AlterBrokerConfigs(testContext(t), []kadm.AlterConfig{{Name: config.AuthorizerGroups, Value: &value}})
		if err != nil {
			return err
		}
		return results[0].Err
	}
	expect := func(what string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Fatalf("%s: %v, want %v", what, got, want)
		}
	}
	logs := func(n *testNode, text string) {
		t.Helper()
		poll.Until(t, bound, text, func() bool { return strings.Contains(n.log.String(), text) })
	}
	restart := func(claim string) {
		last.stop()
		last.cfg.OIDC.GroupsClaim = claim
		last.start()
	}

	ann, root := as(first, "ann"), as(first, "root")
	logs(first, "node 3 does not run with --oidc-groups-claim groups")
	expect("a group before all nodes read groups", listUsers(ann), kerr.ClusterAuthorizationFailed)
	expect("a token at the node without the flag", listUsers(as(last, "root")), nil)

	restart("groups")
	poll.NoError(t, bound, func() error { return listUsers(ann) })
	_, err := kadm.NewClient(root).AlterBrokerConfigsState(testContext(t), nil)
	expect("replacing all configs", err, nil)
	expect("a group after all configs were replaced", listUsers(ann), nil)
	expect("a super user by group turns groups off", enable(ann, "false"), kerr.InvalidRequest)

	restart("")
	if listUsers(as(last, "root")) == nil {
		t.Fatal("a node that has lost the flag accepts tokens")
	}
	logs(last, "this node rejects all tokens")
	poll.NoError(t, bound, func() error { return enable(root, "false") })
	expect("a group after groups were turned off", listUsers(ann), kerr.ClusterAuthorizationFailed)
	early := as(last, "root")
	poll.NoError(t, bound, func() error { return listUsers(early) })
	expect("turning groups on", enable(root, "true"), nil)
	poll.Until(t, bound, "a session without groups ends", func() bool { return listUsers(early) != nil })

	expect("turning groups off", enable(root, "false"), nil)
	restart("groups")
	expect("an attempt to enable groups", first.core.Load().broker.EnableGroups(testContext(t), "groups"), nil)
	expect("a group against the operator's decision", listUsers(ann), kerr.ClusterAuthorizationFailed)
}

func TestAnotherGroupsClaimAppliesOnceEveryNodeHasIt(t *testing.T) {
	long.Test(t)
	t.Parallel()
	p := tokenstest.New(t)
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.OIDC.GroupsClaim = "groups"
		c.Kafka = map[string]string{config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
	})
	startAll(nodes)
	poll.Until(t, bound, "groups are enabled", func() bool { return nodes[0].core.Load().metadata.Image().GroupsEnabled() })
	if _, err := kadm.NewClient(client(t, nodes)).AlterBrokerConfigsState(testContext(t), nil); err != nil {
		t.Fatal(err)
	}
	claims := tokenstest.Claims("ann", time.Now(), time.Hour)
	claims["groups"] = "contractors"
	claims["roles"] = "external"
	text := p.Token(claims)
	allRead := func(group string) error {
		for _, n := range nodes {
			token, err := identities{n.Node}.ByToken(testContext(t), text)
			if err != nil || !slices.Equal(token.Groups, auth.GroupsOf(group)) {
				return fmt.Errorf("node %d would miss a denial of %s: %+v, %v", n.ID(), group, token, err)
			}
		}
		return nil
	}
	for _, n := range nodes {
		if err := allRead("contractors"); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n.cfg.OIDC.GroupsClaim = "roles"
		n.start()
	}
	poll.NoError(t, bound, func() error { return allRead("external") })
}

// A connection keeps the groups that were read when it authenticated, also if groups are enabled only afterwards.
func TestAnotherGroupsClaimAppliesWhileGroupsAreOff(t *testing.T) {
	long.Test(t)
	t.Parallel()
	p := tokenstest.New(t)
	nodes := newTestCluster(t, 1, func(c *config.Node) {
		c.OIDC.GroupsClaim = "groups"
		c.Kafka = map[string]string{config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
	})
	n := nodes[0]
	n.start()
	off := []kadm.AlterConfig{{Name: config.AuthorizerGroups, Value: new("false")}}
	if results, err := kadm.NewClient(client(t, nodes)).AlterBrokerConfigs(testContext(t), off); err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	n.stop()
	n.cfg.OIDC.GroupsClaim = "roles"
	n.start()
	claims := tokenstest.Claims("ann", time.Now(), time.Hour)
	claims["roles"] = "external"
	poll.NoError(t, bound, func() error {
		token, err := identities{n.Node}.ByToken(testContext(t), p.Token(claims))
		if err != nil || !slices.Equal(token.Groups, auth.GroupsOf("external")) {
			return fmt.Errorf("the connection would miss a denial: %+v, %v", token, err)
		}
		return nil
	})
	if n.core.Load().metadata.Image().GroupsEnabled() {
		t.Error("groups are enabled against the operator's decision")
	}
}

func TestOpenAPIsIgnoreCredentialsThatNothingCouldCheck(t *testing.T) {
	t.Parallel()
	p := tokenstest.New(t)
	for _, c := range []struct {
		what, access string
		user, issuer bool
		want         int
	}{
		{"no authentication", config.ForEveryone, false, false, http.StatusOK},
		{"a user", config.ForEveryone, true, false, http.StatusUnauthorized},
		{"an issuer", config.ForEveryone, false, true, http.StatusUnauthorized},
		{"not open", config.ForUsers, false, false, http.StatusUnauthorized},
	} {
		n := newTestNode(t, 1, func(cfg *config.Node) {
			cfg.Registry = config.API{Addr: "127.0.0.1:0", Access: c.access}
			cfg.HTTP = cfg.Registry
			if c.issuer {
				cfg.Kafka = map[string]string{config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
			}
		})
		n.start()
		if c.user {
			user := kadm.UpsertSCRAM{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}
			if _, err := kadm.NewClient(client(t, []*testNode{n})).AlterUserSCRAMs(testContext(t), nil, []kadm.UpsertSCRAM{user}); err != nil {
				t.Fatal(err)
			}
		}
		for _, addr := range []string{n.RegistryAddr(), n.HTTPAddr()} {
			for _, credentials := range []string{"Basic c2hvcDpwcm94eQ==", "Bearer for-the-proxy"} {
				req, _ := http.NewRequestWithContext(testContext(t), "GET", "http://"+addr, nil)
				req.Header.Set("Authorization", credentials)
				req.Close = true
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.StatusCode != c.want {
					t.Errorf("%s, %s: status %d, want %d", c.what, credentials, resp.StatusCode, c.want)
				}
			}
		}
	}
}

func TestOnlyTheOIDCFlagsRefuseUnverifiedAddresses(t *testing.T) {
	t.Parallel()
	p := tokenstest.New(t)
	claims := tokenstest.Claims("ann", time.Now(), time.Hour)
	claims["email"] = "ann@example.com"
	claims["email_verified"] = false
	for flag, accepted := range map[string]bool{"": true, "groups": false} {
		n := newTestNode(t, 1, func(c *config.Node) {
			c.OIDC.GroupsClaim = flag
			c.Kafka = map[string]string{
				config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience, config.OAuthUserClaim: "email",
			}
		})
		n.start()
		if _, err := (identities{n.Node}).ByToken(testContext(t), p.Token(claims)); (err == nil) != accepted {
			t.Errorf("--oidc-groups-claim %q: %v", flag, err)
		}
	}
}
