package gateway

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// maxLookups is the number of schema lookups after which a read ends its page. Binary numbers can look like the wire
// format, each with another id.
const maxLookups = 64

// decoder turns the keys and values of one fetch into JSON, as chronik consume --decode does. The next fetch gets a new
// decoder, so that changed ACLs apply to streams.
type decoder struct {
	x      *exchange
	known  map[schemaRef]lookup
	outage error // is set once the registry was unavailable, and ends further lookups
}

// schemaRef is how a record names a schema: by a GUID, or else by an id.
type schemaRef struct {
	subject, guid string
	id            int32
}

type lookup struct {
	schema *schema.Schema
	err    error
}

// newDecoder returns nil unless the client has asked for decoding.
func (x *exchange) newDecoder() *decoder {
	if !x.decodes {
		return nil
	}
	return &decoder{x: x, known: map[schemaRef]lookup{}}
}

// checkDecoding fails if the client has asked for decoding, and can't use this node's registry at all.
func (x *exchange) checkDecoding() (err error) {
	if x.decodes {
		_, _, err = x.g.cfg.Registry(x.ctx, x.conn.who, registry.Request{Method: "GET", Path: "/"})
	}
	return err
}

// decode replaces a part of a record by its JSON if it names a schema. If that fails, the part stays as it is, and
// problem says why, because one bad record must not block its readers.
func (d *decoder) decode(p part, m *notation.Message) (problem string, err error) {
	ref, framed, ok := frameOf(p, m)
	if !ok {
		return "", nil
	}
	of, err := d.schema(ref)
	if err != nil {
		return err.Error(), nil
	}
	text, invalid, err := d.x.convert(framed, of.Decode)
	if err != nil {
		return "", err
	}
	d.x.workMemory.reuse(cap(text)) // The caller reserves it again, together with the record's JSON.
	if invalid != nil {
		return fmt.Sprintf("it does not match its schema: %.300v", invalid), nil
	}
	*p.of(m) = text
	return "", nil
}

// frameOf returns the schema that a part of a record seems to name, and the bytes for Schema.Decode.
func frameOf(p part, m *notation.Message) (ref schemaRef, framed []byte, ok bool) {
	ref.subject = p.subject(m.Topic)
	for _, h := range slices.Backward(m.Headers) {
		if h.Key != "__"+string(p)+"_schema_id" {
			continue
		}
		if ref.guid, framed, ok = schema.HeaderFrame(h.Value, *p.of(m)); ok {
			return ref, framed, true
		}
	}
	id, _, ok := schema.Frame(*p.of(m))
	ref.id = int32(id)
	return ref, *p.of(m), ok && ref.id > 0 // A small 64-bit number looks like the id 0.
}

func (d *decoder) schema(ref schemaRef) (*schema.Schema, error) {
	found, known := d.known[ref]
	if known {
		return found.schema, found.err
	}
	if d.outage != nil {
		return nil, d.outage
	}
	var v *catalog.Version
	if ref.guid != "" {
		v, found.err = d.x.versionByGUID(ref.guid, ref.subject)
	} else {
		v, found.err = d.x.versionByID(ref.id, ref.subject)
	}
	if found.err == nil {
		found.schema, found.err = d.x.parseSchema(v)
	}
	if retriable(statusOf(found.err)) {
		d.outage = found.err
	}
	d.known[ref] = found
	return found.schema, found.err
}
