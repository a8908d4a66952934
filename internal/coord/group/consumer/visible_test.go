package consumer

import (
	"fmt"
	"slices"
	"testing"
)

// With ACLs each new topic makes a group compare its expressions' topics with the earlier ones.
func BenchmarkManyMatchedTopics(b *testing.B) {
	var names []string
	for i := range 100_000 {
		names = append(names, fmt.Sprintf("topic%06d", i))
	}
	old := &Resolved{Topics: slices.Clone(names[1:])}
	for b.Loop() {
		if got := (&Env{NoNewTopics: true}).visible(names, old); !slices.Equal(got, old.Topics) {
			b.Fatalf("%d topics", len(got))
		}
	}
}
