package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// alone has the settings of a single broker with ZooKeeper.
const alone = "zookeeper.connect=localhost:2181\noffsets.topic.replication.factor=1\n"

func TestABrokerOfALargerClusterFormsNoClusterOfItsOwn(t *testing.T) {
	const combined = "process.roles=broker,controller\ncontroller.listener.names=C\nlisteners=PLAINTEXT://localhost:9092,C://:9093\n"
	used := t.TempDir()
	if err := os.WriteFile(filepath.Join(used, identityFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ file, args, sign string }{
		{alone, "", "the id 2"},
		{"zookeeper.connect=localhost:2181", "--node-id=0", "Kafka needs three"},
		{alone + "default.replication.factor=2", "--node-id=1", "default.replication.factor"},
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
		want := c.sign != ""
		err := loadProperties(t, "node.id=2\n"+c.file, strings.Fields(c.args)...).Validate()
		if (err != nil) != want || !strings.Contains(fmt.Sprint(err), c.sign) {
			t.Errorf("%+v: %v", c, err)
		}

		// A node that has its cluster already goes on.
		n := loadProperties(t, "node.id=2\n"+c.file, append(strings.Fields(c.args), "--data-dir", used)...)
		notes := said(t, n)
		if n.MayLackPeers() != want || strings.Contains(notes, "--peers") != want || !strings.Contains(notes, c.sign) {
			t.Errorf("%+v: %v, %s", c, n.MayLackPeers(), notes)
		}
	}
}

func TestAFileThatMeansSomethingElseHereIsWarnedOf(t *testing.T) {
	for _, c := range []struct{ file, args, want string }{
		{"process.roles=broker,controller", "", "Kafka then listens on all interfaces"},
		{alone + "broker.id=0", "", "zookeeper.connect is set"},
		{alone + "broker.id=1", "", "zookeeper.connect is set"},
		{"listener.name.outside.max.connections=5", "", "can't be set for a single listener"},
		{"controller.quorum.voters=1@localhost:9093,2@localhost:9094", "--node-id=1 --peers=1@localhost:5001 --raft-addr=localhost:5001",
			"--peers only this one"},
	} {
		if notes := said(t, loadProperties(t, c.file, strings.Fields(c.args)...)); !strings.Contains(notes, c.want) {
			t.Errorf("%+v: %s", c, notes)
		}
	}
}
