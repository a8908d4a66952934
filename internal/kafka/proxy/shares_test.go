package proxy

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/share"
)

func TestShareResultsAreReadWholeOrNotAtAll(t *testing.T) {
	results := []ShareResult{
		{ShareProgress{0, 1, 2, 3}, share.RangeLimit, nil},
		{ShareProgress{6, 0, -1, -1}, share.NoLimit, nil},
	}
	b, err := encodeShareResults(results)
	if err != nil {
		t.Fatal(err)
	}

	if got, err := decodeShareResults(b, 2); err != nil || !slices.Equal(got, results) {
		t.Errorf("got %v, %v", got, err)
	}
	for n := range b {
		if got, err := decodeShareResults(b[:n], 2); err == nil {
			t.Errorf("the first %d bytes are read as %v", n, got)
		}
	}
}
