//go:build unix

package table_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestOnlyCommittedRecordsBecomeRows(t *testing.T) {
	w := newWorld(t)
	abort := w.begin(2, 0, 1)
	w.produce(1, 0)
	abort(kgo.TryAbort)
	w.begin(2, 0, 1)(kgo.TryCommit)
	w.catchUp("-o json", `"rows": 5`, `"commits": 1`)

	w.begin(2, 0)(kgo.TryAbort)
	w.catchUp("", "wrote 0 rows")
	w.must(status, "5 in 1 file", "lag          0")
	w.must("group describe table-"+name, "lag 0")
	w.catchUp("-o json", `"commits": 0`)
}

func TestUntilEndStopsAtAnOpenTransaction(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.produce(2, 0, 1)
	end := w.begin(1, 0)
	w.catchUp("")

	behind := w.send(w.client(), 1, 0)
	w.fails(write+"--until-end", "orders-0: an open transaction hides committed records from offset 2 on")
	end(kgo.TryCommit)
	w.want = append(w.want, behind...)
	w.catchUp("")
}

func TestCompactionIsNoGap(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.must("topic delete orders --execute")
	w.must("topic create orders -p 1 -c cleanup.policy=compact -c segment.ms=100 -c max.compaction.lag.ms=100 -c delete.retention.ms=1ms")
	w.produce(1, 0)
	w.catchUp("")
	w.send(w.client(), 5, 0)
	check(t, w.client().ProduceSync(t.Context(), &kgo.Record{Key: []byte("key")}).FirstErr())
	poll.Until(t, bound, "all records are compacted away", func() bool { return w.try("consume orders -e -f record", 0, "record") != nil })
	w.catchUp("", "wrote 0 rows")
	w.must(status+"-o json", `"offset": 7`)
	w.produce(1, 0)
	w.catchUp("")
}

func TestDeletedRecordsAreAGapExceptAtTheFirstStart(t *testing.T) {
	w := newWorld(t)
	w.send(w.client(), 3, 0)
	w.trim(3)
	w.produce(2, 0, 1)
	w.catchUp("", "the table begins with the oldest that remain")
	w.trim(5)
	w.catchUp("")

	w.send(w.client(), 4, 0)
	w.produce(1, 0, 1)
	w.trim(9)
	const gap = "orders-0: offsets 5 to 8 were deleted"
	w.fails(write+"-e", gap, "--continue-at table")
	w.fails(status, gap)
	w.fails(write+"-e --continue-at 0:2", "starts at 9")
	w.catchUp("--continue-at table")
	w.catchUp("--continue-at start", "has no effect")
	w.must(status+"-o json", `"continued": 1`, `"cause": "deleted"`, `"from": 5`, `"to": 9`)
}

func TestARunningWriterFollowsNewPartitionsAndRollbacks(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.produce(2, 0, 1)
	p := w.spawn(write + "--every 50ms --timeout 2s")
	w.awaitRows()
	first := w.lake.Table(name).Current().ID
	w.must("topic grow orders -p 3 --execute")
	w.produce(2, 0, 2)
	w.awaitRows()
	w.lake.Rollback(name, first)
	w.awaitRows()
	w.lake.Drop(name)
	p.exits(1, "was dropped")
}

func TestThePositionOutlivesSnapshotsButNoRollback(t *testing.T) {
	w := newWorld(t)
	w.produce(2, 0)
	w.catchUp("")
	w.lake.Maintain(name)
	maintained := w.lake.Table(name).Current().ID
	w.produce(2, 0)
	w.catchUp("", "wrote 2 rows")

	w.lake.Rollback(name, maintained)
	w.fails(write+"-e", "may lack rows")
	w.lake.Maintain(name)
	w.fails(write+"-e", "may lack rows")
	w.catchUp("--continue-at table,0:2", "wrote 2 rows")
}

func TestMistakesAreExplained(t *testing.T) {
	w := newWorld(t)
	w.fails("table write ordres "+name, "ordres: the topic does not exist")
	w.fails(status, name)
	w.fails(write+"--every 0s", "--every")
	w.fails(write+"--continue-at somewhere", "table, start or end")
	w.fails(write+"--dir lake --catalog file", "either --catalog")
	w.produce(1, 0)
	w.catchUp("")
	w.must("topic create other")
	w.fails("table write other "+name, "was written from the topic orders")
	w.lake.Maintain(name)
	w.lake.Edit(name, func(m *iceberg.Metadata) { clear(m.Properties) })
	w.fails(write+"-e --continue-at start", "name a new or empty table")
	w.lake.Intercept(func(icebergtest.Request) icebergtest.Fault { return icebergtest.Refuse })
	w.fails(write, "403")
}

// newSecuredWorld starts a node with the user admin. All users have the password in the file that it returns.
func newSecuredWorld(t *testing.T) (w *world, passwordFile string) {
	users, password := filepath.Join(t.TempDir(), "users"), filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(users, []byte("admin:open sesame\n"), 0o600))
	check(t, os.WriteFile(password, []byte("open sesame\n"), 0o600))
	w = &world{T: t, addr: freeAddr(t), lake: icebergtest.New(t), login: "--password-file " + password}
	w.start(vfs.NewMem(1), func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://" + w.addr
		c.BootstrapUserFile = users
	})
	return w, password
}

func TestMissingACLsAreNamed(t *testing.T) {
	long.Test(t)
	w, password := newSecuredWorld(t)
	w.must("topic create orders --user admin")
	w.must("user create ann --user admin --from " + password)
	w.must("acl mode enforce --user admin")
	admin := w.client(kgo.SASL(scram.Auth{User: "admin", Pass: "open sesame"}.AsSha512Mechanism()))
	check(t, admin.ProduceSync(t.Context(), kgo.SliceRecord([]byte{0, 0, 0, 0, 1, 2})).FirstErr())

	const asAnn = write + "-e --user ann"
	w.fails(asAnn, "acl allow USER read --topic orders")
	w.must("acl allow ann describe --topic orders --user admin")
	w.fails(asAnn, "acl allow USER read --topic orders")
	w.must("acl allow ann read --topic orders --user admin")
	w.fails(asAnn, "acl allow USER read --topic _schemas")
	w.must("acl allow ann read --topic _schemas --user admin")
	w.must(asAnn, "wrote 1 row", "acl allow USER read --group table-"+name)
}

func TestSchemasComeFromTheTopicOrFromARegistryThatMayBeDown(t *testing.T) {
	long.Test(t)
	registry := freeAddr(t)
	serve := func(c *config.Node) { c.Registry.Addr = registry }
	w := newWorld(t, serve)
	file := filepath.Join(t.TempDir(), "order.avsc")
	check(t, os.WriteFile(file, []byte(`{"type":"record","name":"Order","fields":[{"name":"total","type":"long"}]}`), 0o600))
	w.must(fmt.Sprintf("schema register orders-value %s --registry %s", file, registry))
	whole, truncated := kgo.SliceRecord([]byte{0, 0, 0, 0, 1, 14}), kgo.SliceRecord([]byte{0, 0, 0, 0, 1, 0xff})
	check(t, w.client().ProduceSync(t.Context(), whole, truncated).FirstErr())
	type order struct {
		Total int64 `parquet:"total,optional"`
	}
	verify := func() {
		t.Helper()
		if got := readRows[order](t, w.lake.Data(name)); !slices.Equal(got, []order{{7}, {}}) {
			t.Errorf("the rows are %v", got)
		}
		w.must(status+"-o json", `"undecoded_rows": 1`)
	}
	w.must(write+"-e", "1 could not be decoded")
	verify()

	w.lake.Drop(name)
	w.stop()
	w.start(w.disk)
	p := w.spawn(write + "-e --registry " + registry)
	p.says("waiting for the schema registry")
	w.stop()
	w.start(w.disk, serve)
	p.exits(0)
	verify()
}
