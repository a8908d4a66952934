package sim

import (
	"io"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// If its time has ended a campaign, the result says so, and more power cuts are not required.
func TestTimeEndsACampaign(t *testing.T) {
	long.Test(t)
	c := Campaign{From: 1, Seeds: 1 << 40, Power: true, Cuts: 1 << 40, For: time.Nanosecond, Out: io.Discard}
	if got := c.Run(); !got.Late || got.Violations > 0 {
		t.Errorf("%+v", got)
	}
	c.For, c.Seeds = 0, 1
	if got := c.Run(); got.Late || got.Runs != 1 {
		t.Errorf("without a limit: %+v", got)
	}
}
