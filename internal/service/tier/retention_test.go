package tier

import (
	"math"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
)

func TestRetentionCountsTheRecordsThatAreOnlyLocal(t *testing.T) {
	const now, onlyLocal = 5000, 30
	for name, c := range map[string]struct {
		partition.Retention
		since, bytes int64
	}{
		"no bounds":            {partition.Retention{Age: -1, Bytes: -1}, math.MinInt64, math.MaxInt64},
		"an age":               {partition.Retention{Age: time.Second, Bytes: -1}, 4000, math.MaxInt64},
		"a size":               {partition.Retention{Age: -1, Bytes: 100}, math.MinInt64, 70},
		"zero is a bound, too": {partition.Retention{}, now, -onlyLocal},
	} {
		since, bytes := c.InBucket(time.UnixMilli(now), onlyLocal)
		if since != c.since || bytes != c.bytes {
			t.Errorf("%s: since %d with %d bytes, want %d with %d", name, since, bytes, c.since, c.bytes)
		}
	}
}
