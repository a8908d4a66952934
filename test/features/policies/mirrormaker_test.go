package policies

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mirrorMakerPOM also brings Kafka Connect, on which MirrorMaker is built.
const mirrorMakerPOM = "test/kafka/clients/jvm/mirror-maker/pom.xml"

// The source's alias is "payments", so MirrorMaker copies its topic "cards" to payments.cards. Its checkpoints and the
// source's heartbeats get that prefix too. Copying ACLs would need alter on the cluster, which a team does not have.
const mirrorMakerProperties = `
clusters=payments,target
payments->target.enabled=true
sync.topic.acls.enabled=false
sync.topic.configs.interval.seconds=1
refresh.topics.interval.seconds=5

replication.factor=-1
checkpoints.topic.replication.factor=-1
heartbeats.topic.replication.factor=-1
offset-syncs.topic.replication.factor=-1
config.storage.replication.factor=-1
offset.storage.replication.factor=-1
status.storage.replication.factor=-1
offset.storage.partitions=1
status.storage.partitions=1
payments.plugin.discovery=service_load
target.plugin.discovery=service_load
`

const mirrorMakerACLs = `
  - {principal: mirror, allow: [create, write, alter-configs], topic: payments.*}
  - {principal: mirror, allow: [create, write], topic: heartbeats}
  - {principal: mirror, allow: [create, read, write, describe-configs], topic: mm2-*}
  - {principal: mirror, allow: read, group: payments-mm2}
`

func TestJavaMirrorMakerUnderTheManualsExample(t *testing.T) {
	classPath := jars(t, mirrorMakerPOM)
	c := startWithExample(t)
	c.addUser("mirror", mirrorMakerACLs)

	source := start(t, 1)
	source.must("topic create cards -p 1 -c retention.ms=3d")
	var want []string
	produce := func() {
		for range 100 {
			value := fmt.Sprint(len(want))
			record := &kgo.Record{Topic: "cards", Value: []byte(value)}
			check(t, source.admin.ProduceSync(t.Context(), record).FirstErr())
			want = append(want, value)
		}
	}
	copied := func() error {
		got, err := c.values(cards, "committed")
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("the copy has %v, want 0 to %d", got, len(want)-1)
		}
		return err
	}

	produce()
	properties := mirrorMakerProperties + c.login("mirror", "target.") +
		"payments.bootstrap.servers=" + source.nodes[0].KafkaAddr()
	mirrorMaker := background(t, "mirror-maker", java(classPath,
		"-Dorg.slf4j.simpleLogger.log.org.apache.kafka.connect.mirror.Scheduler=debug",
		"org.apache.kafka.connect.mirror.MirrorMaker", c.file(properties))...)
	c.await(copied)
	for _, internal := range []string{"payments.checkpoints.internal", "payments.heartbeats"} {
		c.await(func() error {
			_, err := c.chronik("topic", "describe", internal)
			return err
		})
	}

	// The sync that brings this change also unsets each config that the source does not set.
	source.must("topic alter cards --set retention.ms=4d --execute")
	c.await(func() error {
		if got := c.effectiveConfig(cards, "retention.ms"); got != "345600000" {
			return fmt.Errorf("retention.ms is %s, want the source's four days", got)
		}
		return nil
	})

	// MirrorMaker does not wait for the response to a sync, so the audit log can be one sync behind its own log.
	const syncs = 8
	logged := mirrorMaker.LogSize()
	before := len(c.audited(cards))
	var lines []string
	var counted int
	c.await(func() error {
		lines = c.audited(cards)[before:]
		if counted = mirrorMaker.CountLogged(logged, "syncing topic configs took"); counted < syncs {
			return fmt.Errorf("MirrorMaker has logged %d of %d syncs", counted, syncs)
		}
		return nil
	})
	t.Logf("%d syncs that change nothing have cost %d audit lines", counted, len(lines))
	if len(lines) == 0 || len(lines) > 2*(counted+2) {
		t.Errorf("want up to two lines for each sync:\n%s", strings.Join(lines, ""))
	}
	if got := c.effectiveConfig(cards, "retention.bytes"); got != "1073741824" {
		t.Errorf("retention.bytes is %s after the syncs, want the policy's default of 1GiB", got)
	}

	produce()
	c.await(copied)
	c.checkCompliance()
}
