//go:build unix

package table_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// expireWithLog commits a snapshot that claims a number of rows, and expires all others. As with real engines, the
// metadata from before the expiry stays in the metadata log.
func (w *world) expireWithLog(rows int) {
	summary := map[string]string{"operation": "replace", "total-records": fmt.Sprint(rows)}
	t, err := w.lake.Table(name).Append(w.Context(), iceberg.Append{Summary: summary})
	check(w, err)

	data, err := json.Marshal(t.Metadata)
	check(w, err)
	file := fmt.Sprintf("%s/metadata/%d.metadata.json", t.Location, t.LastSequenceNumber)
	check(w, t.Files.Put(w.Context(), file, data))

	w.lake.Edit(name, func(m *iceberg.Metadata) {
		m.Snapshots = []iceberg.Snapshot{*m.Current()}
		m.MetadataLog = append(m.MetadataLog, iceberg.MetadataEntry{File: file})
	})
}

func TestExpiredSnapshotsStillTellADeletionFromARollback(t *testing.T) {
	w := newWorld(t)
	w.produce(3, 0)
	w.catchUp("")

	w.expireWithLog(2)
	w.expireWithLog(1)
	w.must(status)
	w.catchUp("", "wrote 0 rows")

	// Even without new records, the writer has made itself independent of the log.
	w.lake.Edit(name, func(m *iceberg.Metadata) { m.MetadataLog = nil })
	earlier := w.lake.Table(name).Current().ID
	w.produce(2, 0)
	w.catchUp("", "wrote 2 rows")

	// Inserted rows make the number of rows look as if nothing had been rolled back.
	w.lake.Rollback(name, earlier)
	w.expireWithLog(3)
	w.catchUp("", "wrote 2 rows")
}

func TestATimeColumnGivesAWarningUnlessTheTableIsPortable(t *testing.T) {
	w := newWorld(t)
	value := `{"schema":{"type":"struct","fields":[{"field":"at","type":"int32","name":"io.debezium.time.Time"}]},"payload":{"at":1}}`
	check(t, w.client().ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())

	w.must(write+"-e --portable=false", "Spark can't read")
	w.must("table write orders shop.portable -e")
	if column, _ := w.lake.Table("shop.portable").Schema().FindFieldByName("at"); column.Type.String() != "string" {
		t.Errorf("got %v", column)
	}
}

func TestFlagsAreCheckedAndRecordedInAnExistingTable(t *testing.T) {
	w := newWorld(t)
	w.fails(write+"-e --value-format xml", "give one of")
	w.fails(write+"-e --partition-by day(_key)", "no partition field")
	w.fails(write+"-e --partition-by country", "has no column")
	w.fails(write+"-e --property chronik.position=1", "belongs to the command")
	w.fails(write+"-e --property history.expire.max-snapshot-age-ms=1d", "whole number")

	w.catchUp("--property history.expire.max-snapshot-age-ms=0")
	w.catchUp("--expire-snapshots=false --partition-by day(_time)", "stays unpartitioned")
	for range 3 {
		w.produce(1, 0)
		w.catchUp("")
	}
	if n := len(w.lake.Table(name).Snapshots); n != 4 {
		t.Errorf("%d of 4 snapshots are left", n)
	}
}
