package partition

import (
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// The scrubber has read a changed offset. A copy for another replica then puts it right, before the
// scrubber ends the file. No other replica can help.
func TestAnOffsetThatIsMendedDuringAScrubCostsNothing(t *testing.T) {
	c := sparse(t)
	nd := c.nodes[0]
	before := nd.values()
	c.drop = nothing
	offset := nd.flipOffset(40)
	scrub := nd.p.Scrub()
	for done, mended := false, false; !done; {
		out, err := scrub.Step(1)
		if err != nil {
			t.Fatal(err)
		}
		for done = out.Done; !mended && out.To >= offset; {
			if mended, err = segment.ConfirmOffsets(nd.p.current().Log, offset, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.advance(time.Minute)
	if d, lost := nd.p.Damage(), nd.readAll(); len(d) > 0 || !maps.Equal(before, nd.values()) {
		t.Errorf("%d offsets can't be read; damage %+v", lost, d)
	}
}
