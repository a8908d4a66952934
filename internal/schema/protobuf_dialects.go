package schema

import (
	"encoding/base64"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// This file reads the texts that real programs write, and that the compiler would refuse.

const metaFile = "confluent/meta.proto"

var (
	usesMeta    = regexp.MustCompile(`\(\s*\.?confluent\.\w+_meta\s*\)`)
	definesMeta = regexp.MustCompile(`\b(file|message|field|enum|enum_value)_meta\s*=\s*\d`)
	importsMeta = regexp.MustCompile(`import\s*(public|weak|option)?\s*["']confluent/meta\.proto`)
	exportsMeta = regexp.MustCompile(`import\s+public\s*["']confluent/meta\.proto`)

	edition2024 = regexp.MustCompile(`^(\s*edition\s*=\s*["'])2024`)
	// wordsOf2024 finds strings, and in its groups the keywords that the edition 2024 has added.
	wordsOf2024 = regexp.MustCompile(commentOrString.String() + `|\b(export|local)\s+(?:message|enum)\s+\w|\bimport\s+(option)\b`)
)

// withoutComments replaces the comments of a text by spaces, and keeps its lines.
func withoutComments(text string) string {
	return commentOrString.ReplaceAllStringFunc(text, func(s string) string {
		if s[0] == '/' {
			lines := strings.Count(s, "\n")
			return strings.Repeat(" ", len(s)-lines) + strings.Repeat("\n", lines)
		}
		return s
	})
}

// offerMeta reports whether a file other than metaFile defines or publicly imports the options of metaFile.
func (t protoTexts) offerMeta() bool {
	for path, text := range t {
		if path != metaFile && (strings.Contains(text, "extend") && definesMeta.MatchString(text) || exportsMeta.MatchString(text)) {
			return true
		}
	}
	return false
}

// lacksMeta reports whether a text uses the options of metaFile without importing that file. Kafka Connect's converter
// writes such texts.
func lacksMeta(text string) bool {
	return usesMeta.MatchString(text) && usesMeta.MatchString(commentOrString.ReplaceAllString(text, " ")) &&
		!importsMeta.MatchString(withoutComments(text))
}

// asEdition2023 returns a text of the edition 2024 in the grammar of 2023, which is the last one that
// the parser knows. The new keywords only restrict which names other files may use. ok is false for
// any other text.
func asEdition2023(text string) (_ string, ok bool) {
	if !strings.Contains(text, "edition") || !edition2024.MatchString(withoutComments(text)) {
		return text, false
	}
	older := []byte(edition2024.ReplaceAllString(withoutComments(text), "${1}2023"))
	for _, at := range wordsOf2024.FindAllSubmatchIndex(older, -1) {
		for i := max(at[2], at[4]); i < max(at[3], at[5]); i++ {
			older[i] = ' '
		}
	}
	return string(older), true
}

// parseUnlinked parses a text of any edition, and resolves neither its names nor its options.
func parseUnlinked(path, text string, validate bool) (parser.Result, error) {
	text, is2024 := asEdition2023(text)
	errs := reporter.NewHandler(nil)
	syntax, err := parser.Parse(path, strings.NewReader(text), errs)
	if err != nil {
		return nil, err
	}
	result, err := parser.ResultFromAST(syntax, validate, errs)
	if err == nil && is2024 {
		result.FileDescriptorProto().Edition = descriptorpb.Edition_EDITION_2024.Enum()
	}
	return result, err
}

// UnlinkedDescriptor is Schema.Descriptor for a Protobuf text that ParseAs refuses, for example because of an unknown
// option. It leaves out custom options, and leaves it to the client to resolve the names of types.
func UnlinkedDescriptor(text string) (_ string, err error) {
	defer refusePanic(&err)
	if len(text) > MaxText || tooComplex(text) {
		return "", errProtoTooComplex
	}
	result, err := parseUnlinked(ownFile, text, false)
	if err != nil {
		return "", err
	}
	if _, err := options.InterpretUnlinkedOptions(result); err != nil {
		return "", err
	}
	file := result.FileDescriptorProto()
	dropFields(file.ProtoReflect(), "uninterpreted_option")
	return base64.StdEncoding.EncodeToString(marshalFile(file)), nil
}

// dropFields removes the fields with some names from all parts of a descriptor, and then the options
// that are empty.
func dropFields(m protoreflect.Message, names ...protoreflect.Name) {
	for field, value := range m.Range {
		switch {
		case field.IsExtension():
		case slices.Contains(names, field.Name()):
			m.Clear(field)
		case field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				dropFields(value.List().Get(i).Message(), names...)
			}
		default:
			dropFields(value.Message(), names...)
			if proto.Size(value.Message().Interface()) == 0 {
				m.Clear(field)
			}
		}
	}
}
