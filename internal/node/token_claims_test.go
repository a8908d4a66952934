package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestDenialsOutlastAChangedGroupsClaimUntilItIsConfirmed(t *testing.T) {
	long.Test(t)
	t.Parallel()
	p := tokenstest.New(t)
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.OIDC.GroupsClaim = "groups"
		c.Kafka = map[string]string{
			config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience,
			config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:ANONYMOUS",
		}
	})
	startAll(nodes)
	first := nodes[0]
	admin := kadm.NewClient(client(t, nodes))

	claims := tokenstest.Claims("carl", time.Now(), time.Hour)
	claims["groups"] = "contractors"
	text := p.Token(claims)
	expect := func(claim, groups string) {
		t.Helper()
		poll.Until(t, bound, "the claim is "+claim, func() bool { return first.groupRules().Claim == claim })
		token, err := identities{first.Node}.ByToken(testContext(t), text)
		if err != nil || fmt.Sprint(token.Groups) != groups {
			t.Fatalf("with the claim %s: %+v, %v; want %s", claim, token, err, groups)
		}
	}
	alter := func(edit kadm.AlterConfig) {
		t.Helper()
		poll.NoError(t, bound, func() error {
			results, err := admin.AlterBrokerConfigs(testContext(t), []kadm.AlterConfig{edit})
			if err != nil {
				return err
			}
			return results[0].Err
		})
	}

	expect("groups", "[Group:contractors]")
	denial := kadm.NewACLs().Deny("Group:contractors").DenyHosts("*").Topics("t").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	if results, err := admin.CreateACLs(testContext(t), denial); err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}

	t.Log("The config is mistyped while a node is down, so that the nodes do not correct it.")
	nodes[2].stop()
	alter(kadm.AlterConfig{Name: config.AuthorizerGroupsClaim, Value: new("gruops")})
	expect("gruops", "[~Group:contractors]")
	nodes[2].start()
	expect("groups", "[Group:contractors]")

	t.Log("The flag is mistyped on all nodes, and so is its correction.")
	for _, typo := range []string{"group", "Groups"} {
		for _, n := range nodes {
			n.stop()
			n.cfg.OIDC.GroupsClaim = typo
			n.start()
		}
		expect(typo, "[~Group:contractors]")
	}

	if _, err := admin.AlterBrokerConfigsState(testContext(t), nil); err != nil {
		t.Fatal(err)
	}
	expect("Groups", "[~Group:contractors]")

	alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: config.AuthorizerPreviousClaims})
	poll.Until(t, bound, "the confirmation applies", func() bool { return len(first.groupRules().Previous) == 0 })
	expect("Groups", "[]")
}
