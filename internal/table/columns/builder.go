// Package columns turns records into the rows of an Iceberg table, and evolves the table's schema for them.
//
// Each record takes these steps:
//  1. Its frame or its envelope names a format, with which package typed decodes it (formats.go).
//  2. The first value of a format binds its fields to columns, which may add or widen some (evolve.go).
//  3. The fields, and the columns that every table has (own.go), go into a file of package datafile (row.go).
//     Each partition of the table has its own file (partition.go, files.go).
//
// If a step fails, the row has the value's bytes and the reason. No record is rejected.
package columns

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/table/columns/datafile"
	"github.com/chronik-go/chronik/internal/table/columns/typed"
)

const (
	// MaxSize is the default of Builder.Limit.
	MaxSize = 128 << 20
	// recordCopies is how often a record is in memory while it is encoded and compressed.
	recordCopies = 5
)

// File is a Parquet file with what a manifest says about it.
type File = datafile.File

// Batch is what one commit adds to a table.
type Batch struct {
	// Files is empty without rows. A file ends when the schema changes, and the next takes records of all earlier schemas.
	Files []File
	// Layout must be committed with the files. Its schema still has the earlier schema's id.
	Layout        Layout
	SchemaChanged bool
	Rows          int64
	Undecoded     int64 // the rows with an _error
}

// Builder collects the records of one topic in batches. It is not safe for concurrent use.
type Builder struct {
	// Limit is the Size in bytes at which a batch is full.
	Limit int64

	committed Layout // the Layout with which the batch began
	table     table
	own       *binding

	keys, values             formats
	keyDecoder, valueDecoder typed.Decoder

	batch       Batch
	files       fileSet
	partitioner partitioner
	ownValues   ownValues // of the current row
	outdated    bool      // the table's schema has changed since the open files began
}

// New returns a Builder for a table. It returns an error if the table can't take all records.
func New(l Layout, lookup Lookup) (*Builder, error) {
	t, err := parseLayout(l)
	if err != nil {
		return nil, err
	}
	t, own, err := t.evolve(ownType, ownPrefix)
	if err != nil {
		return nil, err
	}
	partitioner, err := newPartitioner(l.Partitioning, t.root)
	if err != nil {
		return nil, err
	}

	return &Builder{
		Limit: MaxSize, committed: l, table: t, own: own, partitioner: partitioner,
		keys:   newFormats(records.Key, l.Settings.Key, "", lookup),
		values: newFormats(records.Value, l.Settings.Value, l.Settings.ValueSubject, lookup),
	}, nil
}

// Recheck makes the Builder look up each schema again before its next use, because a restore may have reused its id.
func (b *Builder) Recheck() {
	b.keys.generation++
	b.values.generation++
}

// Rows returns the number of rows in the batch.
func (b *Builder) Rows() int64 { return b.batch.Rows }

// Size estimates the bytes of the batch's files, including the rows that are not yet compressed.
func (b *Builder) Size() int64 { return b.files.size }

// HasRoom reports whether the batch stays within its Limit while a record is added. An empty batch takes any record.
func (b *Builder) HasRoom(r *kgo.Record) bool {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return b.batch.Rows == 0 || b.Size()+recordCopies*int64(size) < b.Limit
}

// Add adds a record as one row. The caller may change the record afterwards. After an error that wraps
// records.ErrUnavailable or ErrNoSubject, nothing was added. After any other error, the Builder can't be used.
func (b *Builder) Add(ctx context.Context, r *kgo.Record) error {
	keyFormat, key, err := b.keys.of(ctx, r)
	if err != nil {
		return err
	}
	valueFormat, value, err := b.values.of(ctx, r)
	if err != nil {
		return err
	}
	defer b.valueDecoder.Release()

	own := &b.ownValues
	defer clear(own[:])
	own.setRecord(r)
	b.setKey(r.Key, keyFormat, key)
	fields := b.setValue(r.Value, valueFormat, value)
	if err := b.writeRow(r, valueFormat.binding, fields); err != nil {
		return err
	}

	b.batch.Rows++
	if own[ownError].Set {
		b.batch.Undecoded++
	}
	return nil
}

// setKey sets the key's columns. payload is the part of the key that its format decodes.
func (b *Builder) setKey(key []byte, f *format, payload []byte) {
	own := &b.ownValues
	decoded := b.decodeKey(f, payload)
	switch {
	case decoded != nil:
		own[ownKey] = bytesValue(decoded)
		own[ownKeyBytes] = bytesValue(key) // Keys of different schemas may have the same JSON.
	case b.keys.takesAsText(key):
		own[ownKey] = bytesValue(key)
	case key != nil:
		own[ownKey] = bytesValue(binaryAsText(key))
		own[ownKeyBytes] = bytesValue(key)
	}
}

// setValue sets our own columns for a value, and returns its decoded fields, if it has any.
func (b *Builder) setValue(value []byte, f *format, payload []byte) (fields []typed.Value) {
	own := &b.ownValues
	hasSchema := f.Format != nil || f.err != nil
	if hasSchema {
		var err error
		fields, err = b.decodeValue(f, payload, own)
		if err != nil {
			own.setUndecoded(value, err)
			return nil
		}
	}

	switch {
	case hasSchema && !f.keepsOriginal:
	case b.values.takesAsText(value):
		own[ownText] = bytesValue(value)
	default:
		own[ownBytes] = bytesValue(value)
	}
	return fields
}

// decodeKey returns a key as JSON, or nil. A failure is no error, because a binary key may only happen to begin like a
// frame.
func (b *Builder) decodeKey(f *format, data []byte) []byte {
	if f.Format == nil {
		return nil
	}
	defer b.keyDecoder.Release()
	v, err := b.keyDecoder.Decode(f.Format, data)
	if err != nil {
		return nil
	}
	text, err := b.keyDecoder.JSON(f.Type, v)
	if err != nil {
		return nil
	}
	return text
}

// decodeValue returns the values for the fields of f.row, or nil if all are null. It sets the row's extras.
func (b *Builder) decodeValue(f *format, data []byte, own *ownValues) ([]typed.Value, error) {
	if f.err != nil {
		return nil, f.err
	}
	v, err := b.valueDecoder.Decode(f.Format, data)
	if err != nil {
		return nil, err
	}
	if f.binding == nil { // Only a valid value adds columns.
		if f.err = b.bind(f); f.err != nil {
			return nil, f.err
		}
	}
	if f.row != f.Type {
		v = &typed.Value{Set: true, Items: []typed.Value{*v}}
	}
	extras, err := b.valueDecoder.Extras(f.row, v)
	if err != nil || !v.Set {
		return nil, err
	}
	own[ownExtra] = bytesValue(extras)
	return v.Items, nil
}

// bind gives the table the columns for a format. After an error the table is unchanged.
func (b *Builder) bind(f *format) error {
	f.row = f.Type
	prefix := fieldPrefix
	if f.Type.Kind != typed.Struct {
		f.row = &typed.Type{Kind: typed.Struct, Fields: []typed.Field{{Name: valueColumn, Type: f.Type}}}
		prefix = ownPrefix
	}
	evolved, bound, err := b.table.evolve(f.row, prefix)
	if err != nil {
		return err
	}
	b.outdated = b.outdated || !evolved.root.Equals(b.table.root)
	b.table = evolved
	f.binding = bound
	return nil
}

// writeRow writes a row. If the fields turn out to be too large, it writes the record as undecoded.
func (b *Builder) writeRow(r *kgo.Record, bound *binding, fields []typed.Value) error {
	if b.outdated {
		b.outdated = false
		if err := b.files.closeAll(); err != nil {
			return err
		}
	}

	if len(fields) > 0 {
		unfit, err := b.tryRow(row{own: b.own, ownValues: b.ownValues[:], bound: bound, fields: fields, decoder: &b.valueDecoder})
		if unfit == nil || err != nil {
			return err
		}
		b.ownValues.setUndecoded(r.Value, unfit)
	}

	_, err := b.tryRow(row{own: b.own, ownValues: b.ownValues[:]}) // Our own columns always fit.
	return err
}

// tryRow writes a row to the file of its partition. If the decoded fields do not fit, it writes nothing and says why.
func (b *Builder) tryRow(r row) (unfit, err error) {
	key, unfit := b.partitioner.locate(r)
	if unfit != nil {
		return unfit, nil
	}
	file, err := b.fileFor(key)
	if err != nil {
		return nil, err
	}

	w := rowWriter{file: file.Writer, decoder: r.decoder}
	w.write(r)
	if w.err != nil {
		return w.err, b.files.dropRow(file)
	}
	return nil, b.files.endRow(file)
}

// fileFor returns the open file for the partition that was located last.
func (b *Builder) fileFor(key []byte) (*openFile, error) {
	if file := b.files.open[string(key)]; file != nil {
		return file, nil
	}

	partition, err := b.partitioner.values(b.table.root)
	if err != nil {
		return nil, err
	}
	room := 0
	if len(partition) == 0 {
		room = int(b.Limit - b.Size())
	}
	return b.files.begin(string(key), partition, datafile.NewWriter(b.table.root.FieldList, room)), nil
}

// Finish returns the batch. The Builder then begins another one, which assumes that this one is committed.
func (b *Builder) Finish() (Batch, error) {
	if err := b.files.closeAll(); err != nil {
		return Batch{}, err
	}

	batch := b.batch
	batch.Files = b.files.closed
	batch.Layout = b.table.layout(b.committed)
	batch.SchemaChanged = !batch.Layout.Schema.Equals(b.committed.Schema)
	b.committed = batch.Layout
	b.batch = Batch{}
	b.files = fileSet{}
	return batch, nil
}
