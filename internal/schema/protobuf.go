package schema

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// pasted is the name of the file that a person gives.
const pasted = "schema.proto"

func parseProtobuf(text, message string, imports []Import) (*Schema, error) {
	texts := map[string]string{pasted: text}
	for _, i := range imports {
		texts[i.Name] = i.Text
	}
	c := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		text, ok := texts[path]
		if !ok {
			return protocompile.SearchResult{}, fmt.Errorf("%s is not here: put its messages into the same text, and leave out the import", path)
		}
		return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
	}))}
	files, err := c.Compile(context.Background(), pasted)
	if err != nil {
		return nil, err
	}
	file := files[0]
	if file.Messages().Len() == 0 {
		return nil, errors.New("the schema has no message")
	}
	var chosen protoreflect.MessageDescriptor
	if message != "" {
		if chosen = find(file.Messages(), message); chosen == nil {
			return nil, fmt.Errorf("the schema has no message %q: it has %s", message, strings.Join(names(file.Messages()), ", "))
		}
	}
	known := &protoregistry.Files{}
	if err := known.RegisterFile(file); err != nil {
		return nil, err
	}
	types := dynamicpb.NewTypes(known)
	return &Schema{indexed: true, decode: func(value []byte, index []int) ([]byte, error) {
		of := chosen
		if of == nil {
			if of = at(file.Messages(), index); of == nil {
				return nil, errors.New("it was written with another schema, which has more messages")
			}
		}
		m, bounds := dynamicpb.NewMessage(of), &protoBounds{types: types}
		if err := bounds.unmarshal(value, m, 0); err != nil {
			return nil, err
		}
		fields := 0
		m.Range(func(protoreflect.FieldDescriptor, protoreflect.Value) bool { fields++; return true })
		if fields == 0 && len(m.GetUnknown()) > 0 {
			return nil, fmt.Errorf("it has no field of the message %s", of.FullName())
		}
		out, err := protojson.MarshalOptions{AllowPartial: true, UseProtoNames: true, Resolver: types}.Marshal(m)
		if len(out) > maxJSON {
			return nil, errTooLarge
		}
		return out, err
	}}, nil
}

// find returns the message with a name, which may lack the package, and may lie inside another
// message.
func find(in protoreflect.MessageDescriptors, name string) protoreflect.MessageDescriptor {
	for i := range in.Len() {
		m := in.Get(i)
		if full := string(m.FullName()); full == name || strings.HasSuffix(full, "."+name) {
			return m
		}
		if inner := find(m.Messages(), name); inner != nil {
			return inner
		}
	}
	return nil
}

func names(in protoreflect.MessageDescriptors) (out []string) {
	for i := range min(in.Len(), 20) {
		out = append(out, string(in.Get(i).Name()))
	}
	return out
}

// at follows a path of places among messages. Without one it returns the first message.
func at(in protoreflect.MessageDescriptors, index []int) (m protoreflect.MessageDescriptor) {
	if len(index) == 0 {
		return in.Get(0)
	}
	for _, i := range index {
		if i >= in.Len() {
			return nil
		}
		m = in.Get(i)
		in = m.Messages()
	}
	return m
}
