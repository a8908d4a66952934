package registry

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestStalledBodiesDoNotHoldUpOtherClients(t *testing.T) {
	s := start(t, 1)
	s.want("GET /subjects", "", "200 ")
	large := posted(`"int"` + strings.Repeat(" ", 40_000))
	for range 8 {
		conn, err := net.Dial("tcp", s.nodes[0].RegistryAddr())
		s.must(err)
		defer conn.Close()
		answers := bufio.NewReader(conn)
		send := func(text string, status int) {
			_, err := io.WriteString(conn, text)
			s.must(err)
			if resp, err := http.ReadResponse(answers, nil); err != nil || resp.StatusCode != status {
				t.Errorf("%v, %v, and not %d", resp, err, status)
			}
		}
		send(fmt.Sprintf("POST /subjects/s/versions HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(large)), 100)
		defer send(large, 200) // so no other request has waited for this one to time out
	}
	s.want("POST /subjects/s/versions", large, "200 ")
}

func TestRepeatedReferencesCountTowardsTheLimit(t *testing.T) {
	s := start(t, 1)
	s.want("POST /subjects/a/versions", posted(`"int"`), "200 ")
	const one = `{"subject":"a","version":1}`
	body := posted(`"long"`, `"references":[`+strings.Repeat(one+",", 10_000)+one+"]")
	s.refused("POST /subjects/b/versions", body, 42201, "1000 references")
}

func TestABadSchemaAtAFollowerDoesNotEndTheLeader(t *testing.T) {
	s := start(t, 3)
	s.want("POST /subjects/s/versions", posted(`{"type":"integer"}`, asJSON), "200 ")
	const zero = `{"$schema":"https://json-schema.org/draft/2020-12/schema","$ref":"#/additionalItems","additionalItems":{"multipleOf":0}}`
	s.at(s.leader()+1).refused("POST /compatibility/subjects/s/versions/latest", posted(zero, asJSON), 42201, "multipleOf")
	s.want("GET /subjects", "", `["s"]`)
}

func TestASchemaIsParsedOnlyWithinTheNodesMemory(t *testing.T) {
	s := start(t, 1, func(c *config.Node) { c.Limits.MemoryLimit = 256 << 20 })
	messages := func(n int) (text string) {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, "message M%d{}", i)
		}
		return posted(b.String(), asProtobuf)
	}
	s.want("POST /subjects/large/versions", messages(2200), "200 ")
	s.refused("POST /subjects/large/versions", messages(1), 40901) // It begins with a small parser.
	s.refused("POST /subjects/huge/versions", messages(30_000), 42209, "--memory-limit")
}

func TestPagesFollowTheSubjects(t *testing.T) {
	s := start(t, 3)
	for _, subject := range []string{"b", "d", "ca", ":.x:cb", "a"} {
		s.want("POST /subjects/"+subject+"/versions", posted(`"int"`), "200 ")
		s.want("GET /subjects?limit=9", "", `"`+subject+`"`)
	}
	s.want("DELETE /subjects/b", "", "200 ")
	s.want("DELETE /subjects/b?permanent=true", "", "200 ")
	for node := range 3 {
		s := s.at(node)
		s.want("GET /subjects?offset=1&limit=2&deleted=true", "", `["a","ca"]`)
		s.want("GET /subjects?subjectPrefix=:*:c&limit=5", "", `[":.x:cb","ca"]`)
		s.want("GET /schemas?subjectPrefix=c&limit=1", "", `[{"subject":"ca"`)
		s.want("GET /schemas?offset=4&limit=1", "", "200 []")
	}
}

// Release 0.4.0, a larger node or another registry may have taken the schema.
func TestAStoredSchemaIsFoundOnANodeThatWouldRefuseIt(t *testing.T) {
	s := start(t, 1, func(c *config.Node) { c.Limits.MemoryLimit = 256 << 20 })
	// The estimate takes each bracket for a map, so these texts count as large and are parsed quickly.
	file := func(maps int, fields string) string {
		return fmt.Sprintf(`syntax="proto3"; option go_package=%q; message M { %s }`, strings.Repeat("<", maps), fields)
	}
	const large, huge = 15_000, 50_000
	s.copyIn(stored("large", 1, file(large, "M m=1;"), asProtobuf), stored("huge", 2, file(huge, ""), asProtobuf))
	respelled := posted(file(large, ".M m = 1;"), asProtobuf)
	s.want("POST /subjects/large", respelled, `"id":1,`)
	s.want("POST /subjects/large/versions", respelled, `"id":1,`)
	s.want("GET /schemas/ids/1?format=serialized", "", "200 ")
	s.refused("POST /subjects/large/versions", posted(file(0, "int32 m=1;"), asProtobuf), 40901)
	s.want("POST /subjects/large/versions", posted(file(large, "M m=1; M n=2;"), asProtobuf), `"version":2,`)
	s.want("POST /subjects/huge", posted(file(huge, "/* none */"), asProtobuf), `"id":2,`)

	s.refused("POST /subjects/large/versions", posted(file(huge, ""), asProtobuf), 42209)
	s.want("POST /subjects/small/versions", posted(file(0, ""), asProtobuf), "200 ")
	s.refused("POST /subjects/small/versions", respelled, 42209)
}
