package config

import (
	"strings"
	"testing"
)

func TestABrokerOfALargerClusterIsWarnedOfPeers(t *testing.T) {
	const combined = "process.roles=broker,controller\ncontroller.listener.names=C\nlisteners=PLAINTEXT://localhost:9092,C://:9093\n"
	for _, c := range []struct{ file, args, sign string }{
		{"zookeeper.connect=localhost:2181", "", "zookeeper.connect"},
		{"process.roles=broker\ncontroller.quorum.voters=9@localhost:9099", "", "process.roles"},
		{"process.roles=controller\ncontroller.quorum.voters=2@localhost:9099", "", "process.roles"},
		{combined + "controller.quorum.voters=1@localhost:9093", "", quorumVoters},
		{combined + "controller.quorum.bootstrap.servers=localhost:9099", "", quorumServers},
		{combined + "controller.quorum.bootstrap.servers=one.localhost:9093", "", quorumServers},

		{combined + "controller.quorum.voters= 2@localhost:9093", "", ""},
		{combined + "controller.quorum.voters=1@localhost:9093", "--node-id=1", ""},
		{combined + "controller.quorum.bootstrap.servers=127.0.0.1:9093", "", ""},
		{combined + "controller.quorum.bootstrap.servers=two.localhost:9093\nadvertised.listeners=PLAINTEXT://two.localhost:9092", "", ""},
		{"zookeeper.connect=", "", ""},
		{"zookeeper.connect=localhost:2181", "--peers=2@localhost:5001 --raft-addr=localhost:5001", ""},
		{"zookeeper.connect=localhost:2181", "--kafka-env", ""},
	} {
		n := loadProperties(t, "node.id=2\n"+c.file, strings.Fields(c.args)...)
		notes := said(t, n)
		want := c.sign != ""
		if n.MayLackPeers() != want || strings.Contains(notes, "--peers") != want || !strings.Contains(notes, c.sign) {
			t.Errorf("%+v: %v, %s", c, n.MayLackPeers(), notes)
		}
	}
}

func TestAFileThatMeansSomethingElseHereIsWarnedOf(t *testing.T) {
	for _, c := range []struct{ file, args, want string }{
		{"zookeeper.connect=localhost:2181", "", "Kafka then listens on all interfaces"},
		{"listener.name.outside.max.connections=5", "", "can't be set for a single listener"},
		{"controller.quorum.voters=1@localhost:9093,2@localhost:9094", "--node-id=1 --peers=1@localhost:5001 --raft-addr=localhost:5001",
			"--peers only this one"},
	} {
		if notes := said(t, loadProperties(t, c.file, strings.Fields(c.args)...)); !strings.Contains(notes, c.want) {
			t.Errorf("%+v: %s", c, notes)
		}
	}
}
