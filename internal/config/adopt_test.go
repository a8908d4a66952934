package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// loadProperties returns the configuration from a server.properties and flags, on a machine with
// the name "host".
func loadProperties(t *testing.T, file string, args ...string) *Node {
	t.Helper()
	n := Default()
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	Flags(flags, n)
	if err := flags.Parse(append(args, "--config", "server.properties")); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(n, flags, nil, func(string) ([]byte, error) { return []byte(file), nil }); err != nil {
		t.Fatal(err)
	}
	return n
}

// kraft has the settings of config/server.properties in Kafka's distribution.
const kraft = `# comments
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=4
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=100
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
`

func TestKafkasOwnFileIsTaken(t *testing.T) {
	for name, file := range map[string]string{
		"as it comes": kraft, "Windows": strings.ReplaceAll(kraft, "\n", "\r\n"), "with a byte-order mark": "\ufeff" +
			kraft, "with blanks": strings.ReplaceAll(kraft, "=", " = "),
		"with colons": strings.ReplaceAll(kraft, "=", ": "), "of old Macs": strings.ReplaceAll(kraft, "\n", "\r"),
	} {
		n := loadProperties(t, file, "--data-dir", "/data")
		if err := n.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		host, port := n.Listeners()[0].Host, n.Listeners()[0].Port
		if n.ID() != 1 || n.Listeners()[0].Addr != ":9092" || host != "localhost" || port != 9092 ||
			n.NumPartitions != 4 || n.DataDir != "/data" || n.Kafka["log.retention.hours"] != "100" {
			t.Errorf("%s: id %d, listens on %s, tells %s:%d, %+v", name, n.ID(), n.Listeners()[0].Addr, host, port, n)
		}
		if len(n.Notes()) != 3 { // of log.dirs, and of the two addresses of the controller
			t.Errorf("%s: %q", name, n.Notes())
		}
	}
}

func TestKafkasNodeIDsCarryOver(t *testing.T) {
	for file, want := range map[string]int32{"node.id=0\n": 0, "broker.id=0\n": 0, "node.id=4\n": 4, "broker.id=-1\n": DefaultNodeID, "": DefaultNodeID} {
		if n := loadProperties(t, file); n.ID() != want || n.Static()["node.id"] != fmt.Sprint(want) || len(n.Notes()) > 0 {
			t.Errorf("%q: id %d, notes %q", file, n.ID(), n.Notes())
		}
	}
}

func TestAnEmptyBooleanIsAnError(t *testing.T) {
	for _, name := range []string{"auto.create.topics.enable", "log.cleaner.enable"} {
		if err := loadProperties(t, name+"= \n").Validate(); err == nil || !strings.Contains(err.Error(), name) ||
			!strings.Contains(err.Error(), "true or false") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOldAndForeignNamesDoNotKeepANodeFromStarting(t *testing.T) {
	n := loadProperties(t, "broker.id=0\nzookeeper.connect=zk:2181\noffsets.topic.replication.factor=1\nlog.message.format.version=2.8\nport=9093\nconfluent.license.topic.replication.factor=1\n"+
		"password.encoder.secret=hunter2\nconnections.max.idle.ms=-1\nmax.connections.per.ip=2147483647\nlog.retention.ms=-2\nlog.dirs=/a, /b\n")
	if err := n.Validate(); err != nil {
		t.Fatal(err)
	}
	if n.ID() != 0 || n.DataDir != "/a" || n.Limits.IdleTimeout < 1000*time.Hour || n.Limits.MaxConnectionsPerAddr != defaultMaxConnectionsPerAddr {
		t.Errorf("%+v", n)
	}
	if said := strings.Join(n.Notes(), "\n"); !strings.Contains(said, "confluent.license") || !strings.Contains(said,
		"only the first") || strings.Contains(said, "hunter2") {
		t.Errorf("it says %s", said)
	}
	if got := (Layers{Static: n.Static()}).Topic(nil).Int("retention.ms"); got != -1 {
		t.Errorf("log.retention.ms=-2 is %d", got)
	}
	for _, name := range strings.Fields(removedNames) {
		if d, ok := Brokers.Lookup(name); !ok || !d.Inert || !strings.HasPrefix(d.Doc, "Without effect") {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// These settings ask for protected listeners, so the node must not start. The error must not show
// their values.
func TestSecurityThatIsNotThereStopsTheStart(t *testing.T) {
	const jaas = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="hunter2";`
	for _, setting := range []string{
		"listeners=SASL_SSL://:9093", "listeners=PLAINTEXT://:9092,SSL://:9093",
		"listeners=OUTSIDE://:9092\nlistener.security.protocol.map=OUTSIDE:SASL_PLAINTEXT",
		"listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT",
		"ssl.keystore.password=hunter2", "ssl.client.auth=required", "sasl.jaas.config=" + jaas,
		"listener.name.outside.plain.sasl.jaas.config=" + jaas, "sasl.oauthbearer.allow.unverified.issuer=true",
		"security.inter.broker.protocol=SSL", "delegation.token.secret.key=hunter2",
	} {
		n := loadProperties(t, setting+"\n", "--advertised-kafka-addr=h:9092")
		err := n.Validate()
		if err == nil || !strings.Contains(err.Error(), "--bootstrap-user-file") && !strings.Contains(err.Error(),
			"--certs-dir") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", setting, err)
		}
		if strings.HasPrefix(setting, "listeners") {
			continue
		}
		n = Default()
		name, value, _ := strings.Cut(setting, "=")
		n.SetKafka(name, value) // as programs with an embedded server do
		if err := n.Validate(); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", setting, err)
		}
	}
	n := loadProperties(t, "ssl.client.auth=none\nauthorizer.class.name=\nsecurity.inter.broker.protocol=PLAINTEXT\n")
	if err := n.Validate(); err != nil {
		t.Errorf("nothing is to be protected: %v", err)
	}
	n, _, _ = load(t, []string{"--kafka-config", "ssl.key.password: hunter2"}, nil, "")
	if err := n.Validate(); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "ssl.key.password") {
		t.Errorf("misspelt: %v", err)
	}
}

func TestListeners(t *testing.T) {
	for _, c := range []struct {
		file, listen, told string
		notes              int
	}{
		{"listeners=PLAINTEXT://127.0.0.1:9095", "127.0.0.1:9095", "127.0.0.1:9095", 0},
		{"advertised.listeners=PLAINTEXT://b1:9092", ":9092", "b1:9092", 0},
		{"listeners=IN://:29092,OUT://:9092\nadvertised.listeners=IN://kafka:29092,OUT://localhost:9092\n" +
			"listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT", ":29092", "kafka:29092", 1},
		{"listeners=PLAINTEXT://[::1]:9092", "[::1]:9092", "[::1]:9092", 0},
		{"num.io.threads=3", "localhost:9092", "", 0},
	} {
		n := loadProperties(t, c.file)
		if err := n.Validate(); err != nil || n.Listeners()[0].Addr != c.listen || n.AdvertisedKafkaAddr != c.told || len(n.Notes()) != c.notes {
			t.Errorf("%s: %s, told %s, notes %q, %v", c.file, n.KafkaAddr, n.AdvertisedKafkaAddr, n.Notes(), err)
		}
	}
	n := loadProperties(t, "listeners=PLAINTEXT://:9092\nadvertised.listeners=PLAINTEXT://:9092\n") // Kafka advertises the machine's name then
	if host := n.Listeners()[0].Host; host == "" || len(n.Notes()) != 1 || n.Validate() != nil {
		t.Errorf("told %q, notes %q, %v", host, n.Notes(), n.Validate())
	}
	n, _, _ = load(t, []string{"--max-request-bytes=100MiB", "--kafka-config=socket.request.max.bytes=104857600", "--kafka-config=num.partitions=3"}, nil, "")
	if err := n.Validate(); err != nil || n.NumPartitions != 3 {
		t.Errorf("set twice to the same, or by Kafka's name: %v", err)
	}
	n = loadProperties(t, "listeners=PLAINTEXT://:9092\nnode.id=7", "--kafka-addr=127.0.0.1:1", "--node-id=3")
	if n.KafkaAddr != "127.0.0.1:1" || n.ID() != 3 || n.Validate() != nil {
		t.Errorf("the file wins over flags: %s, node %d, %v", n.KafkaAddr, n.ID(), n.Validate())
	}
}

// Three brokers that are started with the unchanged files of a Kafka cluster must not form three
// clusters.
func TestMembersOfAClusterNeedPeers(t *testing.T) {
	for _, file := range []string{"controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093", "controller.quorum.bootstrap.servers=a:9093,b:9093"} {
		n := loadProperties(t, "node.id=2\n"+file)
		if err := n.Validate(); err == nil || !strings.Contains(err.Error(), "--peers") {
			t.Errorf("%s: %v", file, err)
		}
		n = loadProperties(t, "node.id=2\n"+file, "--peers=1@a:1,2@b:1,3@c:1", "--raft-addr=b:1", "--advertised-kafka-addr=b:2")
		if err := n.Validate(); err != nil {
			t.Errorf("%s, with --peers: %v", file, err)
		}
	}
}

func TestProperties(t *testing.T) {
	got, _, err := parseProperties("a=1\n  b : two \n! c=3\nd=x,\\\n   y\ne\\=f=g=h\nu=\\u0041\\\\\nempty=\nalone\na=2\nlast=\\")
	want := map[string]string{"a": "2", "b": "two", "d": "x,y", "e=f": "g=h", "u": `A\`, "empty": "", "alone": "", "last": ""}
	if err != nil || len(got) != len(want) {
		t.Fatalf("%q, %v", got, err)
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s is %q, want %q", k, got[k], v)
		}
	}
	for _, bad := range []string{"a=\\u00", "a=\\uwxyz"} {
		if _, _, err := parseProperties("ok=1\n" + bad); err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := parseConfig("x.toml", []byte("rack = '\xe4'")); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("TOML in Latin-1: %v", err)
	}
	for _, raw := range []string{"\xff\xfep\x00o\x00r\x00t\x00=\x00\xe4\x00", "\xfe\xff\x00p\x00o\x00r\x00t\x00=\x00\xe4"} {
		if f, err := parseConfig("x.properties", []byte(raw)); err != nil || f.kafka["port"] != "ä" {
			t.Errorf("UTF-16: %q, %v", f.kafka, err)
		}
	}
	if f, err := parseConfig("X.PROPERTIES", []byte("# f\xfcr uns\nport=ä")); err != nil || f.kafka["port"] != "ä" {
		t.Errorf("a comment in Latin-1: %q, %v", f.kafka, err)
	}
	if _, err := parseConfig("x.properties", []byte("\nport=\xe4")); err == nil ||
		err.Error() != "line 2 is not utf-8: save the file as UTF-8" {
		t.Errorf("a value in Latin-1: %v", err)
	}
	if f, err := parseConfig("x.toml", []byte("\ufeffrack = 'r'\r\n")); err != nil || f.flags["rack"] != "r" {
		t.Errorf("a byte-order mark: %q, %v", f.flags, err)
	}
}

func FuzzProperties(f *testing.F) {
	f.Add(kraft)
	f.Add("a\\:b c\\\n=d")
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseConfig("server.properties", []byte(s))
		for name, value := range got.kafka {
			if err == nil && !ofSecurity(name) && strings.ContainsAny(value, "\r\n") {
				t.Errorf("%q has several lines", name)
			}
		}
	})
}

func TestTimersOfUnsupportedAuthenticationAreAccepted(t *testing.T) {
	for setting, accepted := range map[string]bool{
		"sasl.kerberos.min.time.before.relogin=45000": true,
		"sasl.kerberos.ticket.renew.jitter=0.1":       true,
		"sasl.login.refresh.window.factor=0.7":        true,
		"sasl.login.read.timeout.ms=1000":             true,
		"delegation.token.expiry.time.ms=1000":        true,
		"sasl.kerberos.min.time.before.relogin=soon":  false,
		"sasl.kerberos.kinit.cmd=/bin/kinit":          false,
		"sasl.login.class=com.example.Login":          false,
	} {
		name, value, _ := strings.Cut(setting, "=")
		d, _ := Brokers.Lookup(name)
		if err := d.Validate(value); (err == nil) != accepted {
			t.Errorf("%s at run time: %v", setting, err)
		}
		n, _, _ := load(t, []string{"--kafka-config", setting}, nil, "")
		if err := n.Validate(); (err == nil) != accepted {
			t.Errorf("%s as a flag: %v", setting, err)
		}
	}
	n := loadProperties(t, "listener.name.outside.oauthbearer.sasl.login.refresh.window.factor=0.7\n")
	if err := n.Validate(); err != nil {
		t.Errorf("a timer of one listener: %v", err)
	}
}
