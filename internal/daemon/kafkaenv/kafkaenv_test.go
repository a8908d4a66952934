package kafkaenv

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
)

type files = map[string]string

// load configures a node in an image with further files. variables has | between them, and ROOT for the image's root.
func load(t *testing.T, variables string, more files) (n *config.Node, report string, err error) {
	t.Helper()
	root := t.TempDir()
	for _, set := range []files{{"etc/chronik/launch": ""}, more} {
		for name, text := range set {
			path := filepath.Join(root, name)
			if os.MkdirAll(filepath.Dir(path), 0o700) != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
				t.Fatal("can't write", path)
			}
		}
	}
	c := &Container{Environ: strings.Split("CHRONIK_KAFKA_ENV=true|"+strings.ReplaceAll(variables, "ROOT", root), "|"), Hostname: "box", Root: root}
	t.Cleanup(func() { c.Close() })
	n = config.Default()
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.Flags(flags, n)
	warnings, err := config.LoadWith(n, flags, c.Variables(), os.ReadFile, func() []string { return c.Configure(n) })
	if err != nil {
		t.Fatal(err)
	}
	report = fmt.Sprintf("%v %v raft=%q users=%v initial=%v", n.Given(), warnings, n.RaftAddr, n.Users, c.InitialUsers)
	return n, strings.ReplaceAll(report, root, ""), n.Validate()
}

const (
	three     = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093|"
	sasl      = "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092|"
	ann       = "KAFKA_CLIENT_USERS=ann|KAFKA_CLIENT_PASSWORDS=hunter2|"
	plain     = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	krb5      = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
	ownJAAS   = "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG="
	zookeeper = "KAFKA_ZOOKEEPER_CONNECT=zoo:2181|KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1|"
)

func TestVariablesBecomeSettings(t *testing.T) {
	for _, c := range []struct {
		variables, want string
		files           files
	}{
		{"", "0.0.0.0:9092?name=PLAINTEXT&advertised=localhost:9092|--data-dir=/var/lib/kafka/data", nil},
		{"CHRONIK_KAFKA_ENV=false|KAFKA_NODE_ID=3", "KAFKA_NODE_ID is ignored|read with --kafka-env", nil},
		{zookeeper + "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:1,TC-0://h:2,|KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=TC-0:PLAINTEXT",
			"0.0.0.0:1?name=PLAINTEXT&advertised=k:1,plaintext://0.0.0.0:2?name=TC-0&advertised=h:2", nil},
		{"KAFKA_LOG_RETENTION_HOURS=1|KAFKA_CFG_LOG_RETENTION_HOURS=2|KAFKA_HEAP_OPTS=-Xmx1g|KAFKA_PORT=tcp://x|KAFKA_BROKER_RACK=",
			"log.retention.hours=2|no effect in Chronik: KAFKA_HEAP_OPTS]", nil},
		{"KAFKA_NUM_PARTITIONS=2|CHRONIK_NUM_PARTITIONS=3|KAFKA_LOG_DIRS=/a,/b", "--num-partitions=3|--data-dir=/a ", nil},
		{"KAFKA_CFG_NODE_ID=0|KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@:9093", `--node-id=0|advertised=box:9092|raft=""|--data-dir=/bitnami/kafka/data`,
			files{"proc/self/mounts": "/dev/a /bitnami ext4\n/dev/a /var/lib/kafka/data ext4\n"}},
		{"", "--data-dir=/var/lib/kafka/data", files{"proc/self/mounts": "/dev/a /bitnami ext4\n", "var/lib/kafka/data/node.json": ""}},
		{three + "KAFKA_NODE_ID=2|KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://b:9093", `--peers=1@a:9093,2@b:9093,3@c:9093|raft="b:9093"`, nil},
		{three + zookeeper + "KAFKA_BROKER_ID=3", `raft="0.0.0.0:9093"`, nil},
		{three + "KAFKA_NODE_ID=4|KAFKA_PROCESS_ROLES=broker|KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://d:9092", "--advertised-raft-addr=d:5001", nil},
		{"KAFKA_NODE_ID=1|KAFKA_INITIAL_CONTROLLERS=1@a:1:x-Y,2@b:1:z|KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1,b:1", "--peers=1@a:1,2@b:1 ", nil},
		{"KAFKA_LISTENERS=PLAINTEXT://:1,CONTROLLER://:2|KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=box:2", `raft=""`, nil},
		{sasl + ann + "KAFKA_NODE_ID=1|KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093", `sasl_plaintext://|raft=""|map[ann:hunter2]`, nil},
		{ann + "ALLOW_PLAINTEXT_LISTENER=yes|KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL", "KAFKA_CLIENT_USERS has no effect", nil},
		{sasl + ann + "KAFKA_SECURITY_PROTOCOL=SASL_PLAINTEXT", "no effect in Chronik: KAFKA_SECURITY_PROTOCOL", nil},
		{sasl + ann + "KAFKA_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf", "map[ann:", nil},
		{sasl + ann + three + "KAFKA_NODE_ID=1|CHRONIK_PEER_TLS=off", `raft="0.0.0.0:9093"`, nil},
		{ann + three + "KAFKA_NODE_ID=1|KAFKA_LISTENERS=SASL_PLAINTEXT://:1,PLAINTEXT://:2", "--peer-tls=off", nil},
		{"CHRONIK_CERTS_DIR=/c", "--kafka-addr=0.0.0.0:9092?", nil},
		{"CHRONIK_CERTS_DIR=/c|KAFKA_LISTENERS=PLAINTEXT://:9092", "--kafka-addr=plaintext://", nil},
		{sasl + ownJAAS + plain + `username="x" password="y" user_my-app="a;\"//b";|KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SASL_ENABLED_MECHANISMS=PLAIN`,
			`map[my-app:a;"//b]|sasl.enabled.mechanisms=PLAIN]`, nil},
		{sasl + "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=ROOT/jaas", "users=map[bob:b]|initial=map[eve:e]", files{
			"jaas":    "Client { Other required user_zoo=z; };\r\nKafkaServer {\n" + plain + "\n// user_old=\"o\"\n/* user_a=a */ user_bob=b;\n};",
			scramFile: "SCRAM-SHA-256=[name=eve,password=e]\n"}},
		{sasl + "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI|KAFKA_OPTS=-Djava.security.auth.login.config=ROOT/jaas -Djava.security.krb5.conf=ROOT/krb5",
			"--kerberos-keytab=/k.keytab|--kerberos-realm=A.TEST|sasl.kerberos.service.name=broker", files{
				"jaas": "KafkaServer {\n" + krb5 + `keyTab="/k.keytab" principal="broker/h@B.TEST";};`, "krb5": "[libdefaults]\ndefault_realm = A.TEST"}},
		{sasl + "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_GSSAPI_SASL_JAAS_CONFIG=" + krb5 + `keyTab="/k" principal="*";|` +
			"KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES=RULE:[1:$1]|KAFKA_OPTS=-Djava.security.krb5.realm=R",
			"--kerberos-keytab=/k |--kerberos-realm=R|to.local.rules=RULE:[1:$1]", nil},
		{ann, "sasl_plaintext://0.0.0.0:7", files{"etc/kafka/docker/server.properties": "listeners=SASL_PLAINTEXT://:7"}},
		{"", "--node-id=4", files{"mnt/shared/config/server.properties": "node.id=4", "etc/kafka/server.properties": "node.id=5"}},
		{"CHRONIK_CONFIG=ROOT/server.properties|KAFKA_NODE_ID=5|" + ann, "--node-id=5|sasl_plaintext://0.0.0.0:7",
			files{"server.properties": "node.id=4\nlisteners=SASL_PLAINTEXT://:7"}},
	} {
		_, report, err := load(t, c.variables, c.files)
		for want := range strings.SplitSeq(c.want, "|") {
			if err != nil || !strings.Contains(report, want) {
				t.Errorf("%s:\nwant %s in %s\n%v", c.variables, want, report, err)
			}
		}
	}
}

func TestAJAASFileIsReadAsByJava(t *testing.T) {
	const options = "KAFKA_OPTS=-Ddir=/old -Ddir=/etc -Dempty= -Dword=it's=$1 -Dservice=broker -Dhome=ROOT " +
		"-Djava.security.auth.login.config==file:${home}/jaas"
	const keytab = krb5 + `principal="${service}/${unused}@R" keyTab=`
	for entry, want := range map[string]string{
		keytab + `"file:///k";`:                          "--kerberos-keytab=/k ",
		keytab + `"FILE:/k";`:                            "--kerberos-keytab=/k ",
		keytab + `"file:${dir}${/}${empty}k";`:           "--kerberos-keytab=/etc/k ",
		keytab + `"/k";`:                                 "sasl.kerberos.service.name=broker",
		keytab + `"${missing}/k";`:                       "-DNAME=VALUE in KAFKA_OPTS",
		plain + `password="${unused}" user_a="${word}";`: "users=map[a:it's=$1]",
		plain + `user_a="${missing}";`:                   "is not replaced",
		plain + `user_a="${empty}";`:                     "needs a valid name, and the password",
	} {
		_, report, err := load(t, sasl+options, files{"jaas": "KafkaServer {\n" + entry + "\n};"})
		if err != nil {
			report = err.Error()
		}
		if !strings.Contains(report, want) {
			t.Errorf("%s:\nwant %s in %s", entry, want, report)
		}
	}
}

func TestWhatCannotBeHonouredStopsTheStart(t *testing.T) {
	for _, c := range [][2]string{
		{"KAFKA_SECURITY_PROTOCOL=SSL", "can't be honoured"},
		{sasl, "there is no user"},
		{ann, "in spite of KAFKA_CLIENT_USERS"},
		{"KAFKA_SSL_CLIENT_AUTH=required", "in spite of KAFKA_SSL_CLIENT_AUTH"},
		{"CHRONIK_BOOTSTRAP_USER_FILE=admins", "would admit every client"},
		{ann + "ALLOW_PLAINTEXT_LISTENER=no", "ALLOW_PLAINTEXT_LISTENER forbids"},
		{ann + "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT", "set KAFKA_CFG_LISTENERS"},
		{sasl + ann + "KAFKA_CLIENT_USERS=ann,bob", "one password for each"},
		{sasl + ann + "CHRONIK_KAFKA_ADDR=h:9092", "would replace the listener"},
		{sasl + ann + "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI", "GSSAPI"},
		{sasl + ann + "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_SERVER_CALLBACK_HANDLER_CLASS=Ldap", "HANDLER_CLASS can't be honoured"},
		{sasl + ownJAAS + "Ldap required secret=hunter2;", "no other can be loaded"},
		{sasl + ownJAAS + plain + `user_a="hunter2"`, "semicolon"},
		{sasl + ownJAAS + plain + `user_a="${env:A}";`, "is not replaced"},
		{"KAFKA_LISTENERS=SASL_PLAINTEXT://:1,B://:2|KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=B:SASL_PLAINTEXT|" + ownJAAS + plain + "user_a=hunter2;", "differ"},
		{"KAFKA_LISTENERS=SECURE://:1", "no known protocol"},
		{"KAFKA_LISTENERS=PLAINTEXT://:1|KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:TLS", "no known protocol"},
		{"KAFKA_LISTENERS=PLAINTEXT://:1|KAFKA_ADVERTISED_LISTENERS=SSL://h:1", "only advertised"},
		{"KAFKA_LISTENERS=SSL://:1", "KAFKA_SSL_KEYSTORE_LOCATION"},
		{"KAFKA_LISTENERS=SSL://:1|KAFKA_SSL_ENABLED_PROTOCOLS=TLSv1.3", "also accept TLS 1.2"},
		{"KAFKA_LISTENERS=SSL://:1|KAFKA_LISTENER_NAME_SSL_SSL_CIPHER_SUITES=x", "CIPHER_SUITES can't be honoured"},
		{sasl + ann + "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_CONNECTIONS_MAX_REAUTH_MS=60000", "set KAFKA_CONNECTIONS_MAX_REAUTH_MS"},
		{"KAFKA_AUTHORIZER_CLASS_NAME=Mine", "must be " + config.StandardAuthorizer},
		{three + sasl + ann + "KAFKA_NODE_ID=1", "CHRONIK_CERTS_DIR"},
		{three + "KAFKA_NODE_ID=1|KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:SSL", "CHRONIK_CERTS_DIR"},
		{three + "KAFKA_NODE_ID=1|KAFKA_PROCESS_ROLES=controller", "remove this service"},
		{three, "--node-id: missing"},
		{"KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=other:9093", "a cluster of its own"},
		{zookeeper + "KAFKA_BROKER_ID=2", "a cluster of its own"},
		{zookeeper + "KAFKA_DEFAULT_REPLICATION_FACTOR=3", "a cluster of its own"},
		{"KAFKA_LOG_DIRS=ROOT/new,ROOT/old", "chronik link create"},
	} {
		_, _, err := load(t, c[0], files{"old/meta.properties": ""})
		if text := fmt.Sprint(err); !strings.Contains(text, c[1]) || strings.Contains(text, "hunter2") {
			t.Errorf("%s:\nwant %s in %s", c[0], c[1], text)
		}
	}
}

func TestStoresBecomeCertificates(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	made, err := certs.NewAuthority("broker", time.Hour)
	check(err)
	pair, err := tls.X509KeyPair(made.Certificate, made.Key)
	check(err)
	keys, err := pkcs12.Modern.Encode(pair.PrivateKey, pair.Leaf, nil, "secret")
	check(err)
	trusted, err := pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{pair.Leaf}, "secret")
	check(err)
	const bitnami = "bitnami/kafka/config/certs/kafka."
	stores := files{
		secretsDir + "/k": string(keys), secretsDir + "/t": string(trusted), secretsDir + "/c": "secret\n",
		bitnami + "keystore.pem": string(made.Certificate), bitnami + "keystore.key": string(made.Key), bitnami + "truststore.pem": string(made.Certificate),
	}
	for _, variables := range []string{
		"KAFKA_LISTENERS=SSL://:1,SASL_SSL://:2|KAFKA_SSL_CLIENT_AUTH=required|KAFKA_SSL_KEYSTORE_FILENAME=k|" +
			"KAFKA_SSL_KEYSTORE_CREDENTIALS=c|KAFKA_SSL_TRUSTSTORE_FILENAME=t|KAFKA_SSL_TRUSTSTORE_CREDENTIALS=c",
		"KAFKA_CFG_LISTENERS=SSL://:1,SASL_SSL://:2|KAFKA_TLS_TYPE=PEM",
		"KAFKA_LISTENERS=SSL://:1,SASL_SSL://:2|KAFKA_TLS_CLIENT_AUTH=required|KAFKA_SSL_KEYSTORE_FILENAME=k|" +
			"KAFKA_SSL_KEYSTORE_CREDENTIALS=c|KAFKA_SSL_TRUSTSTORE_FILENAME=t|KAFKA_SSL_TRUSTSTORE_CREDENTIALS=c",
	} {
		n, _, err := load(t, ann+variables, stores)
		check(err)
		for i, want := range []string{config.ClientAuthRequired, config.ClientAuthNone} {
			l := n.Listeners()[i]
			store, err := certs.Open(l.CertsDir, certs.Use{Clients: i == 0}, slog.New(slog.DiscardHandler))
			check(err)
			if l.ClientAuth != want || !store.Current().Leaf().Equal(pair.Leaf) {
				t.Errorf("%s: the listener is %+v", variables, l)
			}
		}
	}
}

func TestOnlyTheMountedFilesPlaceholdersAreResolved(t *testing.T) {
	mounted := files{"mnt/shared/config/server.properties": "config.providers=env\n" +
		"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n" +
		"broker.rack=${env:ZONE}\nlog.retention.hours=${env:HOURS}\n"}
	for variables, want := range map[string][]string{
		"": {"--rack=a ", "log.retention.hours=${env:HOURS}"},
		"KAFKA_BROKER_RACK=${env:ZONE}|KAFKA_LOG_RETENTION_HOURS=2": {"--rack=${env:ZONE} ", "log.retention.hours=2", "taken literally"},
	} {
		n, report, err := load(t, "ZONE=a|HOURS=5|"+variables, mounted)
		report += fmt.Sprint(n.Notes())
		for _, part := range want {
			if err != nil || !strings.Contains(report, part) {
				t.Errorf("%s: %q is missing in %s: %v", variables, part, report, err)
			}
		}
	}
}
