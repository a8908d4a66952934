package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLargePollsLeaveMemoryToOtherRequests(t *testing.T) {
	const requestBytes, patience = 128 << 10, 10_000
	f := newFleet(t, 1, func(_ int32, c *Config) { c.DecodedBytes = 8 * requestBytes })
	c := &conn{broker: f.nodes[1].b}

	var got []int32
	for range 8 {
		req := &kmsg.FetchRequest{MaxWaitMillis: patience}
		if err := c.reserveDecoded(t.Context(), &walked{req: req, decodedBytes: requestBytes}); err != nil {
			t.Fatal(err)
		}
		defer c.releaseDecoded(req, requestBytes)

		(&call{conn: c, req: req, decodedBytes: requestBytes}).shortenLargePoll()
		got = append(got, req.MaxWaitMillis)
	}
	if want := []int32{patience, patience, patience, patience, patience, patience, 250, 250}; !slices.Equal(got, want) {
		t.Errorf("the fetches may wait for %v ms, want %v", got, want)
	}
	if held := c.broker.decodedMemory(&kmsg.ListOffsetsRequest{}).InUse(); held > 0 {
		t.Errorf("they hold %d bytes of the memory for other requests", held)
	}
}
