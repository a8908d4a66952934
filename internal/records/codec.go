// Package records converts keys and values to text and back, for the CLI, the console, the HTTP gateway and tables.
//
// A frame is the part of a record that names its schema in a registry. A format is one of Kafka's standard serializers.
package records

import (
	"context"
	"errors"
	"sync"

	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/schema"
)

// maxKnown is how many lookups a Codec remembers.
const maxKnown = 1000

// Codec finds the encodings of keys and values, and decodes them. It is safe for concurrent use.
type Codec struct {
	// Lookup returns the schema with an id, or nil if the registry lacks it. Calls don't overlap. The Codec remembers
	// each result, unless it is an error that matches ErrUnavailable.
	Lookup func(ctx context.Context, id SchemaID) (*schema.Schema, error)
	// Key and Value are what the user has chosen. They take precedence over frames, which binary numbers can resemble.
	Key, Value Encoding

	mu    sync.Mutex
	known map[SchemaID]outcome
}

// Chosen returns c.Key or c.Value.
func (c *Codec) Chosen(p Part) *Encoding { return p.Of(&c.Key, &c.Value) }

// Decode returns the text of a key or a value. If there is no encoding, or an error, it returns the data as it is.
func (c *Codec) Decode[H Header](ctx context.Context, p Part, topic string, data []byte, headers []H) ([]byte, error) {
	e, framed, err := c.Encoding(ctx, p, topic, data, headers)
	if err != nil || e.IsPlain() {
		return data, err
	}

	text, err := e.Decode(framed)
	if err != nil {
		return data, err
	}
	return text, nil
}

// Encoding returns how a key or a value was written, and the bytes for Encoding.Decode. An error is that of Lookup, or
// an *UnknownSchemaError.
func (c *Codec) Encoding[H Header](ctx context.Context, p Part, topic string, data []byte,
	headers []H) (Encoding, []byte, error) {
	chosen := c.Chosen(p)
	if chosen.Format.Chosen() || data == nil {
		return *chosen, data, nil
	}

	id, framed, ok := p.Framed(topic, data, headers)
	if chosen.Schema != nil {
		return Encoding{Schema: chosen.Schema, ID: id}, framed, nil
	}
	if !ok || id.ID < 0 { // No schema has a negative id, and some registries reject the request.
		return Encoding{}, data, nil
	}

	found := c.lookUp(ctx, id)
	return Encoding{Schema: found.schema, ID: id}, framed, found.err
}

func (c *Codec) lookUp(ctx context.Context, id SchemaID) outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, known := c.known[id]
	if known {
		return found
	}

	found.schema, found.err = c.Lookup(ctx, id)
	if errors.Is(found.err, ErrUnavailable) {
		return found
	}
	if found.schema == nil && found.err == nil {
		found.err = &UnknownSchemaError{id}
	}

	if c.known == nil || len(c.known) >= maxKnown {
		c.known = map[SchemaID]outcome{}
	}
	c.known[id] = found
	return found
}

// Encoding is a format or a schema. With neither, the data is its own text.
type Encoding struct {
	Format serde.Format
	Schema *schema.Schema
	// ID is what the frame says. It is zero for data without a frame.
	ID SchemaID
}

// IsPlain reports whether the data is its own text.
func (e Encoding) IsPlain() bool { return e.Schema == nil && !e.Format.Chosen() }

// Decode returns the text of data, which is JSON for a schema. An error is ErrMisfit or a *MismatchError.
func (e Encoding) Decode(data []byte) ([]byte, error) {
	if e.Format.Chosen() {
		text, fits := e.Format.Decode(data)
		if !fits {
			return nil, ErrMisfit
		}
		return text, nil
	}
	if e.Schema == nil || len(data) == 0 {
		return data, nil
	}

	text, err := e.Schema.Decode(data)
	if err != nil {
		return nil, &MismatchError{e.ID, err}
	}
	return text, nil
}

// Encode is the reverse of Decode. Null stays null.
func (e Encoding) Encode(text []byte) ([]byte, error) {
	switch {
	case e.IsPlain() || text == nil:
		return text, nil
	case e.Format.Chosen():
		return e.Format.Encode(text)
	case e.ID.GUID != "":
		return nil, errors.New("a schema that a header names can only be read")
	}

	data, err := e.Schema.Encode(uint32(e.ID.ID), text)
	if err != nil || e.ID.ID != 0 {
		return data, err
	}

	_, data, _ = schema.Frame(data)
	if e.Schema.Type == schema.Protobuf {
		_, data, err = schema.MessageIndexes(data)
	}
	return data, err
}
