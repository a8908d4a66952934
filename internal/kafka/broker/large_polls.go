package broker

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A consumer of hundreds of partitions without a fetch session names them all in each request, and holds their memory in
// Broker.decoded while it waits for records. So the fuller that budget is, the sooner such a fetch returns. Its client
// then asks again, behind the requests that wait for the budget.

// longestPollMillis returns how long a large fetch may wait while used of limit bytes are held.
func longestPollMillis(used, limit int64) int32 {
	switch {
	case used <= limit/2:
		return math.MaxInt32
	case used <= limit/8*7:
		return 250
	}
	return 50
}

// shortenLargePoll applies longestPollMillis to a request.
func (c *call) shortenLargePoll() {
	req, isFetch := c.req.(*kmsg.FetchRequest)
	if !isFetch || c.decodedBytes == 0 {
		return
	}

	decoded := c.conn.broker.decoded
	req.MaxWaitMillis = min(req.MaxWaitMillis, longestPollMillis(decoded.InUse(), decoded.Size()))
}
