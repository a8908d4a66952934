package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

var (
	errNoMessage    = errors.New("the schema has no message")
	errMoreMessages = errors.New("it was written with another schema, which has more messages")
)

// MessageIndexes splits what follows the id in a Protobuf frame into the encoded message indexes and the message.
func MessageIndexes(b []byte) (indexes, rest []byte, err error) {
	if len(b) > 0 && b[0] == 0 {
		return b[:1], b[1:], nil
	}
	_, rest, err = messageIndex(b)
	return b[:len(b)-len(rest)], rest, err
}

// Message returns the message type of a Protobuf schema that encoded message indexes name.
func (s *Schema) Message(indexes []byte) (protoreflect.MessageDescriptor, error) {
	p, ok := s.format.(*protoFile)
	if !ok {
		return nil, errNoMessage
	}
	index, _, err := messageIndex(indexes)
	if err != nil {
		return nil, err
	}
	if m := p.message(index); m != nil {
		return m, nil
	}
	return nil, errMoreMessages
}

// For returns a schema whose values are all of the named Protobuf message type. The name may omit the package. If the
// name is empty, each value's frame selects the message, and the default is the first message. Other types of schemas
// ignore the name.
func (s *Schema) For(message string) (*Schema, error) {
	p, ok := s.format.(*protoFile)
	if ok && p.file.Messages().Len() == 0 {
		return nil, errNoMessage
	}
	if !ok || message == "" {
		return s, nil
	}
	one := *p
	if one.chosen = find(p.file.Messages(), message); one.chosen == nil {
		return nil, fmt.Errorf("%w %q: it has %s", errNoMessage, message, strings.Join(names(p.file.Messages()), ", "))
	}
	return &Schema{Protobuf, &one}, nil
}

func (p *protoFile) decode(value []byte, index []int) ([]byte, error) {
	of := p.message(index)
	if of == nil {
		return nil, errMoreMessages
	}
	m, bounds := dynamicpb.NewMessage(of), &protoBounds{types: p.types}
	if err := bounds.unmarshal(value, m, 0); err != nil {
		return nil, err
	}
	fields := 0
	m.Range(func(protoreflect.FieldDescriptor, protoreflect.Value) bool { fields++; return true })
	if fields == 0 && len(m.GetUnknown()) > 0 {
		return nil, fmt.Errorf("it has no field of the message %s", of.FullName())
	}
	out, err := protojson.MarshalOptions{AllowPartial: true, UseProtoNames: true, EmitDefaultValues: true, Resolver: anyTypes{p.types}}.Marshal(m)
	if err != nil {
		return nil, err
	}
	if len(out) > maxJSON {
		return nil, errTooLarge
	}
	return compact(out) // the library varies the spaces
}

func (p *protoFile) encode(b, value []byte) (_ []byte, err error) {
	of := p.message(nil)
	if of == nil {
		return nil, errNoMessage
	}
	m := dynamicpb.NewMessage(of)
	if err := (protojson.UnmarshalOptions{Resolver: anyTypes{p.types}, RecursionLimit: maxNesting}).Unmarshal(value, m); err != nil {
		return nil, fmt.Errorf("it is not a valid message %s: %w", of.FullName(), err)
	}
	var index []int
	for ; of != nil; of, _ = of.Parent().(protoreflect.MessageDescriptor) {
		index = append(index, slices.Index(p.declared(of.Parent().(messageParent)), of))
	}
	if len(index) == 1 && index[0] == 0 {
		index = nil
	}
	b = binary.AppendVarint(b, int64(len(index)))
	for _, i := range slices.Backward(index) {
		b = binary.AppendVarint(b, int64(i))
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
}

// messageParent is a file or a message.
type messageParent interface {
	Messages() protoreflect.MessageDescriptors
}

// declared returns the messages that the text declares explicitly. The message indexes in a frame count only these
// messages.
func (p *protoFile) declared(in messageParent) (out []protoreflect.MessageDescriptor) {
	for i := range in.Messages().Len() {
		if m := in.Messages().Get(i); !m.IsMapEntry() || p.entries {
			out = append(out, m)
		}
	}
	return out
}

// message follows a path of message indexes. Without one it returns the first message.
func (p *protoFile) message(index []int) (m protoreflect.MessageDescriptor) {
	if p.chosen != nil {
		return p.chosen
	}
	if len(index) == 0 {
		index = []int{0}
	}
	in := messageParent(p.file)
	for _, i := range index {
		switch declared := p.declared(in); {
		case i < len(declared):
			m = declared[i]
		case i < in.Messages().Len(): // some clients count the entries of maps
			m = in.Messages().Get(i)
		default:
			return nil
		}
		in = m
	}
	return m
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

func (p *protoFile) describes(record string) bool {
	found, _ := p.known.FindDescriptorByName(protoreflect.FullName(record))
	m, ok := found.(protoreflect.MessageDescriptor)
	return ok && m.ParentFile().Path() == ownFile
}
