package gateway

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

const orderAvro = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}`

func withRegistry(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" }

// register registers a schema, and returns its GUID.
func (s site) register(subject, kind, text string, references ...string) uuid.UUID {
	s.t.Helper()
	s.urls, s.spec = []string{"http://" + s.nodes[0].RegistryAddr()}, nil
	path := "/subjects/" + subject + "/versions"
	s.want("POST "+path, fmt.Sprintf(`{"schemaType":%q,"schema":%q,"references":[%s]}`, kind, text, strings.Join(references, ",")), 200)
	var v struct{ GUID uuid.UUID }
	s.must(json.Unmarshal([]byte(s.want("GET "+path+"/latest", "", 200).text), &v))
	return v.GUID
}

func TestJSONIsEncodedAndDecodedWithSchemas(t *testing.T) {
	s := start(t, 3, withRegistry)
	s.queue("g")
	for i, c := range []struct{ topic, kind, text, encoded string }{
		{"avro", "AVRO", orderAvro, "\x0e"},
		{"protobuf", "PROTOBUF", `syntax = "proto3"; message Order { int32 id = 1; }`, "\x00\x08\x07"},
		{"jsonschema", "JSON", `{"type":"object","properties":{"id":{"type":"integer"}}}`, `{"id":7}`},
	} {
		s.create(c.topic, 1, "confluent.value.schema.validation=true")
		path, id := "/topics/"+c.topic, fmt.Sprint(`"value_schema_id":`, i+1)
		write := "POST " + path + "/records?input=lines&subject=" + c.topic + "-value"
		const records, order = `{"records":[{"value":{"id": 7}}],`, `{"id":7}`
		v2 := s.format(c.topic)
		s.want(write, order, 404, "40403")
		for range 2 { // The first request registers the schema.
			v2.want("POST "+path, records+fmt.Sprintf(`"value_schema":%q}`, c.text), 200, id, `"key_schema_id":null`)
		}
		v2.want("POST "+path+"/partitions/0", records+id+"}", 200, id)
		s.want(write, order+"\n"+`{"id":"x"}`, 422, "42203", "record 2")
		s.want(write, order, 200)

		s.gets("GET "+path+"/records?from=start&decode=false", slices.Repeat([]string{fmt.Sprintf("\x00\x00\x00\x00%c%s", i+1, c.encoded)}, 4)...)
		s.gets("GET "+path+"/records?from=start&decode=true", order, order, order, order)
		s.gets("POST /groups/g/take?decode=true&wait=20s&topic="+c.topic, order)
		if _, a := s.follow(path + "/records?from=-1&decode")(); !slices.Equal(a.values(), []string{order}) {
			t.Error(a.text)
		}
	}
	for body, says := range map[string]string{
		`{"records":[{"key":1}]}`: "42201", `{"records":[{"value":1}]}`: "42202", `{"value_schema":"{","records":[{}]}`: "42205",
		`{"value_schema":"\"int\"","records":[{}]}`: "incompatible", `{"value_schema_id":2,"records":[{}]}`: "is PROTOBUF",
	} {
		s.format("avro").want("POST /topics/avro", body, 422, says)
	}
	s.format("avro").want("POST /topics/avro", `{"value_schema":{},"records":[{}]}`, 400, "JSON string")
}

func TestKeysMessagesAndOtherFrames(t *testing.T) {
	s := start(t, 1, withRegistry)
	s.create("t", 1)
	const last = "GET /topics/t/records?from=-1&decode=true"
	s.format("avro").want("POST /topics/t", `{"key_schema":"\"string\"","value_schema":"[\"null\",\"bytes\"]",`+
		`"records":[{"key":"k","value":{"bytes":"abc\u00ff"}}]}`, 200, `"key_schema_id":1`)
	s.want(last, "", 200, `"key":"\"k\"","value":"\"YWJj/w==\""`)
	s.format("avro").want("POST /topics/t", `{"value_schema_id":2,"records":[{"value":{"bytes":"€"}}]}`, 422)

	guid := s.register("two", "PROTOBUF", `syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 1; }`)
	s.want("POST /topics/t/records?subject=two&message=B&key_subject=t-key&key=%22k%22", `{"b":1}`, 200)
	s.gets(last, `{"b":1}`)
	s.want("POST /topics/t/records?subject=two&message=C", "{}", 422, "it has A, B")
	s.want("POST /topics/t/records?message=B", "{}", 400, "subject=t-value")
	s.want("POST /topics/t/records?subject=two&input=json", `{"value":null}`, 200)
	s.want(last, "", 200, `"value":null}`)

	header := kgo.RecordHeader{Key: "__value_schema_id", Value: slices.Concat([]byte{1}, guid[:], []byte{0})}
	s.must(s.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte{8, 5}, Headers: []kgo.RecordHeader{header}}).FirstErr())
	s.gets(last, `{"a":5}`)
	for value, says := range map[string]string{
		"plain": `"value":"plain"}`, "\x00\x00\x00\x00\x63": "99 not found", "\x00\x00\x00\x00\x01\x7e": `"value_error":"it does not match`,
	} {
		s.want("POST /topics/t/records", value, 200)
		s.want(last, "", 200, says)
	}
}

func TestCachedSchemasNeedPermissionsToo(t *testing.T) {
	s := start(t, 1, withRegistry, func(c *config.Node) {
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	s.create("t", 1)
	s.register("shared", "AVRO", orderAvro)
	s.register("t-value", "AVRO", `{"type":"array","items":"Order"}`, `{"name":"Order","subject":"shared","version":1}`)
	const write, read, value = "POST /topics/t/records?subject=t-value", "GET /topics/t/records?from=-1&decode=true", `[{"id":7}]`
	s.want(write, value, 200)
	s.gets(read, value)

	ann := s.user("ann").format("avro")
	s.allow("ann", auth.Read, auth.Topic, "t")
	ann.want("POST /topics/t", `{"key_schema":"\"int\"","records":[{"key":1}]}`, 403, "t-key")
	s.allow("ann", auth.Write, auth.Topic, "t")
	ann.want(write, value, 403, "_schemas/shared")
	ann.want("POST /topics/t", `{"value_schema_id":1,"records":[{"value":{}}]}`, 403, "no subject")
	ann.want(read, "", 200, `"value":"\u0000`, "lacks the permission")
	s.allow("ann", auth.Read, auth.Topic, "_schemas/shared")
	ann.want(write, value, 200)
	ann.gets(read, value)
}

func TestAnOpenGatewayDoesNotOpenTheRegistry(t *testing.T) {
	s := start(t, 1, withRegistry, func(c *config.Node) { c.Registry.Access = config.ForUsers })
	s.want("POST /topics/t/records?subject=t-value", "1", 403, "requires authentication")
	s.want("POST /groups/g/take?topic=t&decode=true", "", 403, "requires authentication")
}

func TestAValidatedTopicSaysHowToNameASchema(t *testing.T) {
	s := start(t, 1, withRegistry)
	s.create("t", 1, "confluent.value.schema.validation=true", "confluent.key.schema.validation=true")
	s.want("POST /topics/t/records", "1", 422, " subject=t-value")
	s.want("POST /topics/t/records?key=k", "1", 422, "key_subject=t-key")
	s.format("json").want("POST /topics/t", `{"records":[{"value":1}]}`, 422, "value_schema")
}

func TestARejectedWriteRegistersNoSchemaSilently(t *testing.T) {
	s := start(t, 1, withRegistry)
	s.create("t", 1, "cleanup.policy=compact")
	const key, value = `"key_schema":"\"int\"",`, `"value_schema":"\"long\"",`
	for _, schemas := range []string{key, key + value} {
		s.format("avro").want("POST /topics/t", "{"+schemas+`"records":[{"key":1,"value":1},{"key":1,"value":"x"}]}`, 422)
		s.want("POST /topics/t/records?subject=t-key", "1", 404)
		s.want("POST /topics/t/records?subject=t-value", "1", 404)
	}
	s.format("avro").want("POST /topics/t", "{"+value+`"records":[{"value":1}]}`, 422, "needs keys", "registered under t-value")
	s.format("avro").want("POST /topics/t", "{"+key+`"value_schema":"\"string\"","records":[{}]}`, 422, "incompatible", "registered under t-key")
}
