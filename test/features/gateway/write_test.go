package gateway

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func zipped(text string) string {
	var b strings.Builder
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.String()
}

func TestBodiesAreStoredAsTheyAre(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1, "retention.ms=-1", "segment.ms=9000000000000") // An answer ends with its segment.
	s.with("X-Event", "push").want("POST /topics/t/records?key=ann&header=a:b:c&keep=x-event&keep=absent&time=2026-01-31T12:00:00+02:00",
		"a=1&b= <2>\n", 200, `"offset":0}`)
	s.want("POST /topics/t/records?key=ann", "\xff\x00", 200)
	s.want("POST /topics/t/records?key=ann", "", 200)
	s.with("Content-Encoding", "gzip").want("POST /topics/t/records?key=ann&input=lines", zipped("\ufeffone\r\n\ntwo"), 200)
	s.want("POST /topics/t/records?key=ann&input=json", `{"value":null}`, 200)
	s.want("GET /topics/t/records?from=start", "", 200, `"value_base64":"/wA="`,
		`"timestamp":"2026-01-31T10:00:00Z","key":"ann","value":"a=1&b= <2>\n","headers":[{"name":"a","value":"b:c"},{"name":"x-event","value":"push"}]`)
	read := s.gets("GET /topics/t/records?from=start", "a=1&b= <2>\n", "(no text)", "", "one", "two", "(no text)")

	var lines bytes.Buffer
	for i, r := range read.Records {
		s.must(json.NewEncoder(&lines).Encode(r.Record))
		read.Records[i].Topic = "copy"
	}
	s.want("POST /topics/copy/records?input=json", lines.String(), 200)
	if copied := s.all("copy"); !reflect.DeepEqual(copied, read.Records) {
		t.Errorf("the copy has %+v", copied)
	}
}

func TestConfluentsRoutes(t *testing.T) {
	s := start(t, 1)
	s.create("t", 3, "retention.ms=-1")
	s.format("json").want("POST //topics/t/", `{"value_schema":null, "records":[{"key":"k","value":{"a": [1, "b c"]},"partition":2},{"partition":2}]}`, 200,
		`{"offsets":[{"partition":2,"offset":0,"error_code":null,"error":null},{"partition":2,"offset":1,`, `"value_schema_id":null`)
	s.format("binary").want("POST /topics/t/partitions/2", `{"records":[{"key":"","value":"aGk=","headers":[{"key":"h","value":"dg=="}]}]}`, 200)
	s.format("text").want("POST /topics/t/partitions/2?async=true", `{"records":[{"value":"plain","timestamp":1000}]}`, 200)
	s.want("GET /topics/t/records?from=start", "", 200, `"key":"\"k\"","value":"{\"a\":[1,\"b c\"]}"`, `"key":null,"value":null`,
		`"key":"","value":"hi","headers":[{"name":"h","value":"v"}]`, `"1970-01-01T00:00:01Z","key":null,"value":"plain"`)
	s.want("GET /topics", "", 200, `["t"]`)
	s.want("GET /topics/t", "", 200, `"name":"t"`, `"retention.ms":"-1"`)
	s.want("GET /topics/t/partitions", "", 200, `[{"partition":0,`)
	s.want("GET /topics/t/partitions/2", "", 200, `{"partition":2,"leader":1,"replicas":[{"broker":1,"leader":true,"in_sync":true}]}`)
	s.want("GET /topics/t/partitions/2/offsets", "", 200, `{"beginning_offset":0,"end_offset":4}`)
	s.want("GET /openapi.json", "", 200, `"/groups/{group}/take"`)
	s.want("GET /", "", 200, "/openapi.json")
}

func TestBadRequestsWriteNothing(t *testing.T) {
	s := start(t, 1, func(c *config.Node) { c.AutoCreateTopics = false }).format("json")
	s.create("t", 2, "max.message.bytes=1000", "cleanup.policy=compact")
	const good = `{"records":[{"key":1,"value":1,"partition":0},`
	for _, c := range []struct {
		call, body string
		status     int
		says       string
	}{
		{"POST /topics/t/records?kye=a", "x", 400, "takes key, partition"},
		{"POST /topics/t/records?key=a&key=b", "x", 400, "more than once"},
		{"POST /topics/t/records?key=100%", "x", 400, "%25"},
		{"POST /topics/t/records?keep=cookie", "x", 400, "credentials"},
		{"POST /topics/t/records?header=a", "x", 400, "NAME:VALUE"},
		{"POST /topics/t/records?input=csv", "x", 400, "lines"},
		{"POST /topics/t/records?partition=2", "x", 404, "40402"},
		{"POST /topics/t/records?key=a&time=+30d", "x", 422, "timestamp"},
		{"POST /topics/t/records?input=json", `{"key":"a","value":"b"} {"valeu":"b"}`, 400, "record 2"},
		{"POST /topics/t/records?input=json", `{"key":"a","value":"b"}}`, 400, "unexpected data"},
		{"POST /topics/t/records?input=json", "{\"value\":\"\xff\"}", 400, "UTF-8"},
		{"POST /topics/t/records?input=lines", strings.Repeat("x\n", 100_001), 413, "100000 records"},
		{"POST /topics/t/records", strings.Repeat("x", 16<<20+1), 413, "16 MiB"},
		{"POST /topics/none/records", "x", 404, "40401"},
		{"POST /topics/a%20b/records", "x", 400, "letters"},
		{"POST /topics/t", `{"records":[]}`, 422, "no records"},
		{"POST /topics/t", `{"value":1}`, 400, "of the form"},
		{"POST /topics/t", good + `null]}`, 400, "record 2"},
		{"POST /topics/t", good + `{"key":1}]`, 400, "of the form"},
		{"POST /topics/t", good + `{"headers":[` + strings.Repeat("0,", 1000) + `0]}]}`, 400, "1001 elements"},
		{"POST /topics/t", good + `{"value":1,"partition":1}]}`, 422, "nothing was written: record 2: a compacted topic needs keys"},
		{"POST /topics/t", good + `{"key":"` + strings.Repeat("x", 1000) + `"}]}`, 413, `"error_code":424`},
		{"GET /topics/none/records", "", 404, "40401"},
		{"GET /topics/t/partitions/2", "", 404, "40402"},
		{"GET /topics/t/records?cursor=", "", 400, "empty"},
		{"GET /topics/t/records?cursor=null", "", 400, "cursor is invalid"},
		{"GET /topics/t/records?wait=31s", "", 400, "30s"},
		{"GET /topics/t/records?from=1769860800", "", 400, "beyond the end"},
		{"POST /groups/g/take", "", 400, "topic"},
		{"POST /groups/g/take?topic=t", `{"max":5}`, 400, "no body"},
		{"POST /groups/g/take?topic=t&max=0", "", 400, "from 1"},
		{"POST /groups/" + strings.Repeat("g", 256) + "/take?topic=t", "", 400, "255 bytes"},
		{"POST /groups/g/accept", `["null"]`, 400, "receipt 1"},
		{"POST /groups/g/accept", "", 400, "JSON list"},
		{"GET /groups/g/take?topic=t", "", 405, "POST"},
		{"POST /consumers/g", "{}", 404, "/groups/GROUP/take"},
		{"GET /v3/clusters", "", 404, "v2"},
	} {
		s.want(c.call, c.body, c.status, c.says)
	}
	s.format("xml").want("POST /topics/t", "{}", 415, "binary")
	s.want("GET /topics/t/records?decode=true", "", 501, "--schema-registry-addr")
	s.format("binary").want("POST /topics/t", `{"records":[{"value":"no base64"}]}`, 400, "value must be base64")
	s.with("Content-Encoding", "br").want("POST /topics/t/records", "x", 415, "gzip")
	packed, whole := s.with("Content-Encoding", "gzip"), zipped("some text")
	packed.want("POST /topics/t/records?key=a", whole[:len(whole)-3], 400, "incomplete")
	packed.want("POST /topics/t/records", zipped(strings.Repeat("x", 17<<20)), 413, "after decompression")
	s.gets("GET /topics/t/records?from=start")
	poll.Until(s.t, bound, "all memory is free", func() bool { return s.metric("chronik_http_memory_bytes") == 0 })
}

func TestOneRecordWithoutASchemaKeepsItsWholeRequestOut(t *testing.T) {
	s := start(t, 1, func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" }).format("binary")
	s.create("t", 2, "confluent.value.schema.validation=true")
	registry := site{t: t, urls: []string{"http://" + s.nodes[0].RegistryAddr()}, turn: s.turn, http: s.http}
	registry.want("POST /subjects/t-value/versions", `{"schema":"\"int\""}`, 200, `"id":1`)
	const valid = `{"records":[{"value":"AAAAAAEO","partition":0}`
	s.want("POST /topics/t/records", "7", 422, "no schema id")
	s.want("POST /topics/t", valid+`,{"value":"AAAAAAIO","partition":1}]}`, 422, "record 2", "not a version of")
	s.want("POST /topics/t", valid+"]}", 200, `"offset":0`)
	s.want("POST /topics/_schemas/records?key=a", "x", 400, "is internal")
}

func TestACutBodyChangesNothing(t *testing.T) {
	s := start(t, 1)
	locked := s.oneJob()
	for _, c := range s.spec.everyCall(locked) {
		if !strings.HasPrefix(c.line, "POST") {
			continue
		}
		for _, framing := range []string{"Content-Length: 999\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n999\r\n"} {
			conn := s.raw(c.line, "Content-Type: application/vnd.kafka.json.v2+json\r\n"+framing+c.body)
			s.must(conn.CloseWrite())
			if got, _ := io.ReadAll(conn); !bytes.HasPrefix(got, []byte("HTTP/1.1 400")) {
				t.Errorf("%s: %s", c.line, got)
			}
		}
	}
	s.gets("GET /topics/t/records?from=start", "job")
	s.want("POST /groups/g/accept", receipts(locked), 200)
}

// raw sends a request's first line, and the rest of it, on a new connection.
func (s site) raw(line, rest string) *net.TCPConn {
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.urls[0], "http://"))
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, line+" HTTP/1.1\r\nHost: localhost\r\n"+rest)
	s.must(err)
	return conn.(*net.TCPConn)
}
