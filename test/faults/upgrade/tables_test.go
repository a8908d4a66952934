package upgrade

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"

	apache "github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/dircatalog"
	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
)

const (
	salesTable = "shop.sales"
	// partitionedTable is the table that chronik table write-all keeps for the topic sales.
	partitionedTable = "all.sales"

	salesSchema = `{"type":"record","name":"Sale","fields":[{"name":"item","type":"string"}]}`
)

// sale is a row of salesTable.
type sale struct {
	Partition int32  `parquet:"_kafka_partition,optional"`
	Offset    int64  `parquet:"_offset,optional"`
	Item      string `parquet:"item,optional"`
}

// The previous release begins a typed table in a REST catalog and one in a directory. This build continues them, and
// the previous release does so again after a rollback. Each record must be exactly one row. From 0.7.0 on, each
// catalog also has a portable table that is partitioned by day and Kafka partition.
func TestEachWriterContinuesTheOthersTables(t *testing.T) {
	needsRolling(t)
	c := newClusterOf(t, older, t.TempDir(), 1)
	c.addRegistry()
	c.own = registryFlags
	c.startAll()

	registry := "--registry=" + registryURL(c.Nodes[0])
	c.create("sales", numberedPartitions)
	c.chronik(salesSchema, "schema", "register", "sales-value", "-", "--type", "avro", registry)

	lake := icebergtest.New(t)
	dir := t.TempDir()
	inDir, err := dircatalog.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer inDir.Close()
	catalogs := map[string]iceberg.Catalog{"--catalog=" + lake.PropertiesFile(): lake.Catalog(), "--dir=" + dir: inDir}

	step := 0
	goOn := func() {
		step++
		c.write("sales", numberedPartitions, numberedEnd(step-1), numberedEnd(step), encodedSale)
		for flag, catalog := range catalogs {
			c.chronik("", "table", "write", "sales", salesTable, flag, registry, "--until-end")
			c.chronik("", "table", "status", salesTable, flag)
			if got := readSales(t, catalog, salesTable); !slices.Equal(got, salesUpTo(step)) {
				t.Fatalf("%s, step %d: the table of %s has the rows %v", c.versions(), step, flag, got)
			}

			c.chronik("", "table", "write-all", "sal*", "all", flag, registry, "--until-end", "--partition-by", "day(_time),_kafka_partition")
			if got := readSales(t, catalog, partitionedTable); !slices.Equal(got, salesUpTo(step)) {
				t.Fatalf("%s, step %d: the partitioned table of %s has the rows %v", c.versions(), step, flag, got)
			}
		}
	}
	goOn()
	c.roll(newer, goOn)
	c.roll(older, goOn)
}

// checkPartitionValue checks that the rows of a file of partitionedTable have the Kafka partition that its manifest names.
func checkPartitionValue(t *testing.T, table *iceberg.Table, file apache.DataFile, rows []sale) {
	t.Helper()
	fields, err := table.Partitioning()
	if err != nil || len(fields) != 2 {
		t.Fatalf("the table is partitioned by %v (%v)", fields, err)
	}

	named := file.Partition()[fields[1].FieldID]
	for _, row := range rows {
		if fmt.Sprint(row.Partition) != fmt.Sprint(named) {
			t.Fatalf("%s has the partition values %v, and the row %+v", file.FilePath(), file.Partition(), row)
		}
	}
}

// encodedSale returns a value in the registry's wire format, with the schema id 1. Avro doubles a string's length.
func encodedSale(part int32, offset int64) string {
	item := numberedValue(part, offset)
	return fmt.Sprintf("\x00\x00\x00\x00\x01%c%s", 2*len(item), item)
}

func salesUpTo(step int) (all []sale) {
	for part := range int32(numberedPartitions) {
		for offset := range numberedEnd(step) {
			all = append(all, sale{part, offset, numberedValue(part, offset)})
		}
	}
	return all
}

// readSales returns the rows of the table's current snapshot, ordered by partition and offset.
func readSales(t *testing.T, catalog iceberg.Catalog, tableName string) (all []sale) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	name, err := iceberg.ParseName(tableName)
	check(err)
	table, err := catalog.Load(t.Context(), name)
	check(err)
	files, err := table.DataFiles(t.Context())
	check(err)

	for _, file := range files {
		data, err := table.Files.Get(t.Context(), file.FilePath())
		check(err)
		rows, err := parquet.Read[sale](bytes.NewReader(data), int64(len(data)))
		check(err)
		all = append(all, rows...)

		if tableName == partitionedTable {
			checkPartitionValue(t, table, file, rows)
		}
	}

	slices.SortFunc(all, func(a, b sale) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return all
}
