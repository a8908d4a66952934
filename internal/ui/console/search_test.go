package console

import (
	"runtime"
	"testing"
	"weak"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// A search reads more offsets at once while it finds nothing. Then it meets many matches.
func TestASearchKeepsOnlyThePageInMemory(t *testing.T) {
	const matches, others, most = 4000, 64 + 256 + 1024, 50
	s := serve(t)
	s.topic("t", 1)
	var records []*kgo.Record
	for range matches + others {
		records = append(records, &kgo.Record{Topic: "t"})
	}
	s.write(records...)

	// Weak pointers tell which matches the search holds. The size of the heap can't, because it includes the node's files.
	var summaries []weak.Pointer[kgo.Record]
	held := 0
	q := client.Newest{Topic: "t", Most: most, Within: bound, Bytes: searchBytes}
	q.Match = func(r *kgo.Record) bool { return r.Offset < matches }
	q.Summarize = func(r *kgo.Record) any {
		if r.Offset == matches-1 {
			held = countReachable(summaries)
		}
		summary := new(kgo.Record)
		summaries = append(summaries, weak.Make(summary))
		return summary
	}

	found, err := s.Newest(t.Context(), q)
	s.must(err)
	if len(summaries) != matches || held < most || held > 4*most {
		t.Errorf("the search holds %d of %d matches", held, len(summaries))
	}
	if len(found.Records) != most || found.Records[0].Offset != matches-1 || found.Before[0] != matches-most {
		t.Errorf("%d records were found, and the search goes on before %v", len(found.Records), found.Before)
	}
}

func countReachable(pointers []weak.Pointer[kgo.Record]) (n int) {
	runtime.GC()
	for _, p := range pointers {
		if p.Value() != nil {
			n++
		}
	}
	return n
}
