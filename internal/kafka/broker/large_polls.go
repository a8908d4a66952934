package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/capacity"
)

// A consumer of hundreds of partitions without a fetch session names them all in each request, and holds their memory
// while it waits for records. So fetches have a budget apart from other large requests. In its last quarter they wait
// only briefly. Their clients then ask again, behind the fetches that wait for the budget.

// crowdedPollMillis is how long a fetch in that quarter may wait for records.
const crowdedPollMillis = 250

// decodedMemory returns the budget for a request that is large once decoded.
func (b *Broker) decodedMemory(req kmsg.Request) *capacity.Limit {
	if _, isFetch := req.(*kmsg.FetchRequest); isFetch {
		return b.decodedFetches
	}
	return b.decoded
}

// shortenLargePoll limits the wait of a large fetch if its budget is crowded.
func (c *call) shortenLargePoll() {
	req, isFetch := c.req.(*kmsg.FetchRequest)
	if !isFetch || c.decodedBytes == 0 {
		return
	}

	memory := c.conn.broker.decodedFetches
	if memory.InUse() > memory.Size()/4*3 {
		req.MaxWaitMillis = min(req.MaxWaitMillis, crowdedPollMillis)
	}
}
