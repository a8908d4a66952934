package catchup

import (
	"sync"
	"time"
)

// maxAhead is how many chunks may be queued ahead of a response on a connection. It is twice the
// number of default-sized chunks that the transport queues.
const maxAhead = 128

// arrivals counts the chunks with data that have come from each node, for all partitions and sessions. All chunks from
// a node share one network link, so a response may be queued behind the chunks of other partitions.
type arrivals struct {
	mu     sync.Mutex
	byNode map[int32]arrived
}

type arrived struct {
	chunks int64
	last   time.Time
}

func (x *arrivals) from(node int32) arrived {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.byNode[node]
}

// Arrived notes a chunk from a node, whether it is still wanted or not.
func (n *Node) Arrived(c *Chunk, node int32) {
	if len(c.Batches) == 0 {
		return
	}
	x, now := &n.arrivals, n.Clock.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byNode == nil {
		x.byNode = map[int32]arrived{}
	}
	x.byNode[node] = arrived{x.byNode[node].chunks + 1, now}
}
