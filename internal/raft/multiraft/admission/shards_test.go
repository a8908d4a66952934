package admission

import (
	"fmt"
	"testing"
	"time"
)

// The shards of a node share a link of 1 Gbit/s to two followers. Each admits one entry however small its window is, and
// those entries must not count as stuck because they queue behind one another.
func TestManyShardsQueueOneEntryEachOnASaturatedLink(t *testing.T) {
	const entryBytes = 1 << 20

	for _, shards := range []int{1, 4, 8, 16, 24, 32} {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			m := newModel(conditions{bytesPerMs: 60_000, rtt: ms, topics: 1}, true)
			m.queues = make([]Queue[*partition], shards)
			m.bulk = nil
			for i := range 256 {
				p := &partition{queue: &m.queues[i%shards], backlog: entryBytes}
				p.flow = Flow[*partition]{Owner: p, Topic: "bulk"}
				m.bulk = append(m.bulk, p)
			}

			m.run(20 * time.Second)
			_, quiet := m.run(20 * time.Second)
			inFlight := 0
			for _, p := range m.bulk {
				inFlight += p.inFlight
			}

			t.Logf("%d MiB are in flight, and a quiet topic waits for %v", inFlight, quiet)
			if most := shards + 4; inFlight > most { // The link carries 3 MiB during queueingDelay.
				t.Errorf("want at most %d MiB", most)
			}
		})
	}
}
