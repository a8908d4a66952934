package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestListenerSettings(t *testing.T) {
	plain := Listener{Name: "PLAINTEXT", Protocol: Plaintext, Addr: "h:1", Host: "h", Port: 1}
	secured := Listener{Name: "SSL", Protocol: SSL, Addr: "h:2", Host: "h", Port: 2, ClientAuth: ClientAuthRequired, CertsDir: "/c"}
	with := func(l Listener, change func(*Listener)) Listener { change(&l); return l }
	for _, c := range []struct {
		args []string
		want []Listener
	}{
		{[]string{"--kafka-addr=h:1"}, []Listener{plain}},
		{[]string{"--kafka-addr=plaintext://h:1", "--kafka-addr=ssl://h:2", "--certs-dir=/c"}, []Listener{plain, secured}},
		{[]string{"--kafka-addr=plaintext://h:1, h:2", "--certs-dir=/c"}, []Listener{plain, secured}},
		{[]string{"--kafka-addr=ssl://0.0.0.0:2?name=public&advertised=x:7&client-auth=none&certs=/d", "--one-address"},
			[]Listener{{Name: "PUBLIC", Protocol: SSL, Addr: "0.0.0.0:2", Host: "x", Port: 7, ClientAuth: ClientAuthNone, CertsDir: "/d", ProxyMode: true}}},
		{[]string{"--kafka-addr=plaintext://0.0.0.0:1,ssl://h:2", "--advertised-kafka-addr=h:1", "--certs-dir=/c"},
			[]Listener{with(plain, func(l *Listener) { l.Addr = "0.0.0.0:1" }), secured}},
		{[]string{"--certs-dir=/c"}, []Listener{{Name: "SSL", Protocol: SSL, Addr: defaultKafkaAddr, Host: "localhost",
			Port: 9092, ClientAuth: ClientAuthRequired, CertsDir: "/c"}}},
		{[]string{"--certs-dir=/c", "--kafka-addr=plaintext://" + defaultKafkaAddr},
			[]Listener{{Name: "PLAINTEXT", Protocol: Plaintext, Addr: defaultKafkaAddr, Host: "localhost", Port: 9092}}},
	} {
		n, _, err := load(t, c.args, nil, "")
		if err == nil {
			err = n.Validate()
		}
		if got := n.Listeners(); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v: %+v, %v, want %+v", c.args, got, err, c.want)
		}
	}
	n, _, _ := load(t, []string{"--config", "chronik.toml"}, nil, "certs-dir = \"/c\"\nkafka-addr = [\"plaintext://h:1\", \"ssl://h:2\"]\n")
	if got := n.Listeners(); !reflect.DeepEqual(got, []Listener{plain, secured}) ||
		n.Static()["listener.security.protocol.map"] != "PLAINTEXT:PLAINTEXT,SSL:SSL" {
		t.Errorf("from a file: %+v, %v", got, n.Static())
	}
}

func TestListenersThatCannotWork(t *testing.T) {
	for text, want := range map[string]string{
		"ssl://h:2":                             "--certs-dir: missing",
		"http://h:2":                            "the protocols are plaintext, ssl, sasl_plaintext",
		"h:1,h:2":                               "two listeners have the name PLAINTEXT",
		"h:1?name=a b":                          "letters, digits",
		"h:1?client-auth=required":              "needs TLS: ssl://h:1",
		"h:1?name=":                             "option \"name\" needs one value",
		"h:1?advertised=0.0.0.0:1":              "clients can't connect to",
		"h:1?colour=red":                        "the options are name, advertised",
		"ssl://h:2?client-auth=maybe&certs=/c":  "is not none, requested or required",
		"ssl://0.0.0.0:2?certs=/c&name=outside": "--advertised-kafka-addr: missing",
	} {
		n := Default()
		n.KafkaAddr = text
		if err := n.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	for _, c := range [][]string{
		{"--peer-tls=optional"},
		{"--peer-tls=maybe", "--certs-dir=/c"},
		{"--peer-names=1@a,2@a", "--certs-dir=/c"},
		{"--kafka-addr=h:1", "--kafka-addr=h:2"},
	} {
		if n, _, _ := load(t, c, nil, ""); n.Validate() == nil {
			t.Errorf("%v is accepted", c)
		}
	}
}

func TestWhoMayReadMetrics(t *testing.T) {
	for _, c := range []struct {
		addr, certs, access string
		want                string // "" if the settings are refused
	}{
		{"localhost:9644", "", "", ForEveryone}, {"0.0.0.0:9644", "", "", ForEveryone}, {"localhost:9644", "certs", "",
			ForLocal}, {"0.0.0.0:9644", "certs", "", ForUsers},
		{"0.0.0.0:9644", "certs", "everyone", ForEveryone}, {"localhost:9644", "", "admins", ForAdmins},
		{"0.0.0.0:9644", "", "users", ""}, {"localhost:9644", "", "root", ""}, {"0.0.0.0:9644", "", "local", ForLocal},
	} {
		n := Default()
		n.AdminAddr, n.CertsDir, n.MetricsAccess = c.addr, c.certs, c.access
		if err := n.Validate(); (err == nil) != (c.want != "") || err == nil && n.MetricsFor() != c.want {
			t.Errorf("%+v: %s, %v", c, n.MetricsFor(), err)
		}
	}
}

// Without a setting, the console needs no login only where Kafka's clients need none either and
// other machines can't reach it.
func TestAnUpgradeOpensNoConsole(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{nil, ForEveryone},
		{[]string{"--admin-addr=0.0.0.0:9644"}, ForUsers},
		{[]string{"--certs-dir=/c"}, ForUsers},
		{[]string{"--certs-dir=/c", "--kafka-addr=sasl_ssl://h:1"}, ForUsers},
		{[]string{"--admin-addr=0.0.0.0:9644", "--console-access=everyone"}, ForEveryone},
		{[]string{"--console-access=off"}, ConsoleOff},
	} {
		n, _, err := load(t, c.args, nil, "")
		if err == nil {
			err = n.Validate()
		}
		if got := n.ConsoleFor(); err != nil || got != c.want {
			t.Errorf("%v: %s, %v, want %s", c.args, got, err, c.want)
		}
	}
}

// A password or a certificate opens the console only if it alone opens a listener from there too.
func TestTheConsoleTakesNoWeakerProofThanTheListeners(t *testing.T) {
	for _, c := range []struct {
		listeners               string
		certificates, passwords bool
	}{
		{"sasl_ssl://h:1", false, true},
		{"sasl_ssl://h:1?client-auth=required", false, false},
		{"ssl://h:1,sasl_plaintext://localhost:2", true, false},
		{"sasl_ssl://h:1,ssl://localhost:2", false, true},
		{"sasl_ssl://h:1,ssl://h:2", true, true},
	} {
		n := Default()
		n.CertsDir, n.AdminAddr, n.KafkaAddr = "/c", "0.0.0.0:9644", c.listeners
		certificates, passwords := n.ConsoleTakes(true)
		if certificates != c.certificates || passwords != c.passwords {
			t.Errorf("%+v: certificates %v, passwords %v", c, certificates, passwords)
		}
		if _, passwords = n.ConsoleTakes(false); passwords {
			t.Errorf("%s: passwords are taken although the listeners take tokens only", c.listeners)
		}
	}
}
