package schema

import (
	"encoding/base64"
	"testing"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
)

// The descriptors in Python's generated code have no default names for JSON.
func TestADescriptorWithoutJSONNamesIsTheSameSchema(t *testing.T) {
	text := parsedAs(t, Protobuf, `syntax="proto3"; message T { int64 a=1; string gift_note=2; map<string,int32> m=3; optional bool _b__2=4; }`)
	file := protodesc.ToFileDescriptorProto(text.format.(*protoFile).file)
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		for _, f := range m.Field {
			f.JsonName = nil
		}
	})
	want, _ := text.Print()
	if got, err := parsedAs(t, Protobuf, base64.StdEncoding.EncodeToString(marshalFile(file))).Print(); got != want || err != nil {
		t.Errorf("%s (%v), want %s", got, err, want)
	}
}

func TestAUnionRoundsNoNumberThatABranchCanHold(t *testing.T) {
	for union, number := range map[string]string{
		`["double","long"]`: "9007199254740993", `["float","double"]`: "1234567.891", `["null","float","long"]`: "16777217", `["float","int"]`: "0.1",
	} {
		s := parsedAs(t, Avro, union)
		value, err := s.Encode(1, []byte(number))
		if err == nil {
			value, err = s.Decode(value)
		}
		if string(value) != number {
			t.Errorf("%s makes %s of %s (%v)", union, value, number, err)
		}
	}
}
