package columns

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

const envelope = `{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"}]},"payload":{"id":1}}`

func TestValuesWithoutARegisteredSchema(t *testing.T) {
	f := newFixture(t)
	f.add([]byte("hi"), []byte{}, nil, []byte{0xff}, make([]byte, 8), []byte(`{"schema":{},"payload":1}`), []byte(envelope), []byte(envelope))
	f.expect("_text=hi", "_text=", "_tombstone=true", "_bytes=ff", "_bytes=0000000000000000", `_text={"schema":{},"payload":1}`, "id=1", "id=1")
	if files := f.finish().Files; len(files) > 0 {
		t.Errorf("an empty batch has %d files", len(files))
	}
}

func TestAKeyIsTheSameTextInEachFormat(t *testing.T) {
	f := newFixture(t)
	for _, key := range [][]byte{
		f.encode(record("K", "id", `"int"`), `{"id":1}`),
		f.encode(`syntax = "proto3"; message K { int64 id = 1; }`, `{"id":1}`),
		[]byte(envelope), {}, {0, 0, 0, 0, 1, 0xff},
	} {
		f.addRecord(kgo.Record{Key: key})
	}
	f.expect(`_key={"id":1} _key_bytes=000000000102 _tombstone=true`, `_key={"id":1} _key_bytes=0000000002000801 _tombstone=true`,
		`_key={"id":1} _key_bytes=`+hex.EncodeToString([]byte(envelope[:20]))+` _tombstone=true`,
		`_key= _tombstone=true`, `_key=0x0000000001ff _key_bytes=0000000001ff _tombstone=true`)
}

func TestHeadersAndTimestamps(t *testing.T) {
	f := newFixture(t)
	f.register(`syntax = "proto3"; message A { string a = 1; } message B { int32 b = 1; }`)
	frame := "\x01" + strings.Repeat("g", 16) + "\x02\x02"
	f.addRecord(kgo.Record{Value: []byte{8, 5}, Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: []byte(frame)}}})
	f.addRecord(kgo.Record{Headers: []kgo.RecordHeader{{Key: "a"}, {Key: "a", Value: []byte("1")}, {Key: "\xff"}}})
	f.addRecord(kgo.Record{Headers: make([]kgo.RecordHeader, maxHeaders+1)})
	f.addRecord(kgo.Record{Timestamp: time.UnixMilli(math.MaxInt64)})
	f.expect("... b=5", "_headers[].key=a _headers[].key=a _headers[].key=0xff _headers[].value=1 _tombstone=true",
		"...only the first 100000", "...9223372036854775807 is outside the years 1 to 9999")
}

func TestOnlyAnUnreachableRegistryIsAnError(t *testing.T) {
	f := newFixture(t)
	f.add([]byte{0, 0, 0, 0, 1, 2})
	value := f.encode(record("R", "a", `"int"`), `{"a":1}`)
	f.failure = io.ErrClosedPipe
	for _, r := range []*kgo.Record{{Value: value}, {Key: value}} {
		if err := f.Add(t.Context(), r); !errors.Is(err, records.ErrUnavailable) || !errors.Is(err, f.failure) {
			t.Errorf("got %v", err)
		}
	}
	f.failure = records.ErrInvalidSchema
	f.add([]byte{0, 0, 0, 0, 9})
	f.failure = nil
	f.add(value, value[:5])
	batch := f.expect("_bytes=000000000102 _error=the value can't be decoded: the registry has no schema 1", "...not valid", "a=1", "...another schema")
	if batch.Rows != 4 || batch.Undecoded != 3 {
		t.Errorf("%d of %d rows are undecoded", batch.Undecoded, batch.Rows)
	}
}

func TestARowThatIsTooLargeLeavesItsNeighborsIntact(t *testing.T) {
	symbol := `{"type":"enum","name":"E","symbols":["` + strings.Repeat("x", 10_000) + `"]}`
	for _, item := range []string{`["null",` + wideRecord(500, `"int"`) + `]`, symbol} {
		f := newFixture(t)
		small := f.encode(record("R", "a", array(`"int"`), "b", array(item)), `{"a":[1,2],"b":[]}`)
		large := slices.Concat(small[:len(small)-1], binary.AppendVarint(nil, 100_000), make([]byte, 100_001))
		f.add(small, large, small)
		f.expect("a[]=1 a[]=2", "...too large for one row", "a[]=1 a[]=2")
	}
}

func TestFilesHaveFieldIDsAndBoundsOfAllRowGroups(t *testing.T) {
	f := newFixture(t)
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, 1<<20)
	for i := range int32(20) {
		random.Read(value)
		f.addRecord(kgo.Record{Partition: 270 - i, Value: value})
	}
	batch := f.finish()
	file := batch.Files[0]
	for name, want := range map[string][2]iceberg.Literal{
		"_kafka_partition": {iceberg.Int32Literal(251), iceberg.Int32Literal(270)},
		"_offset":          {iceberg.Int64Literal(0), iceberg.Int64Literal(19)},
		"_time":            {iceberg.TimestampLiteral(1000_000), iceberg.TimestampLiteral(1019_000)},
	} {
		column, _ := batch.Layout.Schema.FindFieldByName(name)
		for i, bound := range [][]byte{file.Lower[column.ID], file.Upper[column.ID]} {
			if got, err := iceberg.LiteralFromBytes(column.Type, bound); err != nil || !got.Equals(want[i]) || file.ValueCounts[column.ID] != 20 {
				t.Errorf("%s: got %v, %v, want %v", name, got, err, want[i])
			}
		}
	}
	opened, err := parquet.OpenFile(bytes.NewReader(file.Data), int64(len(file.Data)))
	f.check(err)
	if len(file.SplitOffsets) != 2 || len(file.Data) > 20<<20+20_000 || len(opened.ColumnIndexes()) > 0 {
		t.Errorf("got %d bytes, row groups at %v, and %d page indexes", len(file.Data), file.SplitOffsets, len(opened.ColumnIndexes()))
	}
	ids := map[int]string{}
	for _, element := range opened.Metadata().Schema {
		ids[int(element.FieldID)] = element.Name
	}
	walk(f.table.root, func(column iceberg.NestedField) {
		if ids[column.ID] != column.Name {
			t.Errorf("the id of %s belongs to %q", column.Name, ids[column.ID])
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	long.Test(t)
	for name, c := range map[string]struct {
		schema     string
		size, rows int
		random     bool
	}{
		"wide":         {wideRecord(980, `"double"`), 980 * 8, 20_000, true},
		"wide nulls":   {wideRecord(980, `["null","int"]`), 980, 20_000, false},
		"compressible": {`{"type":"fixed","name":"F","size":100000}`, 100_000, 10_000, false},
		"large":        {`{"type":"fixed","name":"F","size":8000000}`, 8_000_000, 20, true},
	} {
		f := newFixture(t)
		r := kgo.Record{Value: append(f.register(c.schema), make([]byte, c.size)...)}
		random := rand.NewChaCha8([32]byte{})
		var peak uint64
		for i := 0; i < c.rows && f.HasRoom(&r); i++ {
			if c.random {
				random.Read(r.Value[5:])
			}
			f.addRecord(r)
			if i%(c.rows/20) == 0 {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				peak = max(peak, m.HeapAlloc)
			}
		}
		batch := f.finish()
		t.Logf("%s: %d MiB in use for %d rows in %d KiB", name, peak>>20, batch.Rows, len(batch.Files[0].Data)>>10)
		if peak > 250<<20 || batch.Undecoded > 0 || len(batch.Files[0].Data) > MaxSize {
			t.Errorf("%s exceeds a limit, or has %d undecoded rows", name, batch.Undecoded)
		}
	}
}

func BenchmarkAdd(b *testing.B) {
	const order = `{"id":123456,"email":"someone@example.com","lines":[{"sku":"SKU-1","weight":0.5},{"sku":"SKU-22","weight":1.25}]}`
	for name, text := range map[string]string{
		"Avro":     record("Order", "id", `"long"`, "email", `"string"`, "lines", array(record("Line", "sku", `"string"`, "weight", `"double"`))),
		"Protobuf": `syntax = "proto3"; message O { int64 id = 1; string email = 2; repeated L lines = 3; } message L { string sku = 1; double weight = 2; }`,
		"JSON": `{"properties":{"id":{"type":"integer"},"email":{"type":"string"},
			"lines":{"type":"array","items":{"properties":{"sku":{"type":"string"},"weight":{"type":"number"}}}}}}`,
	} {
		b.Run(name, func(b *testing.B) {
			f := newFixture(b)
			r := kgo.Record{Topic: "orders", Key: []byte("order-1"), Value: f.encode(text, order), Timestamp: time.Now()}
			b.ReportAllocs()
			for b.Loop() {
				r.Offset++
				if err := f.Add(b.Context(), &r); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
