package table

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	apache "github.com/apache/iceberg-go"

	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// Setup has the user's choices that are recorded in a table.
type Setup struct {
	// Properties are set when a writer starts, also in an existing table.
	Properties map[string]string
	// Portable is the default of columns.PortableProperty for a new table.
	Portable bool
	// Partitioning is for a new table. Its source ids are those of columns.Initial.
	Partitioning []apache.PartitionField
}

// initialProperties returns the properties of a new table.
func (s Setup) initialProperties() map[string]string {
	properties := map[string]string{}
	if s.Portable {
		properties[columns.PortableProperty] = "true"
		// With serializable isolation, Spark's statement fails whenever the bounds of a new file include its condition.
		properties["write.delete.isolation-level"] = "snapshot"
		properties["write.update.isolation-level"] = "snapshot"
		properties["write.merge.isolation-level"] = "snapshot"
	}

	maps.Copy(properties, s.Properties)
	return properties
}

func (w *writer) create(ctx context.Context) (version, error) {
	t, err := w.Catalog.Create(ctx, w.Table, columns.Initial(), w.Setup.initialProperties(), w.Setup.Partitioning...)
	if err != nil {
		return version{}, catalogError(err)
	}

	w.Observer.Note(fmt.Sprintf("created the table %s in %s", w.Table, t.Location))
	return versionOf(ctx, t)
}

// setProperties records the user's properties in the table. It does so only once, so that two writers with different
// flags do not keep undoing each other's change. It returns errStale if that has made a new version.
func (w *writer) setProperties(ctx context.Context) error {
	t, err := w.base.WithProperties(ctx, w.Setup.Properties)
	if err != nil {
		return catalogError(err)
	}

	w.Setup.Properties = nil
	if t != w.base.Table {
		return errStale
	}
	return nil
}

// overdueSnapshots is how many snapshots may wait for an engine's expiry without a warning. A commit every five minutes
// makes 288 between two daily runs.
const overdueSnapshots = 500

// warnings returns what the user should know about a table.
func (s Setup) warnings(t *iceberg.Table, now time.Time) (all []string) {
	if names := columns.TimeColumns(t.Schema()); len(names) > 0 {
		all = append(all, fmt.Sprintf("warning: Spark can't read the table, because the columns %q have the type time: "+
			"if you use Spark, write a new table without --portable=false", names))
	}

	overdue := t.Overdue(now)
	limitsSize := cmp.Or(t.Properties[iceberg.MetadataBytesProperty], "0") != "0"
	if overdue >= overdueSnapshots || overdue > 0 && limitsSize {
		all = append(all, "warning: the table's metadata keeps growing, because another engine has removed files and needs the old "+
			"snapshots to delete them: run that engine's snapshot expiry, such as Spark's expire_snapshots")
	}

	if len(s.Partitioning) > 0 && len(t.PartitionNames()) == 0 {
		all = append(all, "the table stays unpartitioned, because --partition-by applies only to new tables: "+
			"add a partition field with your query engine")
	}
	return all
}

// warn reports the warnings that are new since its last call.
func (w *writer) warn() {
	current := w.Setup.warnings(w.base.Table, time.Now())
	for _, text := range current {
		if !slices.Contains(w.warned, text) {
			w.Observer.Note(text)
		}
	}
	w.warned = current
}
