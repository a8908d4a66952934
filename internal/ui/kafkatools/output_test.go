package kafkatools

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

var kafkaClasses = map[string]string{
	"kafka-topics":           "org.apache.kafka.tools.TopicCommand",
	"kafka-configs":          "org.apache.kafka.tools.ConfigCommand",
	"kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
	"kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
	"kafka-consumer-groups":  "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
}

// kafkasMain is Main with Kafka's own tools.
func kafkasMain(name string, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	cmd := exec.Command("bash", append([]string{"../../../test/support/kafka/kafka.sh", "tool", kafkaClasses[name]}, args...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stderr
	_ = cmd.Run() // The exit code is -1 if it did not start.
	return cmd.ProcessState.ExitCode()
}

var (
	// varying matches ids, times and ports, which differ between runs.
	varying = regexp.MustCompile(`(TopicId: )\S+|(CreateTime:)\d+|(app-)[\w-]{22,}|(127\.0\.0\.1:)\d+ +`)
	// omitted matches what only Kafka prints: deprecation warnings, eligible leader replicas, and an inherited topic config.
	omitted = regexp.MustCompile(`(?m)^.*deprecated.*\n|\tElr: .*|,file.delete.delay.ms=500`)
	// summary matches the lines of standard error that scripts read.
	summary = regexp.MustCompile(`(?m)^(Processed a total|Consumer group).*\n`)
	padding = regexp.MustCompile(` +`)
)

// TestOutputIsKafkas compares our tools on Chronik with a recording of Kafka's tools on Kafka, which make suite NAME=kafka-tools renews.
//
// The directive "run" takes a command line, followed by the lines of its standard input. With "sorted" the order of the output
// does not count, and with "unpadded" the width of columns does not. Of a failure, only the exit code counts. The directive "join"
// takes a group and a topic, and adds a member for the rest of the file.
func TestOutputIsKafkas(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		run := kafkasMain
		addr := os.Getenv("KAFKA_BROKERS")
		if flag.Lookup("rewrite").Value.String() != "true" {
			run = Main
			addr = startNode(t)
		} else if addr == "" {
			t.Fatal("record with make suite NAME=kafka-tools")
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			line, input, _ := strings.Cut(d.Input, "\n")
			args := strings.Fields(line)
			if d.Cmd == "join" {
				join(t, addr, args[0], args[1])
				return ""
			}
			var stdout, stderr bytes.Buffer
			input = strings.NewReplacer(`\0`, "\x00", `\r`, "\r").Replace(input)
			code := run(args[0], append(args[1:], "--bootstrap-server", addr), strings.NewReader(input), &stdout, &stderr)
			if code != 0 {
				t.Logf("%s:\n%.300s\n%.300s", line, &stdout, &stderr)
				return fmt.Sprintln("exit code", code)
			}
			return transcript(d, stdout.String()) + strings.Join(summary.FindAllString(stderr.String(), -1), "")
		})
	})
}

func transcript(d *datadriven.TestData, output string) string {
	output = omitted.ReplaceAllString(output, "")
	output = varying.ReplaceAllString(output, "$1$2$3$4*")
	if d.HasArg("unpadded") {
		output = padding.ReplaceAllString(output, " ")
	}
	var lines []string
	for line := range strings.Lines(output) {
		lines = append(lines, fmt.Sprintf("%q\n", line))
	}
	if d.HasArg("sorted") {
		slices.Sort(lines)
	}
	return strings.Join(lines, "")
}

func startNode(t *testing.T) (addr string) {
	return nodetest.Start(t, 1, nil, func(n *config.Node) { n.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0"} })[0].KafkaAddr()
}

// join returns once a new member of a group has read a record. The member commits nothing.
func join(t *testing.T, addr, group, topic string) {
	member, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ClientID("app"), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(member.Close)
	ctx, cancel := context.WithTimeout(t.Context(), apiTimeout)
	defer cancel()
	if err := member.PollFetches(ctx).Err(); err != nil {
		t.Fatal(err)
	}
}
