package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestSSOConnectionsGainNothingWhenACLsAreTurnedOff(t *testing.T) {
	for _, optOut := range []bool{false, true} {
		s := serveSSO(t, 1, func(n *config.Node) {
			n.KafkaAddr += ",sasl_plaintext://127.0.0.1:0"
			n.Kafka[config.SASLMechanisms] = config.OAuthBearer
			n.OIDC.WithoutACLs = optOut
		})
		s.topic("secret", 1)
		login := oauth.Auth{Token: s.provider.IDToken("web", "ann")}
		ann, err := kgo.NewClient(kgo.SeedBrokers(s.node.LoginConfig().Brokers...), kgo.SASL(login.AsMechanism()))
		s.must(err)
		t.Cleanup(ann.Close)
		connection := ann.SeedBrokers()[0]
		if resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), connection); err != nil || len(resp.Topics) > 0 {
			t.Fatalf("with ACLs: %+v, %v", resp, err)
		}
		s.configure(config.AuthorizerMode, config.AuthorizerTrial)
		if _, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), connection); (err == nil) != optOut {
			t.Errorf("with --oidc-allow-without-acls=%t, listing all topics returns the error %v", optOut, err)
		}
	}
}

func TestSSOSuperUsersCannotLockThemselvesOut(t *testing.T) {
	s := serveSSO(t, 2, func(n *config.Node) { n.Kafka[config.SuperUsers] += ";User:ann" })
	s.provider.SignIn("ann", nil)
	s.signIn()
	poll.NoError(t, bound, func() error { return s.node.Reaches(2) })
	for range 8 { // The console sends the change to any node.
		if status, body := s.ask("GET", "/access/mode?mode=trial", nil); !strings.Contains(body, "could not undo") {
			t.Fatalf("status %d\n%s", status, body)
		}
	}
	s.expect("/account", http.StatusOK, "User:ann")
}
