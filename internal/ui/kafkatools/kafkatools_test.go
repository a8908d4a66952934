package kafkatools

import (
	"bytes"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/node/nodetest"
)

func TestTheLinesOfHealthChecksAndInitContainers(t *testing.T) {
	addr := nodetest.Start(t, 1, nil)[0].KafkaAddr()
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"cub kafka-ready 1 60", 0, ""},
		{"cub kafka-ready 2 0", 1, "timed out"},
		{"kafka-broker-api-versions.sh", 0, "Produce(0): "},
		{"kafka-cluster.sh cluster-id", 0, "Cluster ID: "},
		{"kafka-metadata-quorum describe --status", 0, "LeaderId:      1"},
		{"kafka-consumer-groups --list", 0, ""},
		{"kafka-topics --create --topic a --partitions 2 --replication-factor 1 --config retention.ms=5000", 0, "Created topic a."},
		{"kafka-topics --create --topic a", 1, "already exists"},
		{"kafka-topics --create --if-not-exists --topic=a", 0, ""},
		{"kafka-topics --create --topic ab", 0, "Created"},
		{"kafka-topics --alter --topic a --partitions 3", 0, ""},
		{"kafka-configs --alter --entity-type topics --entity-name a --add-config cleanup.policy=[compact,delete],segment.ms=9", 0, "Completed"},
		{"kafka-topics --describe --topic a", 0,
			"PartitionCount: 3\tReplicationFactor: 1\tConfigs: cleanup.policy=compact,delete,retention.ms=5000,segment.ms=9"},
		{"kafka-topics --delete", 1, "--topic is missing"},
		{"kafka-topics --delete --topic a", 0, ""},
		{"kafka-topics --describe --topic a", 1, "does not exist"},
		{"kafka-topics -list", 0, "ab\n"},
		{"kafka-topics --create --topic c --replica-assignment 1", 1, "minimal version"},
		{"kafka-configs --alter --entity-type users --entity-name u --add-config " +
			"SCRAM-SHA-256=[password=p],SCRAM-SHA-512=[iterations=8192,password=q]", 0, "for user u"},
		{"kafka-configs --alter --entity-type users --entity-name u --add-config producer_byte_rate=1", 1, "chronik quota"},
	} {
		var out bytes.Buffer
		args := strings.Fields(c.line + " --bootstrap-server PLAINTEXT://" + addr)
		if code := Main(args[0], args[1:], &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: code %d\n%s", c.line, code, &out)
		}
	}
}
