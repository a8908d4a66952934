package records

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// Part is the key or the value of records.
type Part string

// The values of Part.
const (
	Key   Part = "key"
	Value Part = "value"
)

// Parts has both parts, in the order of a record.
var Parts = [...]Part{Key, Value}

// Of returns the argument that belongs to the part.
func (p Part) Of[T any](key, value T) T {
	if p == Key {
		return key
	}
	return value
}

// Subject returns the subject that serializers use for the part unless they are told otherwise.
func (p Part) Subject(topic string) string { return topic + "-" + string(p) }

type header = struct {
	Key   string
	Value []byte
}

// Header is a record header of package kgo or notation. Programs that embed a node must not link the former.
type Header interface{ ~header }

// Framed returns the schema that the data of a part seems to name, and the bytes for Schema.Decode. Newer serializers
// can put the frame into a header, with a GUID in place of the id.
func (p Part) Framed[H Header](topic string, data []byte, headers []H) (id SchemaID, framed []byte, ok bool) {
	for _, h := range slices.Backward(headers) {
		if header(h).Key != "__"+string(p)+"_schema_id" {
			continue
		}
		if guid, whole, ok := schema.HeaderFrame(header(h).Value, data); ok {
			return SchemaID{Subject: p.Subject(topic), GUID: guid}, whole, true
		}
	}

	number, _, ok := schema.Frame(data)
	if !ok || number == 0 { // Registries count from 1, and many binary numbers begin with five zeros.
		return SchemaID{}, data, false
	}
	return SchemaID{Subject: p.Subject(topic), ID: int32(number)}, data, true
}

// SchemaID is how a record names a schema: by a GUID, or else by an id. Subject is the usual one for the record's part,
// and selects the schema context.
type SchemaID struct {
	Subject, GUID string
	ID            int32
}

// IsLatest reports whether s has only a subject, and so stands for that subject's latest version.
func (s SchemaID) IsLatest() bool { return s.GUID == "" && s.ID == 0 }

// String returns the GUID or the id.
func (s SchemaID) String() string {
	if s.GUID != "" {
		return s.GUID
	}
	return fmt.Sprint(uint32(s.ID))
}

// Loaded is a version in a registry with its schema.
type Loaded struct {
	Version   *catalog.Version // nil if the registry lacks it
	Schema    *schema.Schema
	TextBytes int // of the schema and its imports
}

// Load looks the schema up through a registry's REST API. An error matches ErrInvalidSchema, or is that of a request.
func (s SchemaID) Load(ctx context.Context, api resolver.Resolver) (l Loaded, err error) {
	switch {
	case s.IsLatest():
		l.Version, err = api.Latest(ctx, s.Subject)
	case s.GUID != "":
		l.Version, err = api.FindGUID(ctx, s.GUID)
	default:
		l.Version, err = api.FindID(ctx, int64(s.ID), s.Subject)
	}
	if l.Version == nil || err != nil {
		return l, err
	}

	imports, invalid, err := api.Imports(ctx, l.Version)
	if err := cmp.Or(err, Invalid(invalid)); err != nil {
		return l, err
	}
	l.TextBytes = len(l.Version.Text)
	for _, imported := range imports {
		l.TextBytes += len(imported.Text)
	}
	l.Schema, err = schema.ParseAs(l.Version.Type(), l.Version.Text, imports...)
	return l, Invalid(err)
}
