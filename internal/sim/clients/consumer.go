package clients

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// consumer reads one partition from its beginning, mostly from its leader.
type consumer struct {
	*Client
	part *checks.Partition
	at   int64
	conn *Conn
	// ofGroup is true for a member of a group, which does not start over, and waits less for
	// records.
	ofGroup bool
	// committed is true if it reads the transactional topic, with isolation.level=read_committed.
	committed bool
}

func (w *Load) newConsumer(part *checks.Partition) {
	c := &consumer{part: part}
	c.Client = w.NewClient(func(*Client) { c.run() })
}

func (c *consumer) run() {
	for !c.w.Created[c.part.TopicIndex] {
		c.Sleep(50 * ms)
	}
	c.consume()
}

// consume reads the partition, which exists.
func (c *consumer) consume() {
	for {
		if c.conn == nil || c.conn.broken {
			c.connect()
			continue
		}
		switch {
		case c.Rand.IntN(20) == 0:
			c.latest()
		default:
			c.poll()
		}
		c.Sleep(c.Between(ms, c.w.Workload.Pace))
	}
}

// connect connects to the leader, or sometimes to any replica.
func (c *consumer) connect() {
	c.conn = nil
	if c.Rand.IntN(3) == 0 {
		c.conn = c.AnyNode()
	} else if l := c.findLeader(c.part); l > 0 {
		c.conn = c.Client.Dial(l)
	}
	if c.conn == nil {
		c.Sleep(c.Between(10*ms, 100*ms))
	}
}

func (c *consumer) disconnect() {
	c.conn.Close()
	c.conn = nil
}

// poll fetches once, and may wait for records.
func (c *consumer) poll() {
	w := c.w
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(12)
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(c.Rand.IntN(300)), 1, int32(1+c.Rand.IntN(8<<10))
	if c.ofGroup {
		req.MaxWaitMillis, req.MaxBytes = int32(c.Rand.IntN(50)), int32(1+c.Rand.IntN(64<<10))
		if c.w.Healed {
			req.MaxBytes = 1 << 20 // there may be much to consume
		}
	}
	req.SessionEpoch, req.IsolationLevel = -1, c.isolation()
	t := kmsg.NewFetchRequestTopic()
	t.Topic = c.part.Topic
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = c.part.Index, c.at, req.MaxBytes
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	node := c.conn.p.Node.ID
	resp, err := c.conn.Ask(req, nil)
	if err != nil {
		c.conn = nil
		return
	}
	r := resp.(*kmsg.FetchResponse)
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		w.Fail("node %d answers a fetch of one partition with code %d and %d topics", node, r.ErrorCode, len(r.Topics))
		return
	}
	rp := &r.Topics[0].Partitions[0]
	switch kerr.ErrorForCode(rp.ErrorCode) {
	case nil:
		c.checkFetched(rp, node)
	case kerr.OffsetOutOfRange:
		if w.Workload.Tiered != nil && w.Rules.RetainedBytes <= 0 && c.at >= c.part.RequestedStart && c.at < c.part.ReadEnd {
			w.Fail("%s on node %d: offset %d is out of range, and no client has deleted it", c.part, node, c.at)
		}
		c.earliest()
	case kerr.NotLeaderForPartition, kerr.OffsetNotAvailable, kerr.UnknownTopicOrPartition, kerr.KafkaStorageError, kerr.UnknownTopicID,
		kerr.RequestTimedOut, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch:
		w.Counts["fetch: "+kerr.ErrorForCode(rp.ErrorCode).Error()]++
		c.disconnect()
	default:
		w.Fail("%s on node %d: fetching at %d: %v", c.part, node, c.at, kerr.ErrorForCode(rp.ErrorCode))
	}
}

func (c *consumer) checkFetched(rp *kmsg.FetchResponseTopicPartition, node int32) {
	w := c.w
	if len(rp.RecordBatches) == 0 {
		return
	}
	if w.Nodes[node-1].FlippedBits > 0 && !checksumsValid(rp.RecordBatches) {
		// The node has not found this corruption yet. Clients check fetched batches, and go to another
		// node.
		w.Counts["damaged batches refused by clients"]++
		c.disconnect()
		return
	}
	end, ok, last := int64(0), false, rp.HighWatermark
	if c.committed {
		end, ok = w.Transactions.Read(c.part, rp.RecordBatches, abortedOf(rp), "a reader of committed records", func(*checks.TaggedBatch) {})
		last = min(last, rp.LastStableOffset)
	} else {
		end, ok = w.Model.CheckRecords(c.part, c.at, rp.RecordBatches, "a consumer")
	}
	if ok && end > last {
		w.Fail("%s on node %d: a consumer got up to %d, the high watermark is %d, and the last stable offset %d",
			c.part, node, end, rp.HighWatermark, rp.LastStableOffset)
	}
	w.Counts["fetches with records"]++
	c.part.ReadEnd = max(c.part.ReadEnd, end)
	c.at = end
	if !c.ofGroup && c.Rand.IntN(50) == 0 {
		c.at = 0 // starts over
	}
}

// isolation returns the consumer's isolation level, as Kafka's protocol has it.
func (c *consumer) isolation() int8 {
	if c.committed {
		return 1
	}
	return 0
}

func abortedOf(rp *kmsg.FetchResponseTopicPartition) (list []checks.AbortedTransaction) {
	for _, a := range rp.AbortedTransactions {
		list = append(list, checks.AbortedTransaction{Producer: a.ProducerID, First: a.FirstOffset})
	}
	return list
}

// checksumsValid returns whether batches have correct checksums.
func checksumsValid(raw []byte) bool {
	for len(raw) > 0 {
		h, err := record.ParseHeader(raw)
		if err != nil || h.Size() > len(raw) {
			return false
		}
		if _, err := record.Check(raw[:h.Size()]); err != nil {
			return false
		}
		raw = raw[h.Size():]
	}
	return true
}

func (c *consumer) list(timestamp int64) (offset int64, ok bool) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(7)
	req.IsolationLevel = c.isolation()
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = c.part.Topic
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = c.part.Index, -1, timestamp
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp, err := c.conn.Ask(req, nil)
	if err != nil {
		c.conn = nil
		return 0, false
	}
	r := resp.(*kmsg.ListOffsetsResponse)
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 || r.Topics[0].Partitions[0].ErrorCode != 0 {
		c.disconnect()
		return 0, false
	}
	return r.Topics[0].Partitions[0].Offset, true
}

// earliest seeks to the log start offset.
func (c *consumer) earliest() {
	if offset, ok := c.list(-2); ok {
		if offset > c.at {
			c.w.Counts["consumers jumped to the log start"]++
		}
		if c.ofGroup {
			offset = max(offset, c.at) // a member does not consume records twice
		}
		c.at = offset
	}
}

// latest asks for the end of the log, and checks that it is not below an offset that any client has
// seen before.
func (c *consumer) latest() {
	before := max(c.part.AckedEnd, c.part.ReadEnd)
	offset, ok := c.list(-1)
	if !ok {
		return
	}
	c.w.Counts["log ends asked for"]++
	if offset < before {
		c.w.Fail("%s: a node says that the log ends at %d, and a batch that ends at %d was acknowledged or read before", c.part, offset, before)
	}
}
