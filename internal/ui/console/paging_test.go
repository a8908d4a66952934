package console

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"weak"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
)

func TestAPageDoesNotHoldAPageOfEachPartition(t *testing.T) {
	const partitions, most = 16, 5
	s := serve(t)
	s.topic("t", partitions)
	var records []*kgo.Record
	for i := range int32(partitions * most) {
		records = append(records, &kgo.Record{Topic: "t", Partition: i % partitions})
	}
	s.write(records...)
	type tag struct{ context.Context } // lives as long as a copy of its record does
	var mu sync.Mutex
	var tags []weak.Pointer[tag]
	held := 0
	_, err := s.Newest(t.Context(), client.Newest{Topic: "t", Forward: true, Most: most, Within: bound, Bytes: searchBytes, Decode: func(r *kgo.Record) {
		mu.Lock()
		defer mu.Unlock()
		own := &tag{t.Context()}
		if r.Context, tags = own, append(tags, weak.Make(own)); len(tags) == len(records) {
			runtime.GC()
			for _, w := range tags {
				if w.Value() != nil {
					held++
				}
			}
		}
	}})
	if err != nil || held == 0 || held > 12*most { // eight partitions are read at a time
		t.Errorf("%d records are held for a page of %d: %v", held, most, err)
	}
}
