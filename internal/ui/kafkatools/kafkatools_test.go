package kafkatools

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// step is a command line, with its exit code and a part of its output. Its standard input follows " <".
type step struct {
	line string
	code int
	want string
}

func follow(t *testing.T, addr string, steps []step) {
	t.Helper()
	for _, c := range steps {
		var out bytes.Buffer
		line, input, _ := strings.Cut(c.line, " <")
		args := strings.Fields(line + " --bootstrap-server PLAINTEXT://" + addr)
		if code := Main(args[0], args[1:], strings.NewReader(input), &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: code %d, want %q\n%.2000s", line, code, c.want, &out)
		}
	}
}

func TestTheLinesOfHealthChecksAndInitContainers(t *testing.T) {
	follow(t, startNode(t), []step{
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
		{"kafka-configs --describe --topic ab --all", 0, "  cleanup.policy=delete sensitive=false"},
		{"kafka-configs --describe --entity-type brokers --all", 0, "All configs for broker 1 are:"},
		{"kafka-configs --describe --entity-type brokers --entity-default", 0, "Default configs for brokers"},
		{"kafka-configs --describe --group g", 0, "Dynamic configs for group g are:"},
		{"kafka-configs --describe --user u --client c", 1, "chronik quota"},
	})
}

func TestTooFewBrokersFailSoon(t *testing.T) {
	long.Test(t)
	addr := startNode(t)
	began := time.Now()
	follow(t, addr, []step{{"kafka-topics --create --topic a --replication-factor 3", 1, "larger than the number of brokers, 1"}})
	if took := time.Since(began); took > apiTimeout/2 {
		t.Errorf("it took %v", took)
	}
}

const (
	produce = "kafka-console-producer --topic t "
	consume = "kafka-console-consumer --topic t "
	reset   = "kafka-consumer-groups --reset-offsets --export --group g "
)

func TestAGroupResumesAfterTheLastPrintedRecord(t *testing.T) {
	t.Parallel()
	addr := startNode(t)
	follow(t, addr, []step{
		{"kafka-topics --create --topic t --partitions 1", 0, ""},
		{produce + "<one\ntwo\nthree", 0, ""},
		{consume + "--group g --from-beginning --max-messages 1", 0, "one\nProcessed"},
		{consume + "--group g --max-messages 1 --consumer-property enable.auto.commit=false", 0, "two\n"},
		{consume + "--group g --value-deserializer LongDeserializer", 1, "offset 1 of t-0"},
		{consume + "--consumer-property group.id=g --from-beginning --max-messages 1", 0, "two\n"},
		{reset + "--topic t --to-offset 99", 0, "t,0,3"},
		{reset + "--topic t --shift-by -99", 0, "t,0,0"},
		{reset + "--topic t --shift-by 9223372036854775807", 0, "t,0,3"},
		{reset + "--topic t --to-datetime 2200-01-01T00:00:00.000+01:00", 0, "t,0,3"},
		{reset + "--topic t --to-datetime 1970-01-01T00:00:00.000", 0, "t,0,0"},
		{reset + "--all-topics --to-current", 0, "t,0,2"},
	})
	join(t, addr, "g", "t")
	follow(t, addr, []step{
		{reset + "--topic t --to-earliest --execute", 1, "the current state is Stable"},
		{"kafka-consumer-groups --delete --group g", 1, "NON_EMPTY_GROUP"},
	})
}

func TestNamesAreEscapedAndRecordsAreNot(t *testing.T) {
	t.Parallel()
	follow(t, startNode(t), []step{
		{"kafka-topics --create --topic t --partitions 1", 0, ""},
		{produce + "<\x1b[2J\x9b", 0, ""},
		{consume + "--group g\x1b[2J\u202e --from-beginning --max-messages 1", 0, "\x1b[2J\x9b\n"},
		{"kafka-consumer-groups --list", 0, `g\u001b[2J\u202e`},
		{"kafka-consumer-groups --describe --all-groups", 0, `'g\u001b[2J\u202e' has no active members`},
	})
}

func TestMistakesAreNamed(t *testing.T) {
	follow(t, startNode(t), []step{
		{"kafka-topics --create --topic t --partitions 1 --config max.message.bytes=2000", 0, ""},
		{produce + "<" + strings.Repeat("these need several batches\n", 500), 0, ""},
		{produce + "<fits\n" + strings.Repeat("x", 3000), 1, "line 2 was not acknowledged"},
		{produce + "--property parse.key=true <k\tkept\nbad", 1, "line number 2"},
		{consume + "--partition 0 --offset 500 --max-messages 2", 0, "fits\nkept\n"},
		{"kafka-console-producer --topic misspelt <a", 0, "misspelt does not exist"},
		{produce + "--line-reader Mine", 1, "use chronik produce"},
		{produce + "--producer-property partitioner.class=Mine", 1, "use chronik produce"},
		{consume + "--formatter Mine", 1, "use chronik consume"},
		{consume + "--partition 1", 1, "no partition 1"},
		{consume + "--offset 1", 1, "needs --partition"},
		{"kafka-console-consumer --include (", 1, "invalid regular expression"},
		{"kafka-consumer-groups --describe --group nobody", 1, "nobody"},
		{"kafka-consumer-groups --delete --group g --topic t", 1, "use chronik group"},
		{reset + "--from-file f", 1, "use chronik group"},
		{reset + "--topic t", 1, "--to-earliest"},
		{reset + "--topic t:1 --to-latest", 1, "no partition 1"},
		{reset + "--topic t --shift-by 1", 1, "no committed offset"},
		{reset + "--topic t --by-duration 5m", 1, "PT30M"},
	})
}

func TestFloatsArePrintedAsByJava(t *testing.T) {
	for n, want := range map[float64]string{0: "0.0", 0.001: "0.001", -0.00025: "-2.5E-4", 1e7: "1.0E7", 10485760: "1.048576E7"} {
		if got := javaFloat(n, 64); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTheConsumerSaysWhetherAMissingTopicIsCreated(t *testing.T) {
	follow(t, startNode(t), []step{
		{consume + "--timeout-ms 1 --consumer-property allow.auto.create.topics=false", 0, "it will not be created"},
		{consume + "--timeout-ms 1", 0, "it will be created"},
	})
	strict := nodetest.Start(t, 1, nil, func(n *config.Node) { n.AutoCreateTopics = false })[0]
	follow(t, strict.KafkaAddr(), []step{{consume + "--timeout-ms 1", 0, "it will not be created"}})
}
