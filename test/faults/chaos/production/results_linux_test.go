package production

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/dircatalog"
	"github.com/chronik-go/chronik/test/support/harness"
)

// This file checks what the cluster, the table and a backup hold at the end.

// checkStatus runs the checklist's final commands. The status must point to the careless client.
func (p *profile) checkStatus() {
	p.must("cluster audit")
	p.must("cluster restart-ready --wait")

	status := p.awaitHealthy()
	p.t.Log("\n" + status)
	if !strings.Contains(status, careless) {
		p.t.Error("the status does not name the careless client")
	}
}

// checkLogs counts the nodes' warnings. No step is a reason for an error, or for a message that a peer can't decode.
func (p *profile) checkLogs() {
	problem := regexp.MustCompile(`level=(WARN|ERROR) msg=("[^"]*"|\S+)`)
	counts := map[string]int{}
	for _, line := range p.linesOfNodes("log") {
		if message := problem.FindString(line); message != "" {
			counts[message]++
		}
	}

	for _, message := range slices.Sorted(maps.Keys(counts)) {
		if strings.HasPrefix(message, "level=ERROR") || strings.Contains(message, "can't be decoded") {
			p.t.Errorf("unexpectedly logged %d times: %s", counts[message], message)
		} else {
			p.t.Logf("logged %d times: %s", counts[message], message)
		}
	}
}

// checkRecords checks that a cluster has all records that were acknowledged before a time, and no wrong ones.
func (p *profile) checkRecords(c *cluster, before time.Time) {
	for _, topic := range []string{ordersTopic, jobsTopic, eventsTopic, cardsTopic, bulkTopic, readingsTopic} {
		stored := c.read(topic)
		harness.Check(p.t, p.ledger.checkTopic(topic, stored, before))
		p.t.Logf("%s has %d records, as acknowledged", topic, len(stored))
	}

	// The applications' last transactions may hide committed records until they time out.
	c.await(func() error {
		debits := c.read(debitsTopic)
		credits := c.read(creditsTopic)
		return errors.Join(
			p.ledger.checkTopic(debitsTopic, debits, before),
			checkAtomicity(debits, credits),
			p.ledger.checkTopic(sinkTopic, c.read(sinkTopic), before),
		)
	})
}

const tableName = "shop.orders"

func (p *profile) startTableWriter() {
	p.must("user create lake --from password")
	p.must("acl allow lake read --topic %s --topic _schemas --group table-%s", ordersTopic, tableName)

	writer := []string{p.cli, "table", "write", ordersTopic, tableName, "--dir", p.path("lake"), "--every", "20s"}
	harness.StartProcess(p.t, p.path("table.log"), slices.Concat([]string{"env"}, p.environment("lake"), writer)...)
}

// checkTable waits until the running table writer has made exactly one row of each record.
func (p *profile) checkTable() {
	want := map[record]int{}
	for _, r := range p.read(ordersTopic) {
		want[r] = 1
	}

	p.await(func() error {
		if got := p.countRows(); !maps.Equal(got, want) {
			return fmt.Errorf("the table's rows of %d records differ from the topic's %d", len(got), len(want))
		}
		return nil
	})
}

// countRows returns how many rows each record has in the table.
func (p *profile) countRows() map[record]int {
	catalog, err := dircatalog.Open(p.path("lake"))
	harness.Check(p.t, err)
	defer catalog.Close()

	name, err := iceberg.ParseName(tableName)
	harness.Check(p.t, err)
	table, err := catalog.Load(p.t.Context(), name)
	harness.Check(p.t, err)
	files, err := table.DataFiles(p.t.Context())
	harness.Check(p.t, err)

	type row struct {
		Partition int32  `parquet:"_kafka_partition"`
		Offset    int64  `parquet:"_offset"`
		Text      string `parquet:"_text,optional"`
	}
	counts := map[record]int{}
	for _, file := range files {
		data, err := table.Files.Get(p.t.Context(), file.FilePath())
		harness.Check(p.t, err)
		rows, err := parquet.Read[row](bytes.NewReader(data), int64(len(data)))
		harness.Check(p.t, err)

		for _, r := range rows {
			counts[record{topic: ordersTopic, value: r.Text, partition: r.Partition, offset: r.Offset}]++
		}
	}
	return counts
}

// scheduledBackup is a complete backup that was begun after a time.
type scheduledBackup struct {
	name  string
	after time.Time
}

// awaitScheduledBackup waits for the next scheduled backup.
func (p *profile) awaitScheduledBackup() scheduledBackup {
	backup := scheduledBackup{after: time.Now()}
	earlier := p.must("backup list")

	complete := regexp.MustCompile(`(?m)^(scheduled-\S+) .*\bdone\b`)
	p.await(func() error {
		list := p.must("backup list")
		for _, match := range complete.FindAllStringSubmatch(list, -1) {
			if !strings.Contains(earlier, match[1]) {
				p.t.Log("\n" + list)
				backup.name = match[1]
				return nil
			}
		}
		return fmt.Errorf("there is no new backup:\n%s", list)
	})
	return backup
}

// restore destroys the cluster, and restores a backup into a new one.
func (p *profile) restore(backup scheduledBackup) {
	for _, m := range p.machines {
		p.destroy(m)
	}

	began := time.Now()
	flags := append([]string{"--restore=" + backup.name, "--take-over"}, p.serviceFlags...)
	restored := startCluster(p.t, p.dir, "restored", p.cli, p.server, 1, flags...)
	restored.awaitHealthy()
	p.t.Logf("the restore took %v", time.Since(began).Round(time.Second))

	p.checkRecords(restored, backup.after)
	restored.checkCustomers()

	committedOffset := regexp.MustCompile(`(?m)^` + ordersTopic + ` +\d+ +[1-9]`)
	for _, application := range applications {
		group := restored.must("group describe %s-readers", application)
		if !committedOffset.MatchString(group) {
			p.t.Errorf("a restored group has no offsets:\n%s", group)
		}
	}
	if _, err := restored.run(careless, "consume", ordersTopic, "--until-end"); err == nil {
		p.t.Error("the restored cluster does not enforce the ACLs")
	}

	restored.checkPolicyBinds()
	restored.mustAs(team, "topic create %srefunds -p 6 -r 3 -c retention.ms=30d", teamPrefix)
}
