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
	flink := jars(t, "test/features/policies/testdata/flink/pom.xml")
	// Flink can't load the classes of a source file that the command java has compiled.
	classes := t.TempDir()
	execute(t, "javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none", "-cp", flink, "-d", classes,
		"testdata/flink/Job.java")
	classPath := classes + string(os.PathListSeparator) + flink

	for _, naming := range []string{"INCREMENTING", "POOLING"} {
		t.Run(naming, func(t *testing.T) {
			topic := "payments.sink." + naming
			c := startWithExample(t)
			c.addUser("flink", flinkACLs)
			c.must("topic create " + topic + " -p 3")

			output := execute(t, java(classPath, "Job", c.file(c.login("flink", "")), topic, naming, t.TempDir())...)
			count, err := strconv.Atoi(strings.TrimSpace(output))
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
			t.Logf("%d records are committed, and %d aborted", count, len(all)-count)
			if len(all) <= count {
				t.Error("the failures have aborted no record, so the test proves too little")
			}
		})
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
