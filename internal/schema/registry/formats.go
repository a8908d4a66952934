package registry

import (
	"errors"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// The values of the parameter format.
const (
	serialized = "serialized" // Protobuf as a descriptor in base64
	resolved   = "resolved"   // Avro with its references written out
)

// reformat gives a copy of a stored version the format that the request asks for. A version that
// does not have this format, or can't be parsed, stays as it is.
func (c *call) reformat(v *catalog.Version) error {
	l := c.leader
	switch format := c.query.Get("format"); {
	case format == serialized && v.Type() == schema.Protobuf:
		return l.withParser(func() error { return l.serialize(v) })
	case format == resolved && v.Type() == schema.Avro && len(v.References) > 0 && c.Client != nil:
		return l.withParser(func() error { return l.resolve(v) })
	}
	return nil
}

// serialize replaces the text of a Protobuf version by its descriptor in base64.
func (l *leader) serialize(v *catalog.Version) error {
	parsed, err := l.parseStored(v)
	if errors.Is(err, errUnreadable) || isRefusal(err) {
		// The version may be too large for this node only with its imports, which are not needed here.
		if err := l.mayParse(v, nil, config.StoredSchemaBudget); err != nil {
			return err
		}
		if descriptor, err := schema.UnlinkedDescriptor(v.Text); err == nil {
			v.Text = descriptor
		}
		return nil
	}
	if err == nil {
		v.Text = parsed.Descriptor()
	}
	return err
}

// resolve writes the referenced types out in the text of an Avro version, if the client may read all the imports.
func (l *leader) resolve(v *catalog.Version) error {
	var imported []string
	if err := l.peek(func(s *state) { imported = s.catalog.ImportedSubjects(v) }); err != nil {
		return err
	}
	if err := l.may.checkImports(imported); err != nil {
		return err
	}
	parsed, err := l.parseStored(v)
	if errors.Is(err, errUnreadable) {
		return nil
	}
	if err == nil {
		v.Text = parsed.Resolved()
		v.References = nil
	}
	return err
}
