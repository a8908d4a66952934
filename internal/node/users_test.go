package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// closedCluster starts nodes that enforce ACLs, and returns a function that logs in at some of
// them. Their first administrator has the password "first".
func closedCluster(t *testing.T, size int) (nodes []*testNode, login func(password string, at ...*testNode) *kgo.Client) {
	t.Helper()
	ca, admins := certstest.New(t, "ca"), filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("admin:first\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes = newTestCluster(t, size, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr, c.BootstrapUserFile = ca.Dir(c.NodeID), "sasl_plaintext://127.0.0.1:0", admins
		c.Kafka = map[string]string{config.AuthorizerClass: config.StandardAuthorizer}
	})
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	return nodes, func(password string, at ...*testNode) *kgo.Client {
		return client(t, at, kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha512Mechanism()), kgo.RequestRetries(0))
	}
}

// setPassword sets the password of the administrator for one mechanism, as Kafka's tools do.
func setPassword(t *testing.T, c *kgo.Client, password string) error {
	rs, err := kadm.NewClient(c).AlterUserSCRAMs(testContext(t), nil,
		[]kadm.UpsertSCRAM{{User: "admin", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	if err != nil {
		return err
	}
	return rs.Error()
}

// An administrator who has lost the password sets another one through a temporary listener that
// only the node's machine reaches. A new password in --bootstrap-user-file changes nothing, and the
// node logs that.
func TestALostAdministratorComesBackIn(t *testing.T) {
	t.Parallel()
	nodes, login := closedCluster(t, 2)
	if err := login("first", nodes...).Ping(testContext(t)); err != nil {
		t.Fatal(err)
	}
	n := nodes[0]
	n.stop()
	if err := os.WriteFile(n.cfg.BootstrapUserFile, []byte("admin:hunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.cfg.KafkaAddr += ",plaintext://127.0.0.1:0?name=rescue&mode=one-address"
	n.cfg.Kafka[config.SuperUsers] = "User:ANONYMOUS"
	n.start()
	poll.NoError(t, bound, func() error {
		if !strings.Contains(n.log.String(), "--bootstrap-user-file has no effect") {
			return errors.New("the node does not say that the changed file has no effect")
		}
		return nil
	})
	if err := login("hunter2", n).Ping(testContext(t)); err == nil {
		t.Error("the password in the changed file is valid")
	}
	poll.NoError(t, bound, func() error {
		return setPassword(t, client(t, nil, kgo.SeedBrokers(n.kafka.server.Addr("RESCUE").String())), "third")
	})
	if err := login("third", nodes[1]).Ping(testContext(t)); err != nil {
		t.Errorf("with the new password: %v", err)
	}
	if strings.Contains(n.log.String(), "hunter2") {
		t.Error("the log has a password")
	}
}

func TestTheBootstrapUserFileMayBeAPipe(t *testing.T) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	fmt.Fprintln(writer, "admin:a long password")
	writer.Close()

	n := &Node{cfg: &config.Node{BootstrapUserFile: fmt.Sprint("/dev/fd/", reader.Fd())}}
	for range 2 {
		if logins, err := n.bootstrapLogins(); len(logins) != 1 {
			t.Errorf("the logins are %v, %v", logins, err)
		}
	}
}
