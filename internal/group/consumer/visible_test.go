package consumer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
)

// With ACLs each new topic makes a group compare its expressions' topics with the earlier ones.
func TestManyMatchedTopicsAreComparedQuickly(t *testing.T) {
	long.OneThread(t)
	var names []string
	for i := range 100_000 {
		names = append(names, fmt.Sprintf("topic%06d", i))
	}
	old, began := &Resolved{Topics: slices.Clone(names[1:])}, time.Now()
	got := (&Env{NoNewTopics: true}).visible(names, old)
	if took := time.Since(began); took > 3*time.Second || !slices.Equal(got, old.Topics) {
		t.Errorf("%d topics after %v", len(got), took)
	}
}
