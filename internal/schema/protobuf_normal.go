package schema

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
)

// All forms in this file keep the order of messages, because the wire format refers to them by index.

func sortBy[T any, K cmp.Ordered](list []T, key func(T) K) {
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
}

func (p *protoFile) normal() []byte { return normalBytes(protodesc.ToFileDescriptorProto(p.file)) }

func normalBytes(file *descriptorpb.FileDescriptorProto) []byte {
	if len(file.PublicDependency) == 0 {
		slices.Sort(file.Dependency)
	}
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		sortBy(m.Field, (*descriptorpb.FieldDescriptorProto).GetNumber)
		sortBy(m.NestedType, func(nested *descriptorpb.DescriptorProto) string {
			if isMapEntry(nested) {
				return nested.GetName()
			}
			return ""
		})
	})
	return marshalFile(file)
}

func isMapEntry(m *descriptorpb.DescriptorProto) bool { return m.GetOptions().GetMapEntry() }

func (p *protoFile) looseForm() []byte {
	file := p.sorted()
	eachMessage(file.MessageType, sortFields)
	if file.GetEdition() >= descriptorpb.Edition_EDITION_2024 { // protoc leaves these out of generated code.
		dropFields(file.ProtoReflect(), "enforce_naming_style", "default_symbol_visibility")
	}
	return normalBytes(file)
}

func (p *protoFile) printNormalized() (string, error) {
	if p.verbatim != "" {
		return p.verbatim, nil
	}
	file := p.sorted()
	isGroup := func(f *descriptorpb.FieldDescriptorProto) bool {
		return f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP
	}
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		// A map or a group declares a message where it stands, so it must not move.
		if !slices.ContainsFunc(m.NestedType, isMapEntry) && !slices.ContainsFunc(m.Field, isGroup) {
			sortFields(m)
		}
	})
	linked, err := protodesc.NewFile(file, p.known)
	if err != nil {
		return p.print() // Package protodesc is stricter than the compiler.
	}
	return (&protoFile{file: linked, known: p.known}).print()
}

// sorted returns the file with its imports, enums and reservations in order.
func (p *protoFile) sorted() *descriptorpb.FileDescriptorProto {
	file := protodesc.ToFileDescriptorProto(p.file)
	given := file.Dependency
	file.Dependency = slices.Sorted(slices.Values(given))
	for i, position := range file.PublicDependency {
		file.PublicDependency[i] = int32(slices.Index(file.Dependency, given[position]))
	}
	slices.Sort(file.PublicDependency)
	sortEnums(file.EnumType)
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		sortEnums(m.EnumType)
		slices.Sort(m.ReservedName)
		sortBy(m.ReservedRange, (*descriptorpb.DescriptorProto_ReservedRange).GetStart)
		sortBy(m.ExtensionRange, (*descriptorpb.DescriptorProto_ExtensionRange).GetStart)
	})
	return file
}

func sortEnums(all []*descriptorpb.EnumDescriptorProto) {
	sortBy(all, (*descriptorpb.EnumDescriptorProto).GetName)
	for _, e := range all {
		afterDefault := e.Value[min(1, len(e.Value)):]
		sortBy(afterDefault, (*descriptorpb.EnumValueDescriptorProto).GetNumber)
		slices.Sort(e.ReservedName)
		sortBy(e.ReservedRange, (*descriptorpb.EnumDescriptorProto_EnumReservedRange).GetStart)
	}
}

// sortFields sorts fields by their numbers. The fields of a oneof stay together, at the position of its lowest number.
func sortFields(m *descriptorpb.DescriptorProto) {
	sortBy(m.Field, (*descriptorpb.FieldDescriptorProto).GetNumber)
	given := slices.Clone(m.OneofDecl)
	first := map[*descriptorpb.OneofDescriptorProto]*descriptorpb.FieldDescriptorProto{}
	for _, f := range slices.Backward(m.Field) {
		if f.OneofIndex != nil {
			first[given[*f.OneofIndex]] = f
		}
	}
	sortBy(m.Field, func(f *descriptorpb.FieldDescriptorProto) int32 {
		if f.OneofIndex != nil {
			return first[given[*f.OneofIndex]].GetNumber()
		}
		return f.GetNumber()
	})
	sortBy(m.OneofDecl, func(o *descriptorpb.OneofDescriptorProto) int64 {
		if first[o].GetProto3Optional() { // Such oneofs must come last.
			return math.MaxInt32 + int64(first[o].GetNumber())
		}
		return int64(first[o].GetNumber())
	})
	indexes := map[*descriptorpb.OneofDescriptorProto]int32{}
	for i, o := range m.OneofDecl {
		indexes[o] = int32(i)
	}
	for _, f := range m.Field {
		if f.OneofIndex != nil {
			f.OneofIndex = new(indexes[given[*f.OneofIndex]])
		}
	}
}
