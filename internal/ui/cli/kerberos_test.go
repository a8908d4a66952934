package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestCommandsLogInWithKerberos(t *testing.T) {
	key := kerberostest.NewKey("kafka/127.0.0.1")
	cacheOf := func(key kerberostest.Key) string {
		return kerberostest.File(t, kerberostest.Cache(t, kerberostest.NewTicket("alice", key)))
	}
	t.Setenv(profile.DirVariable, filepath.Join(t.TempDir(), "profiles"))
	t.Setenv("KRB5_CONFIG", kerberostest.Krb5Conf(t))
	t.Setenv("KRB5CCNAME", cacheOf(key))
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = privateFile(t, "admins", "admin:u7Gk2nQw")
		cfg.Kerberos.Keytab = kerberostest.File(t, kerberostest.Keytab(t, key))
	})

	password := " --user admin --password-file " + privateFile(t, "password", "u7Gk2nQw")
	must(t, "", "profile", "set", "k", "-b", os.Getenv(session.BrokersVariable), "--kerberos")
	for line, want := range map[string]string{
		"whoami --kerberos":             "User:alice\nauthentication  kerberos",
		"whoami --profile k":            "User:alice\nauthentication  kerberos",
		"whoami --profile k" + password: "User:admin\nauthentication  password",
	} {
		if out := must(t, "", strings.Fields(line)...); !strings.Contains(out, want) {
			t.Errorf("%s:\n%s", line, out)
		}
	}

	must(t, "", strings.Fields("profile set k"+password)...)
	if out := must(t, "", "whoami", "--profile", "k"); !strings.Contains(out, "User:admin") {
		t.Errorf("after the profile got a password:\n%s", out)
	}

	t.Setenv("KRB5CCNAME", cacheOf(kerberostest.NewKey(key.Owner)))
	converse(t,
		exchange{"whoami --kerberos", 1, "", "keytab does not match the KDC"},
		exchange{"whoami --kerberos" + password, 1, "", "only one of Kerberos"},
		exchange{"whoami --kerberos-keytab none", 1, "", "the keytab: open none"},
		exchange{"whoami --kerberos-principal bob", 1, "", "belongs to"})
}

func TestTheStatusNotesAKeytabOfAnotherHostUntilATicketFits(t *testing.T) {
	key := kerberostest.NewKey("kafka/h1.example.test")
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = privateFile(t, "admins", "admin:u7Gk2nQw")
		cfg.Kerberos.Keytab = kerberostest.File(t, kerberostest.Keytab(t, key))
		cfg.Kerberos.Realm = kerberostest.Realm
	})

	const note = `no principal for the advertised host "127.0.0.1"`
	status := []string{"cluster", "status", "--user", "admin", "--password-file", privateFile(t, "password", "u7Gk2nQw")}
	if out := must(t, "", status...); !strings.Contains(out, note) {
		t.Errorf("the status is silent:\n%s", out)
	}

	key.Owner = "kafka/127.0.0.1" // It is a second name of the account.
	t.Setenv("KRB5_CONFIG", kerberostest.Krb5Conf(t))
	t.Setenv("KRB5CCNAME", kerberostest.File(t, kerberostest.Cache(t, kerberostest.NewTicket("alice", key))))
	must(t, "", "whoami", "--kerberos")
	if out := must(t, "", status...); strings.Contains(out, note) {
		t.Errorf("the status still has the note:\n%s", out)
	}
}

func TestALinkIsRefusedIfOnlyTheBootstrapAddressHasAPrincipal(t *testing.T) {
	key := kerberostest.NewKey("kafka/127.0.0.1")
	port := freePorts(t, 1)
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = fmt.Sprintf("sasl_plaintext://127.0.0.1:%d?advertised=localhost:%[1]d", port)
		cfg.Kafka[config.AuthorizerMode] = config.AuthorizerOff
		cfg.Kerberos.Keytab = kerberostest.File(t, kerberostest.Keytab(t, key))
		cfg.Kerberos.Realm = kerberostest.Realm
	})

	t.Setenv("KRB5_CONFIG", kerberostest.Krb5Conf(t))
	t.Setenv("KRB5CCNAME", kerberostest.File(t, kerberostest.Cache(t, kerberostest.NewTicket("mover", key))))
	source := privateFile(t, "old.properties",
		fmt.Sprintf("bootstrap.servers=127.0.0.1:%d\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI", port))
	single(t, func(cfg *config.Node) { cfg.LinksDir = filepath.Dir(source) })

	converse(t, exchange{"link create old --topics .* --allow-wider-access --execute", 1, "", "such as localhost:"})
}
