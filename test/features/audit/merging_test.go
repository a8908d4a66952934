package audit

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// An application commits without being a member, as Flink does, and trims its topic, as Kafka Streams does.
func TestRoutineEntriesAreMergedButEveryRewindIsLogged(t *testing.T) {
	c := start(t, 2)
	oldest := kversion.Stable()
	oldest.SetMaxKeyVersion(int16(kmsg.OffsetCommit), 2)

	counts := map[string]int{} // the requests that the nodes must account for, by their fields
	for _, m := range c.nodes {
		old := &member{admin: kadm.NewClient(c.connect(m.endpoint, kgo.MaxVersions(oldest)))}
		for _, app := range []*member{m, old} {
			topic, group := c.newTopic(), c.newName("g")
			commit := func(by *member, offset int64) func() error {
				return func() error { return by.commit(t.Context(), group, topic, offset) }
			}

			c.expect("OffsetCommit", audit.OffsetsSet, "new=0:1", commit(app, 1))
			for range audit.Unmerged {
				check(t, commit(app, 2)())
			}
			check(t, commit(app, 3)())

			// The rewind is ahead of all that the application has committed, so only the coordinator can recognize it.
			check(t, commit(c.nodes[2-m.ID()], 9)())
			c.expect("OffsetCommit", audit.OffsetsSet, "old=0:9 new=0:5 rewind=true", commit(app, 5))
			for range audit.Unmerged {
				c.expect("DeleteRecords", audit.RecordsDeleted, "new=0:1", func() error { return c.trim(m, topic, 1) })
			}

			for offset := range int64(4) {
				c.expectNone("a routine commit", commit(app, 6+offset))
				c.expectNone("a routine trim", func() error { return c.trim(m, topic, 2+offset) })
			}
			counts[fmt.Sprintf("group=%s old=0:5 new=0:9 repeated=4", group)] = 0
			counts[fmt.Sprintf("topic=%s new=0:5 repeated=4", topic)] = 0
		}
	}

	for _, m := range c.nodes {
		c.stop(m.Node)
	}
	entries := c.newEntries()
	for fields := range counts {
		for _, e := range entries {
			if e.has(fields + " by=User:ann") {
				counts[fields]++
			}
		}
		if counts[fields] != 1 {
			t.Errorf("the stopping nodes have logged %s %d times: %v", fields, counts[fields], entries)
		}
	}
}

// Kafka Streams' reset tool deletes topics, and the application creates them again.
func TestTrimsOfTwoTopicsWithOneNameAreNotMerged(t *testing.T) {
	c := start(t, 1)
	m, topic := c.nodes[0], c.newTopic()
	for range audit.Unmerged {
		check(t, c.trim(m, topic, 1))
	}
	check(t, c.trim(m, topic, 9))
	check(t, firstError(m.admin.DeleteTopics(t.Context(), topic)))

	c.createOn(1, topic)
	producer := c.connect(m.endpoint)
	check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic}).FirstErr())
	check(t, c.trim(m, topic, 2))
	entries := c.newEntries()
	if !anyEntry(entries, audit.RecordsDeleted, "new=0:2") {
		t.Error("the first trim of the new topic is not logged")
	}

	c.stop(m.Node)
	entries = append(entries, c.newEntries()...)
	if !anyEntry(entries, audit.RecordsDeleted, "new=0:9") {
		t.Errorf("the old topic's trim to offset 9 is never logged: %v", entries)
	}
}
