package columns

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
)

// fixture is a Builder with a registry.
type fixture struct {
	*Builder
	t       testing.TB
	schemas []*schema.Schema // by id minus 1
	failure error            // of each lookup
	subject string           // of all schemas; the default is the one that is asked for
	offset  int64
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t}
	f.open(Layout{Schema: Initial()})
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// open restarts the Builder. Every GUID and every subject names the first schema.
func (f *fixture) open(l Layout) {
	var err error
	f.Builder, err = New(l, func(_ context.Context, id records.SchemaID) (Registered, error) {
		if id.ID == 0 {
			id.ID = 1
		}
		if f.failure != nil || id.ID < 1 || int(id.ID) > len(f.schemas) {
			return Registered{}, f.failure
		}
		return Registered{Schema: f.schemas[id.ID-1], Subjects: []string{cmp.Or(f.subject, id.Subject)}}, nil
	})
	f.check(err)
}

// register returns the frame of a new schema.
func (f *fixture) register(text string) []byte {
	f.t.Helper()
	s, err := schema.Parse(text, "")
	f.check(err)
	f.schemas = append(f.schemas, s)
	return slices.Clip(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(f.schemas))))
}

// encode registers a schema, and encodes JSON with it.
func (f *fixture) encode(text, json string) []byte {
	f.t.Helper()
	f.register(text)
	b, err := f.schemas[len(f.schemas)-1].Encode(uint32(len(f.schemas)), []byte(json))
	f.check(err)
	return b
}

// add adds a copy of each value, and then overwrites the copy, as a reused fetch buffer would be.
func (f *fixture) add(values ...[]byte) {
	f.t.Helper()
	for _, v := range values {
		r := kgo.Record{Value: bytes.Clone(v)}
		f.addRecord(r)
		clear(r.Value)
	}
}

func (f *fixture) addRecord(r kgo.Record) {
	f.t.Helper()
	r.Offset = f.offset
	if r.Timestamp.IsZero() {
		r.Timestamp = time.UnixMilli(1000 + f.offset)
	}
	f.offset++
	f.check(f.Add(context.Background(), &r))
}

func (f *fixture) finish() Batch {
	f.t.Helper()
	batch, err := f.Finish()
	f.check(err)
	return batch
}

// expect finishes the batch, and compares its rows. A wanted row that begins with "..." is a suffix.
func (f *fixture) expect(want ...string) Batch {
	f.t.Helper()
	batch := f.finish()
	got := f.rows(batch)
	if !slices.EqualFunc(got, want, func(got, want string) bool {
		suffix, partial := strings.CutPrefix(want, "...")
		return got == want || partial && strings.HasSuffix(got, suffix)
	}) {
		f.t.Errorf("got the rows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return batch
}

var shortPaths = strings.NewReplacer(".list.element", "[]", ".key_value", "")

// rows reads a batch. Each row lists the cells that are not null, except those that every row has.
func (f *fixture) rows(batch Batch) (all []string) {
	for _, file := range batch.Files {
		reader := parquet.NewReader(bytes.NewReader(file.Data))
		paths := reader.Schema().Columns()
		rows := make([]parquet.Row, 1)
		for range file.Rows {
			if n, err := reader.ReadRows(rows); n != 1 || err != nil && !errors.Is(err, io.EOF) {
				f.t.Fatalf("read %d rows: %v", n, err)
			}
			var cells []string
			for _, v := range rows[0] {
				name := shortPaths.Replace(strings.Join(paths[v.Column()], "."))
				usual := name == "_kafka_partition" || name == "_offset" || name == "_time" || name == "_tombstone" && !v.Boolean()
				switch {
				case v.IsNull() || usual:
				case strings.HasSuffix(name, "_bytes") || v.Kind() == parquet.FixedLenByteArray:
					cells = append(cells, fmt.Sprintf("%s=%.20x", name, v.ByteArray()))
				default:
					cells = append(cells, fmt.Sprintf("%s=%.200s", name, v.String()))
				}
			}
			all = append(all, strings.Join(cells, " "))
		}
	}
	return all
}

// record returns an Avro record with pairs of a name and a type in JSON.
func record(name string, pairs ...string) string {
	var fields []string
	for pair := range slices.Chunk(pairs, 2) {
		fields = append(fields, fmt.Sprintf(`{"name":%q,"type":%s}`, pair[0], pair[1]))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func wideRecord(fields int, of string) string {
	var pairs []string
	for i := range fields {
		pairs = append(pairs, fmt.Sprint("f", i), of)
	}
	return record("Wide", pairs...)
}

func array(of string) string { return `{"type":"array","items":` + of + `}` }

func decimal(precision, scale int) string {
	return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale)
}

// describe prints fields without their ids.
func describe(fields []iceberg.NestedField) string {
	var parts []string
	for _, f := range fields {
		if nested, ok := f.Type.(iceberg.NestedType); ok {
			parts = append(parts, f.Name+"<"+describe(nested.Fields())+">")
		} else {
			parts = append(parts, f.Name+":"+f.Type.String())
		}
	}
	return strings.Join(parts, " ")
}
