package policies

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// To find its open transactions, the strategy POOLING asks for a topic's producers, which needs read.
const flinkACLs = `
  - {principal: flink, allow: write, topic: payments.sink.*}
  - {principal: flink, allow: write, transactional-id: payments.sink.*}
  - {principal: flink, allow: read, topic: payments.sink.POOLING}
`

func TestJavaFlinkUnderTheManualsExample(t *testing.T) {
	flink := jars(t, "test/policies/testdata/flink/pom.xml")
	// Flink can't load the classes of a source file that the command java has compiled.
	classes := t.TempDir()
	execute(t, "javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none", "-cp", flink, "-d", classes,
		"testdata/flink/Job.java")
	classPath := classes + string(os.PathListSeparator) + flink

	c := startWithExample(t)
	c.addUser("flink", flinkACLs)
	topics := []string{"payments.sink.INCREMENTING", "payments.sink.POOLING"}
	for _, topic := range topics {
		c.must("topic create " + topic + " -p 3")
	}

	args := append([]string{"Job", c.file(c.login("flink", "")), t.TempDir()}, topics...)
	counts := strings.Fields(execute(t, java(classPath, args...)...))
	if len(counts) != len(topics) {
		t.Fatalf("the job has printed %q, want a number for each topic", counts)
	}

	for i, topic := range topics {
		count, err := strconv.Atoi(counts[i])
		check(t, err)

		// A commit returns before its markers are written.
		poll.NoError(t, bound, func() error {
			committed, err := c.values(topic, "committed")
			if err != nil {
				return err
			}
			return eachOnce(committed, count)
		})

		all, err := c.values(topic, "all")
		check(t, err)
		t.Logf("%s has %d committed records, and %d aborted ones", topic, count, len(all)-count)
		if len(all) <= count {
			t.Errorf("the failures have aborted no record of %s, so the test proves too little", topic)
		}
	}
}

// eachOnce checks that values has the numbers below count, each of them once.
func eachOnce(values []string, count int) error {
	times := map[string]int{}
	for _, value := range values {
		times[value]++
	}

	for number := range count {
		if n := times[strconv.Itoa(number)]; n != 1 {
			return fmt.Errorf("record %d of %d is committed %d times", number, count, n)
		}
	}
	if len(values) != count {
		return fmt.Errorf("%d records are committed, want %d", len(values), count)
	}
	return nil
}
