package node

import (
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// withPasswords gives nodes a SASL listener and the administrator admin, and says nothing about ACLs.
func withPasswords(t *testing.T) func(*config.Node) {
	ca := certstest.New(t, "ca")
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("admin:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	return func(c *config.Node) {
		c.CertsDir = ca.Dir(c.ID())
		c.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		c.BootstrapUserFile = admins
	}
}

// administration sends a user's requests. Every user's password is "secret".
type administration struct {
	t *testing.T
	*kadm.Client
}

func loginAs(t *testing.T, user string, nodes ...*testNode) administration {
	mechanism := scram.Auth{User: user, Pass: "secret"}.AsSha512Mechanism()
	return administration{t, kadm.NewClient(client(t, nodes, kgo.SASL(mechanism)))}
}

func (a administration) putUser(name string) error {
	user := kadm.UpsertSCRAM{User: name, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}
	results, err := a.AlterUserSCRAMs(testContext(a.t), nil, []kadm.UpsertSCRAM{user})
	return errors.Join(err, results.Error())
}

func (a administration) deleteCredential(name string, mechanism kadm.ScramMechanism) error {
	results, err := a.AlterUserSCRAMs(testContext(a.t), []kadm.DeleteSCRAM{{User: name, Mechanism: mechanism}}, nil)
	return errors.Join(err, results.Error())
}

func (a administration) set(name, value string) error {
	results, err := a.AlterBrokerConfigs(testContext(a.t), []kadm.AlterConfig{{Name: name, Value: &value}})
	if err != nil {
		return err
	}
	return results[0].Err
}

func (a administration) allowAlter(user string) error {
	acl := kadm.NewACLs().Allow("User:" + user).Clusters().Operations(kadm.OpAlter).ResourcePatternType(kadm.ACLPatternLiteral)
	results, err := a.CreateACLs(testContext(a.t), acl)
	if err != nil {
		return err
	}
	return results[0].Err
}

func (a administration) createTopic(name string) error {
	_, err := a.CreateTopic(testContext(a.t), 1, 1, nil, name)
	return err
}

// createInUse creates a topic, after which the cluster counts as one with applications.
func (a administration) createInUse() { a.expect(a.createTopic("in-use"), nil) }

func (a administration) expect(got, want error) {
	a.t.Helper()
	if !errors.Is(got, want) {
		a.t.Fatalf("got %v, want %v", got, want)
	}
}

func TestANewClusterThatAuthenticatesEnforcesACLs(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3, withPasswords(t))
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })

	admin := loginAs(t, "admin", nodes...)
	poll.NoError(t, bound, func() error { return admin.putUser("intern") })
	for _, n := range nodes {
		intern := loginAs(t, "intern", n)
		intern.expect(intern.createTopic("mine"), kerr.TopicAuthorizationFailed)
	}
	admin.expect(admin.createTopic("salaries"), nil)
}

func TestANewClusterNeedsAnAdministrator(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t, "ca")
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir = ca.Dir(1)
		c.KafkaAddr = "ssl://127.0.0.1:0"
	})
	n.cfg.Kafka = nil
	n.expectRefusal(errNoAdministrator)

	n.cfg.BootstrapUserCert = savedCertificate(t, ca, "alice")
	n.start()
	for name, want := range map[string]error{"alice": nil, "bob": kerr.TopicAuthorizationFailed} {
		user := certifiedAs(t, ca, name, n)
		user.expect(user.createTopic(name), want)
	}
}

func (n *testNode) expectRefusal(want error) {
	n.t.Helper()
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}
	select {
	case <-n.Ready():
	case <-n.Failed():
	}
	if err := n.Err(); !errors.Is(err, want) {
		n.t.Fatalf("the node's error is %v", err)
	}
	n.stop()
}

func savedCertificate(t *testing.T, ca *certstest.Authority, name string) string {
	path := filepath.Join(t.TempDir(), "client.crt")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.ClientConfig(name, time.Hour).Certificates[0].Certificate[0]})
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func certifiedAs(t *testing.T, ca *certstest.Authority, name string, nodes ...*testNode) administration {
	return administration{t, kadm.NewClient(client(t, nodes, kgo.DialTLSConfig(ca.ClientConfig(name, time.Hour))))}
}

func TestAClusterWithoutACLsGetsItsFirstAdministrator(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t, "ca")
	n := newTestNode(t, 1, func(c *config.Node) { c.CertsDir = ca.Dir(1) })
	n.start()
	certifiedAs(t, ca, "bob", n).createInUse()
	n.stop()
	n.cfg.Kafka = nil
	n.cfg.BootstrapUserCert = savedCertificate(t, ca, "alice")
	n.start()

	bob := certifiedAs(t, ca, "bob", n)
	bob.expect(bob.createTopic("mine"), nil)
	bob.expect(bob.set(config.SuperUsers, "User:CN=bob"), kerr.ClusterAuthorizationFailed)
	alice := certifiedAs(t, ca, "alice", n)
	alice.expect(alice.set(config.AuthorizerMode, config.AuthorizerEnforce), nil)
}

func TestASingleNodeThatIsSecuredEnforcesACLs(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	n.start()
	createTopics(t, client(t, []*testNode{n}), 1, 1, "in-use")
	n.stop()
	secure := withPasswords(t)
	secure(n.cfg)
	n.cfg.BootstrapUserFile = ""
	n.expectRefusal(errNoAdministrator)
	secure(n.cfg)
	n.start()

	admin := loginAs(t, "admin", n)
	admin.expect(admin.putUser("intern"), nil)
	intern := loginAs(t, "intern", n)
	intern.expect(intern.createTopic("mine"), kerr.TopicAuthorizationFailed)
}

// The cluster is as an earlier release has left it: it has users, and nobody has chosen a mode.
func TestAnExistingClusterKeepsItsModeAndProtectsItsUsers(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, withPasswords(t), func(c *config.Node) { c.Kafka = map[string]string{config.AuthorizerClass: ""} })
	n.start()
	loginAs(t, "admin", n).createInUse()
	n.stop()
	n.cfg.Kafka = nil
	n.start()

	admin := loginAs(t, "admin", n)
	admin.expect(admin.putUser("intern"), nil)
	intern := loginAs(t, "intern", n)
	intern.expect(intern.createTopic("mine"), nil)

	for _, mode := range []string{config.AuthorizerOff, config.AuthorizerTrial} {
		intern.expect(intern.putUser("admin"), kerr.ClusterAuthorizationFailed)
		intern.expect(intern.putUser("friend"), kerr.ClusterAuthorizationFailed)
		intern.expect(intern.set(config.SuperUsers, "User:intern"), kerr.ClusterAuthorizationFailed)
		intern.expect(intern.set(config.AuthorizerMode, config.AuthorizerEnforce), kerr.ClusterAuthorizationFailed)
		intern.expect(intern.putUser("intern"), kerr.ClusterAuthorizationFailed)
		if mode == config.AuthorizerOff {
			admin.expect(admin.set(config.AuthorizerMode, config.AuthorizerTrial), nil)
		}
	}
	intern.expect(intern.allowAlter("intern"), kerr.ClusterAuthorizationFailed)

	admin.expect(admin.allowAlter("intern"), nil)
	intern.expect(intern.putUser("friend"), nil)
	intern.expect(intern.putUser("admin"), kerr.ClusterAuthorizationFailed)
	admin.expect(admin.set(config.SuperUsers, "User:typo"), kerr.InvalidRequest)
}

func TestTheLastSuperUserCannotDeleteItself(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, withPasswords(t))
	n.start()

	admin := loginAs(t, "admin", n)
	admin.expect(admin.set(config.SuperUsers, "User:admin;User:deputy"), nil)
	admin.expect(admin.deleteCredential("admin", kadm.ScramSha256), nil)
	admin.expect(admin.deleteCredential("admin", kadm.ScramSha512), kerr.InvalidRequest)

	admin.expect(admin.putUser("deputy"), nil)
	admin.expect(admin.deleteCredential("admin", kadm.ScramSha512), nil)
}

func TestAFounderWithoutAuthenticationLeavesNoClusterOpen(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 2, withPasswords(t))
	secure := nodes[1].cfg.KafkaAddr
	for _, n := range nodes {
		n.cfg.KafkaAddr = "plaintext://127.0.0.1:0"
	}
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })

	nodes[1].stop()
	nodes[1].cfg.KafkaAddr = secure
	nodes[1].start()
	if mode := storedMode(nodes[1].image()); mode != config.AuthorizerEnforce {
		t.Errorf("the mode is %q", mode)
	}
}

func TestTheFirstAdministratorDoesNotDependOnTheMode(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t, "ca")
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir = ca.Dir(1)
		c.BootstrapUserCert = savedCertificate(t, ca, "alice")
		c.Kafka = map[string]string{config.AuthorizerMode: config.AuthorizerEnforce}
	})
	n.start()
	alice := certifiedAs(t, ca, "alice", n)
	alice.createInUse()
	alice.expect(alice.allowAlter("CN=bob"), nil)

	// ACLs that nobody enforces, such as those that a link has copied, stop no node.
	n.stop()
	n.cfg.Kafka = nil
	n.start()
}

func TestANodeThatLacksTheOthersAuthorizerDoesNotStart(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 2, withPasswords(t), func(c *config.Node) {
		c.Kafka = map[string]string{config.AuthorizerClass: config.StandardAuthorizer}
	})
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	admin := loginAs(t, "admin", nodes...)
	poll.NoError(t, bound, func() error { return admin.putUser("intern") })
	admin.createInUse()

	nodes[1].stop()
	nodes[1].cfg.Kafka = nil
	nodes[1].expectRefusal(errOthersEnforce)
}

func TestAFounderThatIsLateKeepsAllFirstAdministrators(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, withPasswords(t), func(c *config.Node) {
		c.BootstrapUserCert = savedCertificate(t, certstest.New(t, "other"), "alice")
	})
	n.start()

	if late, err := n.firstSuperUsers(); late != n.image().BrokerConfigs[-1][config.SuperUsers] || err != nil {
		t.Errorf("it would write %q, %v", late, err)
	}
}
