package runbooks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

const kafkaProperties = `authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
log.cleaner.backoff.ms=500
log.cleaner.dedupe.buffer.size=8000000
log.retention.hours=1000`

// quickJava makes the JVM cheap for a short run.
const quickJava = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1"

func TestAMoveFromApacheKafka(t *testing.T) {
	if os.Getenv("CHRONIK_LINKS") == "" {
		t.Skip("make suite NAME=links runs this")
	}
	jars, err1 := harness.Jars(t.Context(), "kafka-streams", "4.4.0")
	program, err2 := filepath.Abs("testdata/Count.java")
	kafka, _, err3 := harness.NewKafka(t.Context(), t.TempDir(), 3, true, kafkaProperties, quickJava)
	if err := cmp.Or(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Stop)
	for _, n := range kafka.Nodes {
		harness.Within(t, bound, func(context.Context) error { return n.Start() })
	}
	source, c, state := &cluster{Cluster: kafka, t: t}, startLinking(t, 3), t.TempDir()
	count := func(on *cluster, upTo int) string {
		return on.must(fmt.Sprintf("seq 100 | sed s/.*/word/ | chronik produce words; "+
			"%s java -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp '%s' %s $CHRONIK_BROKERS %s %d",
			quickJava, jars, program, state, upTo))
	}
	source.connect()
	source.awaitReplicas()
	source.must("for t in words counts; do chronik topic create $t -p 1; done; chronik topic create unclean -p 1 -r 1 -c min.insync.replicas=1")
	source.fill()
	source.must("seq 10 | chronik produce unclean; chronik topic trim orders --before +7 --execute")
	count(source, 100)
	source.succeed("[ $(chronik consume prices -e | wc -l) -lt 3000 ]") // It has gaps.
	c.link(source)
	c.await("chronik topic describe orders -o json", "3600000000")
	c.loseRecords(source)
	c.transactWhileKilling(source, 1)
	c.switchOver(source)
	if out := count(c.cluster, 200); !strings.Contains(out, "restored 0 records") {
		t.Errorf("Kafka Streams has not gone on with its state: %s", out)
	}
	c.await(`chronik consume counts -e --isolation committed -f '%v\n' | diff - <(seq 200) && echo equal`, "equal")
}

// loseRecords lets the only replica of the topic "unclean" come back without its records, as after
// an unclean election, and writes others at their offsets.
func (c linking) loseRecords(source *cluster) {
	c.await("chronik link verify old unclean", "unclean +10 ")
	c.succeed("chronik link pause old")
	for _, n := range source.Nodes {
		if logs, _ := filepath.Glob(filepath.Join(n.Dir, "unclean-0", "*.log")); logs != nil {
			n.Kill()
			harness.Within(c.t, bound, func(context.Context) error { return errors.Join(os.Truncate(logs[0], 0), n.Start()) })
		}
	}
	source.succeed("seq 101 130 | chronik produce unclean")
	source.awaitReplicas()
	c.succeed("chronik link resume old")
	c.await("chronik link status", "unclean +failed .*the source has truncated its log")
	c.await("chronik link verify old unclean", "offset 0 has different records")
	c.must(`[ "$(chronik consume unclean -e)" = "$(seq 10)" ]`)
	source.must("chronik topic delete unclean --execute")
	c.must("chronik topic delete unclean --execute")
}
