package share

import (
	"strconv"
	"testing"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

func TestPartitionsGoToAsManyMembersAsTheBudgetAllows(t *testing.T) {
	for _, c := range []struct{ members, partitions, want int }{
		{6, 6, 6}, {16, 16, 16}, {17, 16, 16}, {200, 1, 200}, {32, 32, 8}, {96, 24, 4}, {20, 1000, 2}, {1, 2000, 1},
	} {
		var ids []string
		var target map[string]consumer.Assignment
		for m := range c.members {
			ids = append(ids, strconv.Itoa(m))
			target = assign([]Topic{{Topic: consumer.Topic{Name: "t"}, Ready: int32(c.partitions)}}, map[string][]string{"t": ids}, target)
		}
		holders := make([]int, c.partitions)
		fair := c.want * c.partitions / c.members
		for _, id := range ids {
			if n := len(target[id]); n < max(fair-1, 1) || n > fair+2 {
				t.Errorf("%+v: member %s has %d partitions, want about %d", c, id, n, fair)
			}
			for _, p := range target[id] {
				holders[p.Index]++
			}
		}
		for p, n := range holders {
			if n != c.want {
				t.Fatalf("%+v: partition %d has %d members", c, p, n)
			}
		}
	}
}
