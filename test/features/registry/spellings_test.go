package registry

import (
	"strings"
	"testing"
)

func TestAGeneratedClassFindsTheVersionWithReferences(t *testing.T) {
	s := start(t, 1)
	const parcel = `{"type":"record","name":"P","fields":[{"name":"to","type":"R"},{"name":"from","type":"R"}]}`
	whole := strings.Replace(parcel, `"R"`, record(1, "int"), 1)
	s.want("POST /subjects/r/versions", posted(record(1, "int")), `"id":1,`)
	s.want("POST /subjects/p/versions", posted(parcel, needs("r")), `"id":2,`)
	s.want("POST /subjects/p", posted(whole), `"id":2,`)
	s.want("POST /subjects/p/versions", posted(whole), `"id":2,`)
	s.refused("POST /subjects/p", posted(strings.Replace(whole, "int", "long", 1)), 40403)
	s.want("GET /schemas/ids/2/schema?format=resolved", "", whole)

	// Release 0.4.0 gave the class a version of its own.
	s.want("PUT /mode?force=true", `{"mode":"IMPORT"}`, "200 ")
	s.want("POST /subjects/old/versions", posted(whole, `"id":3`), "200 ")
	s.want("POST /subjects/old/versions", posted(parcel, needs("r"), `"id":2`), "200 ")
	s.want("POST /subjects/old", posted(" "+whole), `"id":3,`)
}

func TestAProducerFindsItsSchemaInAnotherRegistrysSpelling(t *testing.T) {
	s := start(t, 1)
	s.copyIn(
		stored("json", 1, `{"minimum":1000.0,"type":"number"}`, asJSON),
		stored("avro", 2, `{"fields":[{"default":0.0,"name":"f1","type":"double"}],"name":"R","type":"record"}`),
		stored("proto", 3, `syntax="proto3"; message M { repeated .M.AEntry a=1; oneof x { bool b=2; } oneof y { bool c=3; }
			message AEntry { option map_entry = true; string key=1; bool value=2; } }`, asProtobuf))
	s.want("POST /subjects/json", posted(`{"type": "number", "minimum": 1e3}`, asJSON), `"id":1,`)
	s.want("POST /subjects/avro", posted(record(1, "double")), `"id":2,`)
	s.want("POST /subjects/proto", posted(`syntax="proto3";
		message M { oneof y { bool c=3; } map<string, bool> a=1; oneof x { bool b=2; } }`, asProtobuf), `"id":3,`)
}

func TestNormalizedSchemasShareAnID(t *testing.T) {
	s := start(t, 1)
	for _, subject := range []string{"x", "y"} {
		s.want("POST /subjects/"+subject+"/versions", posted("{}", asJSON), `"id":1,`)
	}
	const x, y = `{"name":"x","subject":"x","version":1}`, `{"name":"y","subject":"y","version":1}`
	first := posted(`{"c":1,"b":1,"a":1}`, asJSON, `"references":[`+y+","+x+"]")
	s.want("POST /subjects/a/versions?normalize=true", first, `"id":2,`)
	s.want("POST /subjects/b/versions?normalize=true", posted(`{"b":1,"c":1,"a":1}`, asJSON, `"references":[`+x+","+y+"]"), `"id":2,`)
	s.want("GET /schemas/ids/2/schema", "", `{"a":1,"b":1,"c":1}`)
	s.want("POST /subjects/a", first, `"id":2,`)

	s.want("POST /subjects/c/versions", posted(`{"e":1,"d":1}`, asJSON), `"id":3,`)
	s.want("POST /subjects/d/versions?normalize=true", posted(`{"e":1,"d":1}`, asJSON), `"id":3,`)
}

func TestNoSchemaIsCompatibleWithAVersionThatCannotBeParsed(t *testing.T) {
	s := start(t, 1)
	const text = `syntax = "proto3"; message M { int32 a = 1 [(unknown) = "a b"]; }`
	s.copyIn(stored("s", 1, text, asProtobuf))
	if got := s.want("GET /schemas/ids/1/schema?format=serialized", "", "200 "); strings.Contains(got, ";") {
		t.Errorf("%s is no descriptor", got)
	}
	s.want("POST /subjects/s/versions", posted(strings.ReplaceAll(text, " = ", "="), asProtobuf), `"id":1,`)
	s.refused("POST /subjects/s/versions", posted(strings.Replace(text, "a b", "ab", 1), asProtobuf), 42201)
	next := posted(`syntax = "proto3"; message M { int32 a = 1; }`, asProtobuf)
	s.want("POST /compatibility/subjects/s/versions?verbose=true", next, "false", "not compared")
	s.refused("POST /subjects/s/versions", next, 40901)
	s.want("DELETE /subjects/s/versions/1", "", "200 ")
	s.want("POST /subjects/s/versions", next, `"version":2,`)
	s.want("PUT /mode/imported", `{"mode":"IMPORT"}`, "200 ")
	s.want("POST /subjects/imported/versions", posted(text, asProtobuf, `"id":9`), `"id":9,`)
}

func TestAPlainSubjectFindsItsContext(t *testing.T) {
	s := start(t, 1)
	s.want("POST /subjects/people/versions", posted(`"string"`), `"id":1,`)
	s.want("POST /subjects/:.team:r/versions", posted(record(1, "int")), `"id":1,`)
	s.want("POST /subjects/:.team:p/versions", posted(`["R"]`, needs("r")), `"id":2,`)
	s.want("GET /schemas/ids/1?subject=r", "", "record")
	s.want("GET /schemas/ids/2?subject=p", "", `"subject":":.team:r"`)
	for _, subject := range []string{"", "people", "unknown", ":.:r"} {
		s.want("GET /schemas/ids/1?subject="+subject, "", "string")
	}
}

func TestTheContextOfAPlainSubjectFollowsRegistrations(t *testing.T) {
	s := start(t, 1)
	for _, step := range []struct{ subject, text string }{
		{"other", `"int"`}, {":.b:s", `"long"`}, {":.a:s", `"string"`}, {"s", `"int"`},
	} {
		s.want("POST /subjects/"+step.subject+"/versions", posted(step.text), `"id":1,`)
		s.want("GET /schemas/ids/1/schema?subject=s", "", step.text)
	}
}

func TestProgramsFindTheWordsAndCallsThatTheyExpect(t *testing.T) {
	s := start(t, 1)
	s.want("HEAD /", "", "200 ")
	s.want("GET /v1/metadata/version", "", `"version":"`, `"commitId"`)
	s.want("POST /subjects/s/versions", posted(`"int"`), "200 ")
	s.refused("POST /subjects/s/versions", posted(`"null"`), 40901, `:"Schema being registered is incompatible with an earlier schema`)
	s.refused("GET /config/s", "", 40408, `:"Subject 's' does not have subject-level compatibility configured`)
	s.refused("DELETE /subjects/s?permanent=true", "", 40405, `:"Subject 's' was not deleted first`)
	s.want("DELETE /subjects/s", "", "200 ")
	s.refused("DELETE /subjects/s", "", 40404, `:"Subject 's' was soft deleted.`)
}
