package produce

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// The first versions of Produce with a feature.
const (
	zstdVersion          = 7  // KIP-110
	currentLeaderVersion = 10 // errors name the leader (KIP-951)
	abortableVersion     = 11 // TRANSACTION_ABORTABLE (KIP-890)
	implicitJoinVersion  = 12 // a batch adds its partition to the transaction (KIP-890)
	topicIDVersion       = 13 // KIP-516
)

// The values of a request's acks.
const (
	acksAll    = -1
	acksNone   = 0
	acksLeader = 1
)

// produceCall is one request in flight. Its two stages run one after the other, but complete may run on any goroutine
// during both.
type produceCall struct {
	// These fields are set before the first batch is sent.
	engine *Engine
	env    *request.Env
	conn   *Conn
	rc     *request.Context
	req    *kmsg.ProduceRequest
	img    *metadata.Image
	slots  []produceSlot // one for each batch, in the order of the request

	delayed delayedBatches // The first stage writes it.

	// unsealed points to this call until seal freezes the outcomes for the response, and is nil afterwards. The
	// callbacks of batches reach the call only through this pointer. So a batch that is still in flight after the
	// response does not keep the request in memory, which no memory limit accounts for any more.
	unsealed *atomic.Pointer[produceCall]

	mu sync.Mutex
	// pending is the number of slots that are not finished.
	pending int32
	// done is closed when pending reaches 0. Only the second stage replaces it, and so may read it without mu.
	done chan struct{}
	// routeBroken says that a batch of the latest round has broken its route, and may have to be resent.
	routeBroken bool
	// sealed says that the response is being built, so that further outcomes are ignored.
	sealed bool
}

// produceSlot is one batch.
type produceSlot struct {
	// These fields are set before the batch is first sent.
	topic      *metadata.Topic
	part       *metadata.Partition         // nil if the batch was rejected before it entered a route
	header     [headerBytes]byte           // the original, for a resend: a partition changes the header in place
	validation *partition.ValidationResult // nil unless the topic has schema validation enabled
	sequence   proxy.Sequence

	// These fields are set before each attempt.
	records     []byte // complete sets it to nil unless the batch has broken its route
	leader      proxy.Leader
	incarnation uint32

	// These fields are written under produceCall.mu. The second stage reads them without it once no batch is pending,
	// or the call is sealed.
	finished bool
	outcome  proxy.Outcome
}

// transaction returns the transaction that a batch belongs to, or nil if the batch is not transactional. Kafka allows
// non-transactional batches in a request that has a transactional id.
func (c *produceCall) transaction(records []byte) *partition.Transaction {
	if c.req.TransactionID == nil || !transactional(records) {
		return nil
	}
	return &partition.Transaction{ID: *c.req.TransactionID, Joins: c.rc.Version >= implicitJoinVersion}
}

// Start is the first stage of a request, and owns its records from the call on. It may wait for capacity. It returns
// the second stage, which must be called in the order of the requests. The second stage returns no response for acks=0,
// and an error to close the connection.
func (c *Conn) Start(ctx context.Context, rc *request.Context, req *kmsg.ProduceRequest) func(context.Context) (kmsg.Response, error) {
	batches, bytes := measure(req)
	call := c.newCall(rc, req, batches)

	if !c.produced {
		c.produced = true
		call.awaitQuota(ctx)
	}

	img, outdated := call.env.ImageWith(ctx, rc, call.hasTopics)
	call.img = img

	// The second stage returns these errors, because failing here would drop the responses to earlier requests.
	call.trackUnknownPartitions(outdated)
	if c.unknownParts.closing {
		return func(context.Context) (kmsg.Response, error) { return nil, errMayReorder }
	}
	call.updateEviction()
	if c.evicted {
		return func(context.Context) (kmsg.Response, error) { return nil, errEvicted }
	}

	call.enqueueAll(ctx)
	rc.Quota.Spend(quota.ProduceRate, float64(bytes)) // Rejected batches count too.

	if call.delayed.count > 0 && req.Acks != acksNone {
		c.pipeline.inFlight.Add(1)
	}

	if req.Acks == acksNone {
		// With the first stage's context, the records are written even if the client closes the connection right
		// after them.
		return func(context.Context) (kmsg.Response, error) { return call.finish(ctx) }
	}
	return call.finish
}

// measure returns the number of a request's batches, and their total size.
func measure(req *kmsg.ProduceRequest) (batches, bytes int) {
	for t := range req.Topics {
		partitions := req.Topics[t].Partitions
		batches += len(partitions)
		for p := range partitions {
			bytes += len(partitions[p].Records)
		}
	}
	return batches, bytes
}

func (c *Conn) newCall(rc *request.Context, req *kmsg.ProduceRequest, batches int) *produceCall {
	call := &produceCall{
		engine:   c.engine,
		env:      c.engine.env,
		conn:     c,
		rc:       rc,
		req:      req,
		slots:    make([]produceSlot, batches),
		unsealed: new(atomic.Pointer[produceCall]),
		pending:  int32(batches),
		done:     make(chan struct{}),
	}
	call.unsealed.Store(call)
	return call
}

// findTopic looks up a topic of the request by name or by id, depending on the request's version.
func (c *produceCall) findTopic(img *metadata.Image, rt *kmsg.ProduceRequestTopic) (*metadata.Topic, *kerr.Error) {
	return request.FindTopic(img, c.rc.Version >= topicIDVersion, rt.Topic, rt.TopicID)
}

// hasTopics says whether an image has all partitions of the request.
func (c *produceCall) hasTopics(img *metadata.Image) bool {
	for i := range c.req.Topics {
		rt := &c.req.Topics[i]
		topic, kerror := c.findTopic(img, rt)
		if kerror != nil {
			return false
		}

		for j := range rt.Partitions {
			if _, kerror := request.FindPartition(topic, rt.Partitions[j].Partition); kerror != nil {
				return false
			}
		}
	}
	return true
}

// enqueueAll sends the batches in the order of the request.
func (c *produceCall) enqueueAll(ctx context.Context) {
	if len(c.slots) == 0 {
		close(c.done)
	}

	slot := 0
	for t := range c.req.Topics {
		topic := &c.req.Topics[t]
		for p := range topic.Partitions {
			c.enqueue(ctx, slot, topic, &topic.Partitions[p])
			slot++
		}
	}
}

// enqueue sends batch i for the first time. It waits for capacity, and for earlier failed batches to the same partition
// to be settled. The connection is not read during that time.
func (c *produceCall) enqueue(ctx context.Context, i int, rt *kmsg.ProduceRequestTopic, rp *kmsg.ProduceRequestTopicPartition) {
	records := rp.Records
	rp.Records = nil // They belong to the partition from here on.

	topic, part, kerror := c.resolve(rt, rp.Partition)
	if kerror == nil {
		kerror = c.validate(topic, records)
	}
	if kerror != nil {
		if id := c.req.TransactionID; id != nil && kerror == kerr.UnknownTopicOrPartition {
			c.env.MissingForTransaction(c.rc, *id, rt.Topic, rp.Partition)
		}
		c.complete(i, proxy.Refused(kerror))
		return
	}

	c.engine.metrics.produced.Add(float64(len(records)))
	c.engine.metrics.byCodec.count(records)
	c.rc.Usage.Produced(topic.Name, len(records))

	s := &c.slots[i]
	s.topic = topic
	s.part = part
	s.records = records
	s.sequence = proxy.SequenceOf(records)
	copy(s.header[:], records)

	failure, ok := c.route(ctx, i)
	if !ok {
		c.complete(i, failure)
		return
	}

	err := c.validateSchemas(ctx, s)
	if err != nil {
		c.complete(i, registryUnavailable(err))
		return
	}

	c.send(ctx, i, waitForCapacity)
}

// Offsets in a record batch of version 2. The magic byte is at the same place in every format.
const (
	magicAt      = 16
	attributesAt = 22 // the low byte of the attributes
	headerBytes  = record.BatchOverhead
)

// remaining returns how much of the request's time is left.
func (c *produceCall) remaining() time.Duration {
	timeout := c.engine.cfg.Timeout
	if ms := c.req.TimeoutMillis; ms > 0 {
		// The node responds a little early, because the client may close the connection at its full timeout, and would
		// then resend batches that are already written.
		timeout = min(timeout, time.Duration(ms)*time.Millisecond*9/10)
	}
	return timeout - c.env.Clock.Now().Sub(c.rc.Received)
}
