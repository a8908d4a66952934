package schema

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// maxUnmarshaled bounds the bytes that are read for a value. The content of an Any is copied once
// for each Any around it.
const maxUnmarshaled = 8 * maxValue

// protoBounds checks one value before package protojson writes it, which has no limits of its own.
type protoBounds struct {
	types *dynamicpb.Types
	// read counts the bytes that were unmarshaled. names counts the bytes of field and enum names that the JSON copies
	// from the schema. The rest of the JSON is proportional to the size of the value.
	read, names int
	checked     map[protoreflect.MessageDescriptor]bool // the message types that wellKnown has accepted
}

// unmarshal reads a value into m, which is at the given nesting depth, and checks it.
func (b *protoBounds) unmarshal(value []byte, m protoreflect.Message, depth int) error {
	if b.read += len(value); b.read > maxUnmarshaled {
		return errTooLarge
	}
	if err := (proto.UnmarshalOptions{AllowPartial: true, Resolver: b.types}).Unmarshal(value, m.Interface()); err != nil {
		return fmt.Errorf("it is not a valid message %s", m.Descriptor().FullName())
	}
	return b.message(m, depth)
}

func (b *protoBounds) message(m protoreflect.Message, depth int) (err error) {
	if depth >= maxNesting {
		return errTooDeep
	}
	of := m.Descriptor()
	if err := b.wellKnown(of); err != nil {
		return err
	}
	if of.FullName() == "google.protobuf.Any" {
		inner, err := b.types.FindMessageByURL(m.Get(of.Fields().ByName("type_url")).String())
		if err != nil {
			return nil // The content is shown as bytes.
		}
		return b.unmarshal(m.Get(of.Fields().ByName("value")).Bytes(), inner.New(), depth+1)
	}
	for i := range of.Fields().Len() { // fields without presence are written with their zero values
		if f := of.Fields().Get(i); !f.HasPresence() && !m.Has(f) {
			if b.names += len(f.TextName()) + len(`"":false,`); f.Enum() != nil {
				b.names += len(f.Enum().Values().Get(0).Name())
			}
		}
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		b.names += len(f.TextName())
		switch {
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = b.single(f, v.List().Get(i), depth)
			}
		case f.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				err = b.single(f.MapValue(), v, depth)
				return err == nil
			})
		default:
			err = b.single(f, v, depth)
		}
		return err == nil
	})
	return err
}

// single checks a value that is no list or map.
func (b *protoBounds) single(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) error {
	switch {
	case b.names > maxJSON:
		return errTooLarge
	case f.Message() != nil:
		return b.message(v.Message(), depth+1)
	case f.Enum() != nil:
		if symbol := f.Enum().Values().ByNumber(v.Enum()); symbol != nil {
			b.names += len(symbol.Name())
		}
	}
	return nil
}

// wellKnown rejects a message that has the name of a Protobuf well-known type but different fields. protojson
// recognizes these types by name, and would panic or recurse without end.
func (b *protoBounds) wellKnown(of protoreflect.MessageDescriptor) error {
	if of.FullName().Parent() != "google.protobuf" || b.checked[of] {
		return nil
	}
	own, err := protoregistry.GlobalTypes.FindMessageByName(of.FullName())
	if err == nil && own.Descriptor() != of &&
		!proto.Equal(protodesc.ToDescriptorProto(own.Descriptor()), protodesc.ToDescriptorProto(of)) {
		return fmt.Errorf("the schema defines %s differently from Protobuf: import it instead", of.FullName())
	}
	if b.checked == nil {
		b.checked = map[protoreflect.MessageDescriptor]bool{}
	}
	b.checked[of] = true
	return nil
}
