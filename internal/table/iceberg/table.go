package iceberg

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"uuid"

	apache "github.com/apache/iceberg-go"
)

// Table is one version of a table. Catalogs make it, and nobody changes it afterwards.
type Table struct {
	Name Name
	*Metadata
	Catalog Catalog
	Files   Files
	// ReadOnly is the catalog's reason why the table must not be written, or nil. It matches ErrRefused.
	ReadOnly error
}

// Writable returns ErrRefused, with the reason, if this package can't append to the table.
func (t *Table) Writable() error {
	if t.FormatVersion != formatVersion {
		return Refusal("table %s has format version %d, and only version 2 can be written: name a new table", t.Name, t.FormatVersion)
	}
	if _, err := t.Partitioning(); err != nil {
		return err
	}
	return t.ReadOnly
}

// Stats describes a Parquet file. The maps are by field id, and all but Rows is optional.
type Stats struct {
	Rows                                            int64
	ColumnSizes, ValueCounts, NullCounts, NaNCounts map[int]int64
	LowerBounds, UpperBounds                        map[int][]byte // in Iceberg's single-value serialization
	SplitOffsets                                    []int64
	// Partition has the file's value for each field of the default partition spec, by partition field id.
	Partition map[int]any
}

// Put stores a Parquet file under a random name. The result may be appended to this or a later version of the table.
func (t *Table) Put(ctx context.Context, parquet []byte, s Stats) (apache.DataFile, error) {
	if err := t.Writable(); err != nil {
		return nil, err
	}
	spec, err := t.manifestSpec()
	if err != nil {
		return nil, err
	}

	location := t.newLocation("data", ".parquet")
	file, err := apache.NewDataFileBuilder(spec, apache.EntryContentData, location, apache.ParquetFile, s.Partition, nil, nil,
		s.Rows, int64(len(parquet)))
	if err != nil {
		return nil, Refusal("describing a data file: %w", err)
	}
	file.ColumnSizes(s.ColumnSizes).ValueCounts(s.ValueCounts).NullValueCounts(s.NullCounts).NaNValueCounts(s.NaNCounts)
	file.LowerBoundValues(s.LowerBounds).UpperBoundValues(s.UpperBounds)
	if len(s.SplitOffsets) > 0 {
		file.SplitOffsets(s.SplitOffsets)
	}
	if err := t.Files.Put(ctx, location, parquet); err != nil {
		return nil, err
	}
	return file.Build(), nil
}

// AllowedBounds returns the bounds of those columns of a schema whose metrics mode lets manifests have values.
func (t *Table) AllowedBounds(schema *apache.Schema, bounds map[int][]byte) map[int][]byte {
	allowed := map[int][]byte{}
	for id, bound := range bounds {
		name, _ := schema.FindColumnName(id)
		mode := cmp.Or(t.Properties["write.metadata.metrics.column."+name], t.Properties["write.metadata.metrics.default"])
		if !slices.Contains([]string{"none", "counts"}, strings.ToLower(mode)) {
			allowed[id] = bound
		}
	}
	return allowed
}

// WithProperties commits those of some properties that the table lacks, and returns the version that has all of them.
func (t *Table) WithProperties(ctx context.Context, properties map[string]string) (*Table, error) {
	changed := maps.Clone(properties)
	maps.DeleteFunc(changed, func(name, value string) bool { return t.Properties[name] == value })
	if len(changed) == 0 {
		return t, nil
	}

	return t.Catalog.Commit(ctx, t, Change{
		Requirements: []Requirement{{Type: assertUUID, UUID: t.UUID}},
		Updates:      []Update{{Action: SetProperties, Properties: changed}},
	})
}

// ownPrefix begins the names of the files that this package writes.
const ownPrefix = "chronik-"

// folder returns the location of the table's "data" or "metadata" files, with a final slash.
func (t *Table) folder(kind string) string {
	standard := strings.TrimRight(t.Location, "/") + "/" + kind
	return strings.TrimRight(cmp.Or(t.Properties["write."+kind+".path"], standard), "/") + "/"
}

func (t *Table) newLocation(kind, suffix string) string {
	return t.folder(kind) + ownPrefix + uuid.New().String() + suffix
}

// owns reports whether this package has written a manifest or manifest list, and has done so for this table.
func (t *Table) owns(location string) bool {
	folder, name := path.Split(location)
	return folder == t.folder("metadata") && strings.HasPrefix(name, ownPrefix)
}
