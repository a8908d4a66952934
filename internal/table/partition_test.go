//go:build unix

package table_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	apache "github.com/apache/iceberg-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Each case writes a value, a null and another value into two commits, whose manifests are merged. The other value may
// widen the column in the middle of a batch.
func TestPartitionValues(t *testing.T) {
	long.Test(t)
	const (
		date      = `"int32","name":"io.debezium.time.Date"`
		timestamp = `"int64","name":"io.debezium.time.MicroTimestamp"`
		zoned     = `"int64","name":"org.apache.kafka.connect.data.Timestamp"`
		clock     = `"int64","name":"io.debezium.time.MicroTime"`
		decimal   = `"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"1","connect.decimal.precision":"9"}`
		whole     = `"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"0","connect.decimal.precision":"10"}`
	)
	value := func(of, text string) string {
		return fmt.Sprintf(`{"schema":{"type":"struct","fields":[{"field":"a b","type":%s}]},"payload":{"a b":%s}}`, of, text)
	}

	w := newWorld(t)
	for i, c := range []struct{ transform, firstType, first, secondType, second, want string }{
		{"year", date, "-1", date, "365", "-1 1"},
		{"month", timestamp, "-1", timestamp, "2678400000000", "-1 1"},
		{"day", timestamp, "-1", timestamp, "86399999999", "-1 0"},
		{"day", date, "-719162", date, "2932896", "-719162 2932896"},
		{"hour", zoned, "-3600001", zoned, "3600000", "-2 1"},
		{"identity", timestamp, "-1", timestamp, "2", "-1 2"},
		{"identity", zoned, "-1", zoned, "2", "-1000 2000"},
		{"identity", clock, "1", clock, "2", "00:00:00.000001 00:00:00.000002"},
		{"identity", `"string"`, `""`, `"string"`, `"é"`, " é"},
		{"identity", `"bytes"`, `"AQ=="`, `"bytes"`, `""`, "[1] []"},
		{"identity", `"boolean"`, "false", `"boolean"`, "true", "false true"},
		{"identity", `"int32"`, "-1", `"int64"`, "9000000000", "-1 9000000000"},
		{"identity", `"float"`, "0.1", `"double"`, `"NaN"`, "0.10000000149011612 NaN"},
		{"identity", decimal, "-12.9", decimal, "12.8", "-12.9 12.8"},
		{"identity", decimal, "-12.8", decimal, "0", "-12.8 0.0"},
		{"identity", decimal, "-1.5", strings.Replace(decimal, `"9"`, `"30"`, 1), "2", "-1.5 2.0"},
		{"identity", whole, "-7", whole, "1999", "-7 1999"},
	} {
		w.lake.Drop(name)
		w.trim(int64(5 * i))
		w.produceValues(value(c.firstType, "null"))
		w.must(write + "-e --property commit.manifest.min-count-to-merge=2")
		w.lake.Edit(name, func(m *iceberg.Metadata) {
			field := fmt.Appendf(nil, `{"source-id":%d,"field-id":1000,"name":"by a b","transform":%q}`, m.LastColumnID, c.transform)
			m.Specs = append(m.Specs, iceberg.Spec{ID: 1})
			m.Specs[1].Fields = append(m.Specs[1].Fields, field)
			m.DefaultSpecID = 1
		})

		w.produceValues(value(c.firstType, c.first), "no fields")
		w.must(write + "-e")
		w.produceValues(value(c.firstType, c.first), value(c.secondType, c.second))
		w.must(write + "-e")

		files, err := w.lake.Table(name).DataFiles(t.Context())
		check(t, err)
		got := make([]string, 5) // by offset
		for _, f := range files {
			data, err := w.lake.Table(name).Files.Get(t.Context(), f.FilePath())
			check(t, err)
			for _, r := range readRows[row](t, [][]byte{data}) {
				got[r.Offset%5] = fmt.Sprint(f.Partition()[1000])
			}
		}

		first, second, _ := strings.Cut(c.want, " ")
		if want := []string{"<nil>", first, "<nil>", first, second}; !slices.Equal(got, want) {
			t.Errorf("%s of %s: got %q, want %q", c.transform, c.firstType, got, want)
		}

		w.checkDecimalScales()

		w.lake.Maintain(name) // This carries the manifest over to another list.
		bounds := w.partitionBounds()
		if !slices.Contains(bounds, first) || second != "NaN" && !slices.Contains(bounds, second) {
			t.Errorf("%s of %s: the manifest has the bounds %q", c.transform, c.firstType, bounds)
		}
	}
}

// checkDecimalScales checks that the newest manifest states the scale of each decimal, which pyiceberg needs.
func (w *world) checkDecimalScales() {
	t := w.lake.Table(name)
	data, err := t.Files.Get(w.Context(), t.Current().ManifestList)
	check(w, err)
	list, err := apache.ReadManifestList(bytes.NewReader(data))
	check(w, err)
	manifest, err := t.Files.Get(w.Context(), list[0].FilePath())
	check(w, err)

	decimals := bytes.Count(manifest, []byte(`"logicalType":"decimal"`))
	scales := bytes.Count(manifest, []byte(`"scale":`))
	if scales != decimals || list[0].Length() != int64(len(manifest)) {
		w.Errorf("the manifest has %d decimals, %d scales, and %d of %d bytes", decimals, scales, len(manifest), list[0].Length())
	}
}

// partitionBounds returns the bounds of the first partition field in the newest manifest, by which engines skip it.
func (w *world) partitionBounds() (bounds []string) {
	t := w.lake.Table(name)
	data, err := t.Files.Get(w.Context(), t.Current().ManifestList)
	check(w, err)
	list, err := apache.ReadManifestList(bytes.NewReader(data))
	check(w, err)

	fields, err := t.Partitioning()
	check(w, err)
	source, _ := t.Schema().FindTypeByID(fields[0].SourceID())

	summary := list[0].Partitions()[0]
	for _, bound := range []*[]byte{summary.LowerBound, summary.UpperBound} {
		if bound != nil {
			literal, err := apache.LiteralFromBytes(fields[0].Transform.ResultType(source), append([]byte{}, *bound...))
			check(w, err)
			bounds = append(bounds, fmt.Sprint(literal.Any()))
		}
	}
	return bounds
}
