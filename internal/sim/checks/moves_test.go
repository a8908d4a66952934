package checks

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func TestOnlyInternalTopicsMayOutgrowAReassignment(t *testing.T) {
	for _, c := range []struct {
		topic       string
		now, wanted []int32
		want        bool
	}{
		{"orders", []int32{1, 2}, []int32{1, 2}, true},
		{"orders", []int32{1, 2, 3}, []int32{1, 2}, false},
		{metadata.OffsetsTopic, []int32{1, 2, 3}, []int32{1, 3}, true},
		{metadata.SchemasTopic, []int32{1, 2, 3}, []int32{2, 3}, true},
		{metadata.OffsetsTopic, []int32{1, 2, 3}, []int32{1, 4}, false},
		{metadata.OffsetsTopic, []int32{1, 2, 3, 4}, []int32{1, 2, 3}, false},
	} {
		if got := satisfies(c.topic, c.now, c.wanted); got != c.want {
			t.Errorf("%s on %v for a reassignment to %v: got %v, want %v", c.topic, c.now, c.wanted, got, c.want)
		}
	}
}
