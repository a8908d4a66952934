package registry

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func (s site) leader() int {
	topics, err := s.Admin.ListTopics(s.t.Context(), topic)
	s.must(err)
	return max(int(topics[topic].Partitions[0].Leader)-1, 0)
}

func TestProducersRegisterAtOnceOnAllNodes(t *testing.T) {
	s := start(t, 3)
	texts := map[string]string{} // by id
	for round := range 20 {
		var same, rivals [3]string
		var all sync.WaitGroup
		for i, kind := range []string{"int", "string", "null"} {
			all.Go(func() {
				same[i] = s.at(i).want("POST /subjects/same/versions", posted(record(round, "long")), fmt.Sprintf(`"version":%d,`, round+1))
			})
			all.Go(func() {
				rivals[i] = s.at(i).ask(fmt.Sprintf("POST /subjects/%d/versions", round), posted(record(round, kind)))
			})
		}
		all.Wait()
		if strings.Count(fmt.Sprint(rivals), `"error_code":40901`) != 2 {
			t.Errorf("of three schemas that exclude each other: %q", rivals)
		}
		for _, answer := range append(same[:], rivals[:]...) {
			if strings.HasPrefix(answer, "200 ") {
				texts[field(answer, "id")] = field(answer, "schema")
			}
		}
	}
	if len(texts) != 40 {
		t.Errorf("40 schemas have %d ids", len(texts))
	}
	leader := s.leader()
	s.must(s.nodes[leader].Close(t.Context()))
	for id, text := range texts {
		s.at(leader+1).want("GET /schemas/ids/"+id+"/schema", "", text)
		s.at(leader+2).want("GET /schemas/ids/"+id+"/schema", "", text)
	}
	s.at(leader+1).want("POST /subjects/later/versions", posted(`"int"`), `"id":41,`)
}

// The others may have a new leader, which has given the id.
func TestANodeWithoutAQuorumDeniesNoID(t *testing.T) {
	s := start(t, 3)
	s.want("POST /subjects/s/versions", posted(`"int"`), `"id":1,`)
	leader := s.leader()
	s = s.at(leader)
	s.want("GET /schemas/ids/1", "", "200 ")
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range 2 {
		s.must(s.nodes[(leader+1+i)%3].Close(over))
	}
	s.want("GET /schemas/ids/1", "", "200 ")
	s.http.Timeout = 500 * time.Millisecond
	if got := s.ask("GET /schemas/ids/2", ""); strings.HasPrefix(got, "404") {
		t.Error(got)
	}
}
