package records

import (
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

// Resolve looks the schema up through a registry's REST API. It returns nil if the registry lacks it.
func (s SchemaID) Resolve(ctx context.Context, api resolver.Resolver) (*catalog.Version, error) {
	switch {
	case s.IsLatest():
		return api.Latest(ctx, s.Subject)
	case s.GUID != "":
		return api.FindGUID(ctx, s.GUID)
	}
	return api.FindID(ctx, int64(s.ID), s.Subject)
}
