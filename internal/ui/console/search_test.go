package console

import (
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/ui/client"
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
	heap := map[int64]int64{}
	decoded := make([]byte, 16<<10)
	q := client.Newest{Topic: "t", Most: most, Within: bound, Bytes: searchBytes, Decode: func(r *kgo.Record) { r.Value = decoded }}
	q.Match = func(r *kgo.Record) bool {
		if r.Offset == 0 || r.Offset == matches-1 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			heap[r.Offset] = int64(m.HeapAlloc)
		}
		return r.Offset < matches
	}
	found, err := s.Newest(t.Context(), q)
	s.must(err)
	if grown := (heap[matches-1] - heap[0]) >> 20; grown > 16 {
		t.Errorf("the search holds %d MiB", grown)
	}
	if len(found.Records) != most || found.Records[0].Offset != matches-1 || found.Before[0] != matches-most {
		t.Errorf("%d records were found, and the search goes on before %v", len(found.Records), found.Before)
	}
}
