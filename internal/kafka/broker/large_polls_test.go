package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLargePollsGetShorterAsTheirBudgetFills(t *testing.T) {
	const requestBytes, patience = 128 << 10, 10_000
	f := newFleet(t, 1, func(_ int32, c *Config) { c.DecodedBytes = 8 * requestBytes })
	c := &conn{broker: f.nodes[1].b}

	var got []int32
	for range 8 {
		req := &kmsg.FetchRequest{MaxWaitMillis: patience}
		if err := c.reserveDecoded(t.Context(), &walked{req: req, decodedBytes: requestBytes}); err != nil {
			t.Fatal(err)
		}
		defer c.releaseDecoded(requestBytes)

		(&call{conn: c, req: req, decodedBytes: requestBytes}).shortenLargePoll()
		got = append(got, req.MaxWaitMillis)
	}
	if want := []int32{patience, patience, patience, patience, 250, 250, 250, 50}; !slices.Equal(got, want) {
		t.Errorf("the fetches may wait for %v ms, want %v", got, want)
	}
}
