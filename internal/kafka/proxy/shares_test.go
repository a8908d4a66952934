package proxy

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/share"
)

func TestShareResultsPassBetweenReleases(t *testing.T) {
	type earlier struct { // of 0.4.0
		Code       int16
		Epoch      int32
		Start, Lag int64
	}
	old := []earlier{{0, 1, 2, 3}, {6, 0, -1, -1}}
	results := []ShareResult{{ShareProgress(old[0]), share.RangeLimit, nil}, {ShareProgress(old[1]), share.NoLimit, nil}}
	b, err := encodeShareResults(results)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeShareResults(b, 2); err != nil || !slices.Equal(got, results) {
		t.Errorf("this release reads %v, %v", got, err)
	}
	read := make([]earlier, 2)
	n, err := binary.Decode(b, binary.BigEndian, read)
	if err != nil || !slices.Equal(read, old) {
		t.Fatalf("the earlier release reads %v, %v", read, err)
	}
	results[0].Limit = share.NoLimit
	if got, err := decodeShareResults(b[:n], 2); err != nil || !slices.Equal(got, results) {
		t.Errorf("the answer of the earlier release is read as %v, %v", got, err)
	}
}
