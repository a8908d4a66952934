package registry

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheLifeOfASubject(t *testing.T) {
	s := start(t, 1)
	const add = "POST /subjects/s/versions"
	first, second, breaking := posted(record(1, "int")), posted(record(2, "int")), posted(record(1, "string"))
	s.want("GET //subjects", "", "200 []")
	s.refused("POST /subjects/s", first, 40401)
	guid := field(s.want(add, first, `"version":1,"id":1,`), "guid")
	s.want(add, posted(strings.ReplaceAll(record(1, "int"), `"int"`, ` {"type": "int"}`), `"metadata":null,"schemaType":"AVRO"`), `"version":1,"id":1,`)
	s.want("POST /subjects/other/versions", first, `"id":1,`)
	s.want("GET /schemas/guids/"+guid, "", `"id":1,`)
	s.want("GET /schemas/ids/1/subjects", "", `["other","s"]`)
	s.want("GET /subjects?offset=1&limit=1", "", `["s"]`)
	s.refused("POST /subjects/s", second, 40403)
	s.refused(add, breaking, 40901, "at /f1")
	s.want(add, second, `"version":2,"id":2,`)

	s.want("POST /compatibility/subjects/s/versions", breaking, ":true")
	s.want("POST /compatibility/subjects/s/versions/1?verbose=True", breaking, ":false", "at /f1")
	s.refused("GET /config/s", "", 40408)
	s.want("GET /config/s?defaultToGlobal=true", "", `{"compatibilityLevel":"BACKWARD"}`)
	s.want("PUT /config/s", `{"compatibility":"FORWARD_TRANSITIVE"}`, `{"compatibility":"FORWARD_TRANSITIVE"}`)
	s.refused(add, posted(record(1, "long")), 40901, "version 1 can't read")

	s.refused("DELETE /subjects/s/versions/2?permanent=true", "", 40407)
	s.want("DELETE /subjects/s/versions/latest", "", "200 2")
	s.refused("DELETE /subjects/s/versions/2", "", 40406)
	s.refused("GET /subjects/s/versions/2", "", 40402)
	s.want("GET /schemas/ids/2/schema", "", record(2, "int"))
	s.want(add, second, `"version":3,"id":2,`)
	s.refused("DELETE /subjects/s?permanent=true", "", 40405)
	s.want("DELETE /subjects/s", "", "[1,3]")
	s.refused("DELETE /subjects/s", "", 40404)
	s.refused("GET /config/s", "", 40408)
	s.want("GET /subjects?deletedOnly=true", "", `["s"]`)
	s.want("DELETE /subjects/s?permanent=true", "", "[1,2,3]")
	s.refused("GET /schemas/ids/2", "", 40403)
	s.want(add, breaking, `"version":1,"id":3,`)

	s.want(add, posted(record(1, "string"), `"metadata":{"properties":{"a":"b"}}`), `"version":2,"id":4,`)
	s.want(add, second, `"metadata":{"properties":{"a":"b"}}`)
	s.want("GET /subjects/s/metadata?key=a&value=b", "", `"version":3,`)
	s.want("POST /subjects/j/versions", posted(`{"title":"t","type":"object"}`, asJSON), `"id":6,`)
	s.want("POST /subjects/j/versions?normalize=true", posted(`{"type":"object","title":"t"}`, asJSON), `"id":6,`)
}

func TestContextsAndImportsKeepIDsApart(t *testing.T) {
	s := start(t, 1)
	s.want("POST /subjects/s/versions", posted(`"int"`), `"id":1,`)
	s.want("POST /contexts/.c/subjects/s/versions", posted(`"string"`), `"subject":":.c:s","version":1,"id":1,`)
	s.want("GET /schemas/ids/1/schema", "", `"int"`)
	s.want("GET /schemas/ids/1/schema?subject=:.c:s", "", `"string"`)
	s.want("GET /contexts", "", `[".",".c"]`)
	s.want("GET /contexts/.c/subjects", "", `[":.c:s"]`)

	const add = "POST /subjects/i/versions"
	imported := posted(`{"type": "long"}`, `"id":70,"version":5`)
	s.refused(add, imported, 42205)
	s.refused("PUT /mode", `{"mode":"IMPORT"}`, 42205, "force")
	s.want("PUT /mode?force=true", `{"mode":"IMPORT"}`, "200 ")
	for range 2 {
		s.want(add, imported, `"version":5,"id":70,`, `\": \"long`)
	}
	s.refused(add, posted(`"long"`, `"id":1`), 42205, "for ever")
	s.want("DELETE /subjects/i", "", "[5]")
	s.want("DELETE /subjects/i?permanent=true", "", "[5]")
	s.refused(add, posted(`"null"`, `"id":70`), 42205, "for ever")
	s.want("PUT /mode", `{"mode":"READONLY"}`, "200 ")
	s.want("POST /subjects/s/versions", posted(`"int"`), `"id":1,`)
	s.refused(add, posted(`"null"`), 42205)
	s.refused("DELETE /subjects/s", "", 42205)
	s.want("DELETE /mode", "", "READONLY")
	s.want(add, posted(`"null"`), `"id":71,`)
}

func TestReferencesStayWhileRecordsNeedThem(t *testing.T) {
	s := start(t, 1)
	const item = "/subjects/a%2Fb.proto"
	order := posted(`syntax="proto3"; import "a/b.proto"; message Order { Item i = 1; }`, asProtobuf, needs("a/b.proto"))
	s.refused("POST /subjects/o/versions", order, 42201, "not registered")
	s.want("POST "+item+"/versions", posted(`syntax="proto3"; message Item {}`, asProtobuf), `"subject":"a/b.proto"`)
	s.want("POST /subjects/o/versions", order, `"id":2,`)
	descriptor := field(s.want("GET /schemas/ids/2?format=serialized", "", `"schema":"Cg`), "schema")
	s.want("POST /subjects/o/versions", posted(descriptor, asProtobuf, needs("a/b.proto")), `"id":2,`)
	s.want("GET "+item+"/versions/1/referencedby", "", "[2]")
	s.refused("DELETE "+item, "", 42206)
	s.want("DELETE /subjects/o", "", "[1]")
	s.want("DELETE "+item, "", "[1]")
	s.refused("DELETE "+item+"?permanent=true", "", 42206)
}

func TestBadInputGetsAClearAnswer(t *testing.T) {
	s := start(t, 1)
	const add = "POST /subjects/s/versions"
	deep := strings.Repeat(`{"type":"array","items":`, 1000) + `{"type":"string"}` + strings.Repeat("}", 1000)
	for _, body := range []string{posted(deep), posted(deep, asJSON), posted(strings.Repeat("message M {", 1000)+strings.Repeat("}", 1000), asProtobuf)} {
		s.refused(add, body, 42201, "nested deeper")
	}
	for _, body := range []string{"{}", "null", posted("{"), posted(`"int"`, `"schemaType":"XML"`), posted(`"int"`, needs("s")),
		posted(`import "default";`, asProtobuf), posted("AAAA", asProtobuf), posted(`{"type":7}`, asJSON)} {
		s.refused(add, body, 42201)
	}
	s.refused(add, `{"schema":{"type":"int"}}`, 400, "as a string")
	s.refused(add, posted(strings.Repeat("x", 1<<20+1)), 42209, "1 MiB")
	s.refused(add, strings.Repeat("x", 4<<20), 42209)
	s.want(add, posted(`{"type":"int","x":"`+strings.Repeat("x", 1<<20-50)+`"}`), `"id":1,`)
	s.refused("POST /subjects/a/b/versions", posted(`"int"`), 404, "%2F")
	s.want("POST /subjects/a%252Fb/versions", posted(`"int"`), `"subject":"a%2Fb"`)
	s.refused("GET /subjects/a%2Fb/versions", "", 40401)
	for _, name := range []string{"%00", "%ff", ":.c:", ":.::.c", ":.::.:a", strings.Repeat("x", 1001)} {
		s.refused("POST /subjects/"+name+"/versions", posted(`"int"`), 42208)
	}
	s.refused("GET /subjects/s/versions/0", "", 42202)
	s.refused("PUT /config", `{"compatibility":"SOME"}`, 42203)
	s.refused("PUT /config/s", `{"alias":"t"}`, 42203)
	s.refused("PUT /subjects", "", 405)

	s.want("POST /subjects/0/versions", posted(`"int"`), "200 ")
	for i := range 100 {
		s.want(fmt.Sprintf("POST /subjects/%d/versions", i+1), posted(`"int"`, needs(fmt.Sprint(i))), "200 ")
	}
	s.refused(add, posted(`"int"`, needs("100")), 42201, "100 deep")
	s.header.Set("Sec-Fetch-Site", "cross-site")
	s.refused(add, posted(`"long"`), 403)
}
