package cli

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// filesWith returns the files below dir that have a text.
func filesWith(disk *vfs.Mem, dir, text string) (found []string) {
	names, _ := disk.List(dir)
	for _, name := range names {
		name = filepath.Join(dir, name)
		if content, err := vfs.ReadFile(disk, name, 1<<30); err == nil && bytes.Contains(content, []byte(text)) {
			found = append(found, name)
		}
		found = append(found, filesWith(disk, name, text)...)
	}
	return found
}

func TestErasingAKeyLeavesItOnNoDiskAndNamesAnOfflineNode(t *testing.T) {
	beside(t)
	disks := []*vfs.Mem{vfs.NewMem(1), vfs.NewMem(2), vfs.NewMem(3)}
	nodes := nodetest.StartOn(t, disks, nil)
	reach(t, nodes[0].KafkaAddr())

	must(t, "", "topic", "create", "people", "-p", "3", "-c", "cleanup.policy=compact")
	must(t, "ann\tSECRET\nbob\tKEPT\n", "produce", "people", "-K", `\t`, "-p", "0")
	must(t, "ann\tSECRET\n", "produce", "people", "-K", `\t`, "-p", "2")
	must(t, "", "group", "seek", "table-crm.people", "--topic", "people", "--to", "start", "--execute")

	code, out, errs := chronik(t, "", "topic", "erase", "people", "--key", "ann", "--wait")
	if code != 0 || !strings.Contains(errs, "No replica") || !strings.Contains(errs, "crm.people") || strings.Contains(out+errs, "ann") {
		t.Fatalf("code %d:\n%s%s", code, out, errs)
	}
	for i, disk := range disks {
		if left := filesWith(disk, "/data", "SECRET"); len(left) > 0 || len(filesWith(disk, "/data", "KEPT")) == 0 {
			t.Errorf("node %d has the record in %v, or has lost another", i+1, left)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	noErrors(t, nodes[2].Close(ctx))
	code, _, errs = chronik(t, "", "topic", "erase", "people", "--key", "bob", "--wait", "--wait-timeout", "1s")
	if code == 0 || !strings.Contains(errs, "node 3 may still have the records in people-0: it is offline") {
		t.Errorf("code %d: %s", code, errs)
	}
}

func TestAllEntrancesEraseAlike(t *testing.T) {
	erasure := func(name, config, key, format, refusal, want string) entranceCase {
		return entranceCase{
			name: name, refusal: refusal, want: want, check: "consume {n} --until end",
			setup:   []string{"topic create {n} -p 1 -c " + config, "produce {n} -K : <<< a:1\n"},
			command: "topic erase {n} --wait --key " + key + " --key-format " + format,
			form:    "/topic/erase?name={n}&key=" + key + "&key-format=" + format,
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		erasure("not compacted", "retention.ms=1d", "a", "string", "Retention removes the key's last record between", "1"),
		erasure("without a limit", "retention.ms=-1", "61", "bytes", "chronik topic trim {n} --before 0@1", "1"),
		erasure("no number", "cleanup.policy=compact", "x", "long", "does not have the format long", "1"),
	})
}

func TestErasureWaitsForATransactionAndRespectsTheMinimumLag(t *testing.T) {
	beside(t)
	disk := single(t)
	must(t, "", "topic", "create", "people", "-p", "1", "-c", "cleanup.policy=compact", "-c", "min.compaction.lag.ms=1h")

	brokers, _ := found.Load(t)
	writer, err := kgo.NewClient(kgo.SeedBrokers(brokers.(string)), kgo.TransactionalID("open"))
	noErrors(t, err)
	defer writer.Close()
	noErrors(t, writer.BeginTransaction())
	noErrors(t, writer.ProduceSync(t.Context(), &kgo.Record{Topic: "people", Key: []byte("ann"), Value: []byte("SECRET")}).FirstErr())

	fails := func(want string, flags ...string) {
		t.Helper()
		code, _, errs := chronik(t, "", append([]string{"topic", "erase", "people", "--key", "ann", "--wait"}, flags...)...)
		if code == 0 || !strings.Contains(errs, want) {
			t.Fatalf("code %d, and no %q in: %s", code, want, errs)
		}
	}
	fails("an open transaction holds up compaction", "--wait-timeout", "1ms")
	noErrors(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
	fails("younger than min.compaction.lag.ms")

	must(t, "", "topic", "alter", "people", "--set", "min.compaction.lag.ms=0", "--execute")
	out := must(t, "", "topic", "erase", "people", "--key", "ann", "--wait")

	// Compaction may have removed the record before the command counted it.
	table := strings.Join(strings.Fields(out), " ")
	oneTombstone := strings.HasSuffix(table, "0 2 1") || strings.HasSuffix(table, "0 1 1")
	if left := filesWith(disk, "/data", "SECRET"); len(left) > 0 || !oneTombstone {
		t.Errorf("the record is in %v, or the tombstone was repeated:\n%s", left, out)
	}
}

func TestErasureFindsAKeyWithAnOlderVersionOfItsSchema(t *testing.T) {
	beside(t)
	registry := fmt.Sprint("127.0.0.1:", freePorts(t, 1))
	disk := single(t, func(c *config.Node) { c.Registry.Addr = registry })
	must(t, "", "topic", "create", "people", "-p", "1", "-c", "cleanup.policy=compact")

	write := func(subject, name, doc, value string) {
		file := filepath.Join(t.TempDir(), "key.avsc")
		schema := `{"type":"record","name":"` + name + `","doc":"` + doc + `","fields":[{"name":"id","type":"long"}]}`
		noErrors(t, os.WriteFile(file, []byte(schema), 0o600))
		must(t, "", "schema", "register", subject, file, "--registry", "http://"+registry)
		must(t, value+"\n", "produce", "people", "-k", `{"id":7}`, "--key-subject", subject)
	}
	write("person", "Person", "first", "SECRET")
	write("order", "Order", "other", "KEPT")
	write("person", "Person", "second", "SECRET")

	must(t, "", "topic", "erase", "people", "--key", `{"id":7}`, "--key-subject", "person", "--wait")
	if left := filesWith(disk, "/data", "SECRET"); len(left) > 0 || len(filesWith(disk, "/data", "KEPT")) == 0 {
		t.Errorf("the record is in %v, or that of another subject is lost", left)
	}
}

func TestErasureWaitsForRecordsThatWereDeletedBefore(t *testing.T) {
	beside(t)
	disk := single(t)
	must(t, "", "topic", "create", "people", "-p", "2", "-c", "cleanup.policy=compact,delete")
	must(t, "ann\tSECRET\n", "produce", "people", "-K", `\t`, "-p", "0")
	must(t, "bob\tKEPT\n", "produce", "people", "-K", `\t`, "-p", "0")
	must(t, "eve\tOTHER\n", "produce", "people", "-K", `\t`, "-p", "0")

	// This purge serves a repetition of its command, but is too early for the other key.
	must(t, "", "topic", "erase", "people", "--key", "eve", "--wait")
	must(t, "", "topic", "erase", "people", "--key", "eve", "--wait", "--wait-timeout", "1ms")
	must(t, "", "topic", "trim", "people", "--before", "0@1", "--execute")

	answers(t, "topic erase people --key ann --wait", 0, "has a record with this key")
	if left := filesWith(disk, "/data", "SECRET"); len(left) > 0 || len(filesWith(disk, "/data", "KEPT")) == 0 {
		t.Errorf("the record is in %v, or another is lost", left)
	}
}

func TestErasureNamesBackupsAndStandbysAndBeginsAtAMirrorsSource(t *testing.T) {
	bucket := "file://" + t.TempDir()
	t.Setenv(remoteVariable, bucket)
	single(t, func(c *config.Node) { c.Remote.URL = bucket })
	source := brokersOf(t)
	must(t, "", "topic", "create", "people", "-p", "1", "-c", "cleanup.policy=compact")
	must(t, "ann\tSECRET\n", "produce", "people", "-K", `\t`)
	must(t, "", "backup", "create", "monday", "--wait")

	link := privateFile(t, "old.properties", "bootstrap.servers="+source)
	standbyDisk := single(t, func(c *config.Node) { c.LinksDir = filepath.Dir(link) })
	standby := brokersOf(t)
	must(t, "", "link", "create", "old", "--topics", "people", "--execute")
	awaitRecords := func(n int) {
		poll.Until(t, bound, "the mirror has the records", func() bool {
			_, out, _ := chronik(t, "", "consume", "people", "--from", "start", "--until", "end", "-o", "json")
			return strings.Contains(strings.Join(strings.Fields(out), ""), fmt.Sprint(`"offset":`, n-1))
		})
	}
	awaitRecords(1)

	const erase = "topic erase people --key ann --wait"
	answers(t, erase, 1, "erase the key at its source")

	reach(t, source)
	code, _, errs := chronik(t, "", strings.Fields(erase)...)
	if code != 0 || !strings.Contains(errs, "until they are deleted: monday") || !strings.Contains(errs, "standbys that connect from 127.0.0.1") {
		t.Errorf("code %d: %s", code, errs)
	}

	reach(t, standby)
	awaitRecords(2)
	answers(t, erase, 0, "No replica")
	if left := filesWith(standbyDisk, "/data", "SECRET"); len(left) > 0 {
		t.Errorf("the standby has the record in %v", left)
	}
}
