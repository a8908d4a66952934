package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Each change of permissions, quotas, configs and nodes has a line with its author, the client's
// address and the old value. The line has no passwords.
func TestTheAuditLogSaysWhoChangedWhat(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, admins := filepath.Join(dir, "audit.log"), filepath.Join(dir, "admins")
	if err := os.WriteFile(admins, []byte("admin:hunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ca := certstest.New(t, "ca")
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr, c.AuditLog, c.BootstrapUserFile = ca.Dir(1), "ssl://127.0.0.1:0", path, admins
		c.Kafka = map[string]string{config.SuperUsers: "User:CN=ops", config.AuthorizerMode: config.AuthorizerTrial}
	})
	n.start()
	c := client(t, []*testNode{n}, kgo.DialTLSConfig(ca.ClientConfig("ops", time.Hour)))
	createTopics(t, c, 1, 1, "text")
	admin, ctx := kadm.NewClient(c), testContext(t)
	day, hour := "86400000", "3600000"
	for _, retention := range []string{day, hour} {
		if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.ms", Value: &retention}}, "text"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "billing", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "correct horse"}}); err != nil {
		t.Fatal(err)
	}
	enforce := config.AuthorizerEnforce
	if _, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: config.AuthorizerMode, Value: &enforce}}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateACLs(ctx,
		kadm.NewACLs().Allow("User:billing").AllowHosts("*").Topics("text").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`msg="an administrator was created from --bootstrap-user-file" user=admin`,
		`msg="a client has logged in" principal="User:CN=ops" host=127.0.0.1`,
		`msg="a config was changed" resource=Topic name=text config=retention.ms old=86400000 new=3600000 by="User:CN=ops" host=127.0.0.1`,
		`msg="a user's credential was changed" user=billing mechanism=SCRAM-SHA-256`,
		`msg="a config was changed" resource=Broker name="" config=authorizer.mode new=enforce by="User:CN=ops"`,
		`msg="ACL created"`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the audit log lacks %s", want)
		}
	}
	for _, secret := range []string{"hunter2", "correct horse"} {
		if strings.Contains(string(text)+n.log.String(), secret) {
			t.Errorf("a log has the password %q", secret)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if t.Failed() {
		t.Logf("%s", text)
	}
}

// A node whose certificate has expired is not ready, and says why. A client whose certificate was
// taken back loses its connection.
func TestCertificatesEnd(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	ca := certstest.New(t, "ca")
	dir := ca.Dir(1)
	n := newTestNode(t, 1, func(c *config.Node) { c.CertsDir, c.KafkaAddr = dir, "ssl://127.0.0.1:0" })
	n.start()
	c := client(t, []*testNode{n}, kgo.DialTLSConfig(ca.ClientConfig("alice", time.Hour)), kgo.RequestRetries(0), kgo.RetryTimeout(time.Second))
	if err := c.Ping(testContext(t)); err != nil {
		t.Fatal(err)
	}
	if err := certs.Revoke(dir, "alice"); err != nil {
		t.Fatal(err)
	}
	n.ReloadCertificates()
	poll.NoError(t, bound, func() error {
		if c.Ping(testContext(t)) == nil {
			return fmt.Errorf("a client with a revoked certificate is served")
		}
		return nil
	})
	if err := client(t, []*testNode{n}, kgo.DialTLSConfig(ca.ClientConfig("alice", time.Hour))).Ping(testContext(t)); err != nil {
		t.Errorf("with a certificate that was issued later: %v", err)
	}
	poll.NoError(t, bound, func() error {
		if time.Until(n.certs.stores[dir].Current().Expires) > time.Minute { // also again, if the certificate ended before the node had read it
			ca.Renew(dir, 1, 2*time.Second, ca)
			n.ReloadCertificates()
		}
		if err := n.readiness(); err == nil || !strings.Contains(err.Error(), "has expired on") {
			return fmt.Errorf("the node's readiness: %v", err)
		}
		return nil
	})
}

// Clients of the other mechanism can't log in after a new password, and the log says why.
func TestAPasswordThatDeletesAMechanismIsLogged(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	n.start()
	admin := kadm.NewClient(client(t, []*testNode{n}))
	const line = `deleted the user's credential for the other mechanism" user=billing mechanism=SCRAM-SHA-256`
	for i, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512, kadm.ScramSha512, kadm.ScramSha512} {
		change := kadm.UpsertSCRAM{User: "billing", Mechanism: m, Iterations: 4096, Password: "correct horse"}
		if _, err := admin.AlterUserSCRAMs(testContext(t), nil, []kadm.UpsertSCRAM{change}); err != nil {
			t.Fatal(err)
		}
		if got, want := strings.Count(n.log.String(), line), []int{0, 0, 1, 1}[i]; got != want {
			t.Errorf("after change %d the log has %d such lines, want %d", i+1, got, want)
		}
	}
}
