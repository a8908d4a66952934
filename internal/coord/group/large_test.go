package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// joinMany lets members join a consumer group at the same time. The log needs two milliseconds for
// each write. pause is the longest time for which another group's commit had to wait.
func joinMany(tb testing.TB, members int) (writes int, took, pause time.Duration) {
	w, _ := newConsumerWorld(tb, 1, map[string]int{"t": members})
	start := time.Now()
	w.log.hold = true
	joins := make([]*call[ConsumerAnswer], members)
	for i := range joins {
		joins[i] = w.consume(joining(fmt.Sprintf("member-%04d", i), "t"))
	}
	for len(w.log.held) > 0 {
		held := w.log.held
		w.log.held = nil
		at := time.Now()
		for _, f := range held {
			f(nil)
		}
		pause = max(pause, time.Since(at))
		writes++
	}
	w.log.hold = false
	assigned := map[consumer.Partition]bool{}
	for range 2 { // The members that joined first give up partitions to the others.
		for i, j := range joins {
			a := j.ok()
			for _, p := range a.Assignment {
				assigned[p] = true
			}
			joins[i] = w.consume(staying(fmt.Sprintf("member-%04d", i), a))
		}
	}
	if len(assigned) != members {
		tb.Errorf("%d of %d partitions are assigned", len(assigned), members)
	}
	return writes, time.Since(start), pause
}

// Members that join at the same time share writes and computed assignments. Otherwise the work
// would grow with the square of their number.
func TestManyMembersJoinTogether(t *testing.T) {
	if writes, _, _ := joinMany(t, 1000); writes > 10 {
		t.Errorf("%d writes for 1000 members", writes)
	}
}

func BenchmarkJoinsOfALargeConsumerGroup(b *testing.B) {
	for _, members := range []int{500, 1000, 2000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			for range b.N {
				writes, took, pause := joinMany(b, members)
				b.ReportMetric(took.Seconds(), "s")
				b.ReportMetric(float64(writes), "writes")
				b.ReportMetric(float64(pause.Milliseconds()), "ms-pause")
			}
		})
	}
}
