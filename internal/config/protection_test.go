package config

import (
	"fmt"
	"strings"
	"testing"
)

// image has the variables of the container image.
const image = "CHRONIK_KAFKA_ADDR=0.0.0.0:9092 CHRONIK_ADVERTISED_KAFKA_ADDR=localhost:9092 " +
	"CHRONIK_ADMIN_ADDR=0.0.0.0:9644 CHRONIK_METRICS_ACCESS=local"

func TestOnlyAnExplicitWordOpensAPortOfAProtectedNode(t *testing.T) {
	const (
		apis   = " --http-addr=0.0.0.0:1 --schema-registry-addr=localhost:2"
		sasl   = "--kafka-addr=sasl_plaintext://h:9092"
		beside = "--certs-dir=/c --kafka-addr=ssl://h:9093,plaintext://localhost:9092"
	)
	for _, c := range []struct{ args, env, open string }{
		{"", "", "PLAINTEXT admin console"},
		{apis, image, "PLAINTEXT schema-registry http"},
		{"--certs-dir=/c --raft-addr=h:5001" + apis, image, ""},
		{"--certs-dir=/c" + apis, "", ""},
		{"--certs-dir=/c --kafka-addr=plaintext://0.0.0.0:9092" + apis, image, "PLAINTEXT schema-registry http"},
		{"--certs-dir=/c --kafka-addr=0.0.0.0:9092?client-auth=none" + apis, image, "SSL"},
		{"--certs-dir=/c --kafka-config=listeners=PLAINTEXT://h:9092", "", "PLAINTEXT console"},
		{"--certs-dir=/c --kafka-config=listeners=A://h:9092", "", ""},
		{beside + apis, "", "PLAINTEXT"},
		{beside + apis + " --trust-local", "", "PLAINTEXT console schema-registry"},
		{sasl + " --admin-addr=0.0.0.0:9644", "", ""},
		{sasl + " --admin-addr=0.0.0.0:9644 --metrics-access=everyone", "", "admin"},
		{sasl + " --raft-addr=h:5001 --peer-tls=off", "", "peer"},
	} {
		n, _, _ := load(t, strings.Fields(c.args), strings.Fields(c.env), "")
		var open []string
		for _, p := range n.Ports() {
			if p.Who == ForEveryone {
				open = append(open, p.Name)
			}
		}
		if err := n.Validate(); err != nil || strings.Join(open, " ") != c.open {
			t.Errorf("%+v: %v are open, %v", c, open, err)
		}
	}
}

func TestAPortThatWouldBeOpenByDefaultStopsAProtectedNode(t *testing.T) {
	for _, c := range []struct{ args, env, file, want string }{
		{"--kafka-addr=sasl_plaintext://h:9092 --raft-addr=h:5001", "", "", "--peer-tls=off"},
		{"--kafka-addr=sasl_plaintext://localhost:9092 --raft-addr=localhost:5001", "", "", "--peer-tls=off"},
		{"--kafka-addr=ssl://h:9092?certs=/c --raft-addr=h:5001", "", "", "--peer-tls=off"},
		{"--raft-addr=h:5001 --kafka-config=" + AuthorizerClass + "=" + StandardAuthorizer, "", "", "--peer-tls=off"},

		{"--kafka-addr=h:1,sasl_plaintext://h:2", "", "", "plaintext://h:1 to leave it open"},
		{"--kafka-addr=h:1,ssl://h:2?certs=/c", "", "", "plaintext://h:1 to leave it open"},
		{"--bootstrap-user-file=admins", image, "", "--bootstrap-user-file"},
		{"--kerberos-keytab=k", image, "", "--kerberos-keytab"},
		{"--oidc-issuer=https://login.example.com --oidc-client-id=c", image, "", "issuer"},
		{"", image, "kafka-addr='sasl_plaintext://0.0.0.0:9092'", "asks for SASL_PLAINTEXT"},
		{"--certs-dir=/c --kafka-addr=h:1 --kafka-addr=ssl://h:2", "", "", "Write plaintext://"},
	} {
		n, _, _ := load(t, strings.Fields(c.args+" --config=chronik.toml"), strings.Fields(c.env), c.file)
		if err := n.Validate(); len(flagsOf(err)) != 1 || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
