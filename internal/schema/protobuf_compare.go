package schema

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// readsKinds maps a reader's kind of field to the other kinds whose values it reads unchanged. Protobuf's guide also
// allows the other integers with the same form on the wire, but a reader silently cuts those off, or changes their sign.
var readsKinds = map[protoreflect.Kind][]protoreflect.Kind{
	protoreflect.Int32Kind:  {protoreflect.BoolKind, protoreflect.EnumKind},
	protoreflect.EnumKind:   {protoreflect.BoolKind, protoreflect.Int32Kind},
	protoreflect.Int64Kind:  {protoreflect.BoolKind, protoreflect.EnumKind, protoreflect.Int32Kind, protoreflect.Uint32Kind},
	protoreflect.Uint32Kind: {protoreflect.BoolKind},
	protoreflect.Uint64Kind: {protoreflect.BoolKind, protoreflect.Uint32Kind},
	protoreflect.Sint64Kind: {protoreflect.Sint32Kind},
	protoreflect.BytesKind:  {protoreflect.StringKind},
	protoreflect.StringKind: {protoreflect.BytesKind},
}

// compare finds messages by their names and fields by their numbers, and follows "Updating A
// Message Type" in Protobuf's guide.
func (p *protoFile) compare(c *comparison, writer format) {
	w := writer.(*protoFile).file
	if p.file.Package() != w.Package() {
		c.differ("the reader's package is %q, and the writer's is %q", p.file.Package(), w.Package())
		return
	}
	compareDeclared(c, p.file.Messages(), w.Messages())
}

func compareDeclared(c *comparison, reader, writer protoreflect.MessageDescriptors) {
	byName := map[protoreflect.Name]protoreflect.MessageDescriptor{}
	for i := range reader.Len() {
		byName[reader.Get(i).Name()] = reader.Get(i)
	}
	for i := range writer.Len() {
		w := writer.Get(i)
		c.at(string(w.Name()), func() {
			switch r := byName[w.Name()]; {
			case w.IsMapEntry(): // a map entry is compared through its map field
			case r == nil:
				c.differ("the reader lacks this message")
			default:
				compareMessages(c, r, w)
				compareDeclared(c, r.Messages(), w.Messages())
			}
		})
	}
}

// oneofOf returns the oneof that contains a field, or nil. It ignores the synthetic oneof of a proto3 optional field.
func oneofOf(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
		return o
	}
	return nil
}

func compareMessages(c *comparison, reader, writer protoreflect.MessageDescriptor) {
	c.once(reader, writer, func() {
		unread := map[protoreflect.FieldNumber]protoreflect.FieldDescriptor{}
		for i := range writer.Fields().Len() {
			unread[writer.Fields().Get(i).Number()] = writer.Fields().Get(i)
		}
		first := map[protoreflect.OneofDescriptor]protoreflect.FieldDescriptor{} // writer's first field, by reader's oneof
		for i := range reader.Fields().Len() {
			r := reader.Fields().Get(i)
			w := unread[r.Number()]
			delete(unread, r.Number())
			c.at(string(r.Name()), func() {
				compareField(c, r, w)
				switch o := oneofOf(r); {
				case w == nil || o == nil:
				case first[o] == nil:
					first[o] = w
				case oneofOf(w) == nil || oneofOf(w) != oneofOf(first[o]):
					c.differ("the writer may set both this field and %s, and the reader has them in one oneof", first[o].Name())
				}
			})
		}
		for i := range writer.Fields().Len() {
			switch w := writer.Fields().Get(i); {
			case unread[w.Number()] == nil:
			case w.Cardinality() == protoreflect.Required:
				c.differ("the reader lacks the required field %s", w.Name())
			case oneofOf(w) != nil && reader.Oneofs().ByName(oneofOf(w).Name()) != nil:
				c.differ("the reader's oneof %s lacks the field %s, and would seem to be unset", oneofOf(w).Name(), w.Name())
			}
		}
	})
}

// compareField compares two fields with the same number. w is nil if the writer has none.
func compareField(c *comparison, r, w protoreflect.FieldDescriptor) {
	switch {
	case r.Cardinality() == protoreflect.Required && (w == nil || w.Cardinality() != protoreflect.Required):
		c.differ("the reader requires field %d, and the writer may leave it out", r.Number())
	case w == nil:
	case r.Kind() != w.Kind() && !slices.Contains(readsKinds[r.Kind()], w.Kind()):
		c.differ("field %d is %s for the reader, and %s for the writer", r.Number(), r.Kind(), w.Kind())
	case r.Message() == nil:
		isNumber := r.Kind() != protoreflect.BytesKind && r.Kind() != protoreflect.StringKind
		if r.IsList() != w.IsList() && isNumber {
			c.differ("field %d is a number that is repeated in only one of the schemas", r.Number())
		}
	case r.Message().FullName() != w.Message().FullName() && !r.IsMap() && !w.IsMap():
		c.differ("field %d is %s for the reader, and %s for the writer", r.Number(), r.Message().FullName(), w.Message().FullName())
	case r.Message() != w.Message(): // Otherwise the schemas share an import.
		compareMessages(c, r.Message(), w.Message())
	}
}
