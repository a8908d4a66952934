package gateway

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// maxLookups is the number of schema lookups after which a read ends its page. Binary numbers can look like the wire
// format, each with another id.
const maxLookups = 64

// decoder turns the keys and values of one fetch into JSON, as chronik consume --decode does. The next fetch gets a new
// decoder, so that changed ACLs apply to streams.
type decoder struct {
	x       *exchange
	codec   records.Codec
	lookups int
	outage  error // is set once the registry was unavailable, and ends further lookups
}

// newDecoder returns nil unless the client has asked for decoding.
func (x *exchange) newDecoder() *decoder {
	if !x.decodes {
		return nil
	}
	d := &decoder{x: x}
	d.codec.Lookup = d.lookUp
	return d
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
func (d *decoder) decode(p records.Part, m *notation.Message) (problem string, err error) {
	data := p.Of(&m.Key, &m.Value)
	encoding, framed, err := d.codec.Encoding(d.x.ctx, p, m.Topic, *data, m.Headers)
	if err != nil {
		return err.Error(), nil
	}
	if encoding.IsPlain() {
		return "", nil
	}

	text, invalid, err := d.x.convert(framed, encoding.Decode)
	if err != nil {
		return "", err
	}
	d.x.workMemory.reuse(cap(text)) // The caller reserves it again, together with the record's JSON.
	if invalid != nil {
		return fmt.Sprintf("it does not match its schema: %.300v", invalid), nil
	}
	*data = text
	return "", nil
}

func (d *decoder) lookUp(_ context.Context, id records.SchemaID) (parsed *schema.Schema, err error) {
	if d.outage != nil {
		return nil, d.outage
	}

	d.lookups++
	v, err := d.x.version(id)
	if err == nil {
		parsed, err = d.x.parseSchema(v)
	}
	if retriable(statusOf(err)) {
		d.outage = err
	}
	return parsed, err
}
