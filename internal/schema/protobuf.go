package schema

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/bufbuild/protocompile"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// ownFile is the name of the schema's own file, which clients of registries expect.
const ownFile = "default"

var errProtoTooComplex = fmt.Errorf("the schema is nested deeper than %d levels, or has names with more than %d characters", maxDepth, maxName)

// mapEntry finds the option with which Java's serializer writes the entries of maps as messages.
var mapEntry = regexp.MustCompile(`option\s+map_entry\s*=\s*true`)

// protoFile is a compiled .proto file.
type protoFile struct {
	file   protoreflect.FileDescriptor
	known  *protoregistry.Files
	types  *dynamicpb.Types
	chosen protoreflect.MessageDescriptor // the message that Schema.For has selected, or nil
	// entries says that the text declares map entries as messages (see mapEntry). Printing would remove these messages,
	// and so change the message indexes by which the wire format refers to the others.
	entries bool
	// verbatim is the original text if the file can't be printed faithfully: entries is set, or the file is of edition
	// 2024, whose keywords would be lost.
	verbatim string
}

func (p *Parser) parseProtobuf(text string, imports []Import) (*protoFile, error) {
	texts := protoTexts{}
	for _, i := range imports {
		texts[i.Name] = i.Text
	}
	texts[ownFile] = text
	p.proto.dropChanged(texts)
	var linked atomic.Bool
	reused := p.proto.forCompiler(&linked)
	offerMeta := sync.OnceValue(texts.offerMeta)
	find := func(path string) (protocompile.SearchResult, error) {
		if file := reused[path]; file != nil {
			return protocompile.SearchResult{Desc: file}, nil
		}
		text := texts.at(path)
		if lacksMeta(text) && !offerMeta() {
			text += fmt.Sprintf("\nimport %q;", metaFile)
		}
		return protoSource(path, text)
	}
	c := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(find))}
	files, err := c.Compile(context.Background(), ownFile)
	if err != nil {
		return nil, err
	}
	linked.Store(true)
	known := &protoregistry.Files{}
	if err := register(known, files[0]); err != nil {
		return nil, err
	}
	p.proto = importsAmong(known, texts)
	own := &protoFile{file: files[0], known: known, types: dynamicpb.NewTypes(known), entries: mapEntry.MatchString(text)}
	if _, is2024 := asEdition2023(text); is2024 || own.entries {
		own.verbatim = text
	}
	return own, nil
}

// register adds a file and all that it imports, because an Any may hold a type of each.
func register(known *protoregistry.Files, file protoreflect.FileDescriptor) error {
	if _, err := known.FindFileByPath(file.Path()); err == nil {
		return nil
	}
	err := known.RegisterFile(file)
	for i := 0; i < file.Imports().Len() && err == nil; i++ {
		err = register(known, file.Imports().Get(i).FileDescriptor)
	}
	return err
}

func protoSource(path, text string) (found protocompile.SearchResult, err error) {
	if text == "" {
		return found, fmt.Errorf("%s is not here: add a reference to it, or put its messages into the same text and leave out the import", path)
	}
	if raw, err := base64.StdEncoding.DecodeString(text); err == nil {
		file := &descriptorpb.FileDescriptorProto{}
		if err := (proto.UnmarshalOptions{RecursionLimit: maxDepth + 4}).Unmarshal(raw, file); err != nil {
			return found, fmt.Errorf("the text is neither a .proto file nor a descriptor with at most %d levels: %w", maxDepth, err)
		}
		longest := len(file.GetPackage())
		eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) { longest = max(longest, len(m.GetName())) })
		for _, s := range file.Service {
			longest = max(longest, len(s.GetName()))
		}
		if longest > maxName || deepOptions(raw, 0) {
			return found, errProtoTooComplex
		}
		addJSONNames(file.Extension)
		eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) { addJSONNames(slices.Concat(m.Field, m.Extension)) })
		file.Name, file.SourceCodeInfo = &path, nil
		return protocompile.SearchResult{Proto: file}, nil
	}
	if tooComplex(text) {
		return found, errProtoTooComplex
	}
	if mapEntry.MatchString(text) {
		found.Proto, err = withMapEntries(path, text)
		return found, err
	}
	if _, is2024 := asEdition2023(text); is2024 {
		found.ParseResult, err = parseUnlinked(path, text, true)
		return found, err
	}
	return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
}

// addJSONNames adds the default names, which the compiler needs and generated code leaves out.
func addJSONNames(fields []*descriptorpb.FieldDescriptorProto) {
	for _, f := range fields {
		words := strings.Split(f.GetName(), "_")
		for i, w := range words {
			if i > 0 && w != "" {
				words[i] = strings.ToUpper(w[:1]) + w[1:]
			}
		}
		f.JsonName = cmp.Or(f.JsonName, new(strings.Join(words, "")))
	}
}

// deepOptions reports whether the options in a descriptor are too deep or too long, as tooComplex does for a text. The
// options' types are not known yet, so all bytes that parse as a message are treated as a message.
func deepOptions(b []byte, depth int) bool {
	const uninterpreted = 999 // the field for an option that is still text
	for depth <= 4*maxDepth {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return false
		}
		_, _, tag := protowire.ConsumeTag(b)
		var inner []byte
		switch kind {
		case protowire.BytesType:
			inner, _ = protowire.ConsumeBytes(b[tag:])
		case protowire.StartGroupType:
			inner = b[tag:size]
		}
		if number == uninterpreted && len(inner) > maxName || deepOptions(inner, depth+1) {
			break
		}
		b = b[size:]
	}
	return true
}

// withMapEntries converts a text with the option map_entry to a descriptor, because the compiler accepts that option
// only in descriptors.
func withMapEntries(path, text string) (*descriptorpb.FileDescriptorProto, error) {
	result, err := parseUnlinked(path, text, false)
	if err != nil {
		return nil, err
	}
	file := result.FileDescriptorProto()
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		for _, o := range m.GetOptions().GetUninterpretedOption() {
			if o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true" {
				m.Options = &descriptorpb.MessageOptions{MapEntry: proto.Bool(true)}
			}
		}
	})
	return file, nil
}

func eachMessage(all []*descriptorpb.DescriptorProto, f func(*descriptorpb.DescriptorProto)) {
	for _, m := range all {
		f(m)
		eachMessage(m.NestedType, f)
	}
}

func (p *protoFile) print() (_ string, err error) {
	if p.verbatim != "" {
		return p.verbatim, nil
	}
	file := p.file
	if lines := placeNested(file.Messages(), []int32{fileMessages}); lines != nil {
		placed := protodesc.ToFileDescriptorProto(file)
		placed.SourceCodeInfo = &descriptorpb.SourceCodeInfo{Location: lines}
		if file, err = protodesc.NewFile(placed, p.known); err != nil {
			return "", err
		}
	}
	return (&protoprint.Printer{Compact: true, OmitComments: protoprint.CommentsAll}).PrintProtoToString(file)
}

// fileMessages, messageFields and messageNested are the field numbers in descriptor.proto that make up
// source location paths.
const fileMessages, messageFields, messageNested = 4, 2, 3

// placeNested returns the lines on which fields and nested messages must be printed for the latter to keep their
// message indexes, which the wire format uses. A map or a group declares a message where it stands. Without lines, the
// printer puts all fields first.
func placeNested(all protoreflect.MessageDescriptors, path []int32) (out []*descriptorpb.SourceCodeInfo_Location) {
	for i := range all.Len() {
		m, own := all.Get(i), append(slices.Clip(path), int32(i))
		var lines []*descriptorpb.SourceCodeInfo_Location
		add := func(kind, index int) {
			lines = append(lines, &descriptorpb.SourceCodeInfo_Location{
				Path: append(slices.Clip(own), int32(kind), int32(index)), Span: []int32{int32(len(lines) + 1), 0, 1},
			})
		}
		next, moved := 0, false
		for j := range m.Fields().Len() {
			if f := m.Fields().Get(j); f.IsMap() || f.Kind() == protoreflect.GroupKind && f.Syntax() == protoreflect.Proto2 {
				for ; next < min(f.Message().Index(), m.Messages().Len()); next++ {
					add(messageNested, next)
					moved = true
				}
				next = max(next, f.Message().Index()+1)
			}
			add(messageFields, j)
		}
		if moved {
			out = append(out, lines...)
		}
		out = append(out, placeNested(m.Messages(), append(own, messageNested))...)
	}
	return out
}

func marshalFile(file *descriptorpb.FileDescriptorProto) []byte {
	b, _ := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(file) // a compiled file always encodes
	return b
}

// Descriptor returns a Protobuf schema as a FileDescriptorProto in base64, and "" for others.
func (s *Schema) Descriptor() string {
	p, ok := s.format.(*protoFile)
	if !ok {
		return ""
	}
	return base64.StdEncoding.EncodeToString(marshalFile(protodesc.ToFileDescriptorProto(p.file)))
}
