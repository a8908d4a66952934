package registry

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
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
