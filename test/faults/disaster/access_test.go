package disaster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// access has a user with a quota, who may write to one topic only.
type access struct{}

const clerksPassword = "a-long-secret"

func (access) setUp(c *cluster) {
	createClerk(c)
	c.run("topic create tills -p 1")
	c.run("acl allow clerk write --topic tills")
}

// createClerk creates what a link does not copy.
func createClerk(c *cluster) {
	file := filepath.Join(c.t.TempDir(), "password")
	c.must(os.WriteFile(file, []byte(clerksPassword), 0o600))
	c.run("user create clerk --from", file)
	c.run("quota set user:clerk produce=10MiB")
	c.run("acl mode enforce")
}

func clerk(ctx context.Context, c *cluster) *kgo.Client {
	login := scram.Auth{User: "clerk", Pass: clerksPassword}.AsSha512Mechanism()
	return c.client(ctx, kgo.SeedBrokers(c.TLS.Addrs...), kgo.DialTLSConfig(c.tls), kgo.SASL(login))
}

func (access) work(ctx context.Context, c *cluster, l *ledger) {
	cl := clerk(ctx, c)
	l.repeat(ctx, 5*pace, func(_ int, id string) error { return produce(ctx, cl, "tills", id, "paid") })
}

func (access) check(c *cluster, l *ledger, p promise) {
	l.checkKept(c, "tills", p)
	for _, list := range []string{"user list", "quota list"} {
		if out := c.run(list); strings.Contains(out, "clerk") != p.users {
			c.t.Fatalf("chronik %s prints:\n%s", list, out)
		}
	}
	if !p.users {
		createClerk(c)
	}
	ctx, cancel := context.WithCancel(c.bounded())
	defer cancel()
	cl := clerk(ctx, c)
	c.must(produce(ctx, cl, "tills", "check", "paid"))
	if err := produce(ctx, cl, "credits", "theft", 1); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		c.t.Errorf("a write without the permission gets %v", err)
	}
}
