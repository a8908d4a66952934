package broker

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// recordMemory is the memory for records in these tests.
const recordMemory = 48 << 20

func withRecordMemory(_ int32, c *Config) { c.FetchHeldBytes = recordMemory }

// exhaust takes all memory of the connections with a pace, and returns their pool.
func exhaust(n *fleetNode, pace capacity.Pace) *capacity.Limit {
	pool := n.b.fetchHeld.Pool(pace)
	pool.Add(pool.Size())
	return pool
}

func sum(sizes []int) (n int) {
	for _, size := range sizes {
		n += size
	}
	return n
}

// fetchHolding returns the response to a fetch, which a slow client has yet to read, and the bytes that are in memory
// and in files.
func fetchHolding(t *testing.T, b *Broker, req *kmsg.FetchRequest) (resp request.HeldResponse, inMemory, inFiles int) {
	t.Helper()
	req.Version = 12
	resp = b.fetches.Fetch(t.Context(), &request.Context{Key: 1, Version: 12, Reader: &capacity.Reader{}}, req)
	resp.SetVersion(12)

	_, parts := resp.AppendParts(nil)
	for i := range parts {
		inMemory += len(parts[i].Bytes)
		inFiles += parts[i].Len() - len(parts[i].Bytes)
	}
	return resp, inMemory, inFiles
}

// However its records are spread over partitions, a response holds a fixed amount of them, and needs no shared memory.
func TestAResponseLeavesItsRecordsInTheirFiles(t *testing.T) {
	for _, c := range []struct{ partitions, batches, bytes int }{{1, 1, 8 << 20}, {8, 2, 500 << 10}, {200, 2, 10_000}, {500, 1, 1000}} {
		f := newFleet(t, 1, withRecordMemory)
		topic := f.topic("t", int32(c.partitions))
		for i := range int32(c.partitions) {
			fillPart(t, f, topic, i, c.batches, c.bytes)
		}
		n := f.nodes[1]
		exhaust(n, capacity.Unknown)
		before := n.b.fetchHeld.InUse()

		resp, inMemory, inFiles := fetchHolding(t, n.b, fetchReq(topic, 0, make([]int64, c.partitions)...))
		const perPartition = 50
		if inMemory > 64<<10+perPartition*c.partitions+100 || inMemory+inFiles < c.partitions*c.batches*c.bytes || n.b.fetchHeld.InUse() != before {
			t.Errorf("%+v: %d bytes in memory, %d in files", c, inMemory, inFiles)
		}

		resp.Release()
		for i := range int32(c.partitions) {
			if _, spans := f.part("t", i).counts(); spans != 0 {
				t.Fatalf("%+v: partition %d has %d spans left", c, i, spans)
			}
		}
	}
}

// A consumer with fetch.min.bytes holds no records while it waits, and each partition is read once.
func TestAWaitingFetchReadsOnce(t *testing.T) {
	for _, listener := range []string{"PLAINTEXT", "one"} {
		f := newFleet(t, 2, stoppedClock, withRecordMemory)
		leader := map[string]int32{"PLAINTEXT": 1, "one": 2}[listener]
		topic := f.topic("t", 2, leader)
		n := f.nodes[1]
		n.hosted = func(string, int32) bool { return leader == 1 }
		fillPart(t, f, topic, 0, 1, 200_000)

		c := n.dial(t, listener)
		req := fetchReq(topic, 60_000, 0, 0)
		req.MinBytes = 700_000
		corr := c.send(12, req)

		d := f.part("t", 1)
		for range 5 {
			poll.Until(t, time.Minute, "it waits", func() bool { return d.watchers.Len() == 1 })
			if held := n.b.fetchHeld.InUse() + f.nodes[2].b.fetchHeld.InUse(); held != 0 {
				t.Fatalf("%s: the waiting fetch holds %d bytes", listener, held)
			}
			fillPart(t, f, topic, 1, 1, 100_000)
		}

		got := sizes(recv[*kmsg.FetchResponse](c, corr, req))
		if reads, _ := d.counts(); reads != 1 || sum(got) < 700_000 {
			t.Errorf("%s: %d reads for %v bytes", listener, reads, got)
		}
	}
}

// A batch above its partition's limit leaves nothing out, so it is no reason to respond early.
func TestAWaitingFetchWaitsBesideOneOversizedBatch(t *testing.T) {
	f := newFleet(t, 1, stoppedClock)
	topic := f.topic("t", 1)
	fillPart(t, f, topic, 0, 1, 500)

	req := fetchReq(topic, 60_000, 0)
	req.MinBytes = 4000
	req.Topics[0].Partitions[0].PartitionMaxBytes = 300
	f.nodes[1].dial(t).send(12, req)

	d := f.part("t", 0)
	poll.Until(t, time.Minute, "it waits", func() bool { return d.watchers.Len() == 1 })
}

// The records that were too few are sent when the wait is over, also if another node has them.
func TestAWaitingFetchEndsWithWhatThereIs(t *testing.T) {
	f := newFleet(t, 2, withRecordMemory)
	topic := f.topic("t", 2)
	f.nodes[1].hosted = func(_ string, index int32) bool { return index == 0 }
	fillPart(t, f, topic, 0, 1, 100)
	fillPart(t, f, topic, 1, 1, 100)

	req := fetchReq(topic, 20, 0, 0)
	req.MinBytes = 100_000
	if got := sizes(ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), 12, req)); slices.Contains(got, 0) {
		t.Errorf("bytes of the partitions: %v", got)
	}
}

// inMemoryCases are the ways in which records of the topic t on node 1 can't stay in a file.
var inMemoryCases = map[string]func(t *testing.T) (f *fleet, listener string){
	"in object storage": func(t *testing.T) (*fleet, string) {
		f := newFleet(t, 1, stoppedClock, withRecordMemory)
		f.topic("t", 3)
		for i := range int32(3) {
			f.part("t", i).inMemory = true
		}
		return f, "PLAINTEXT"
	},
	"on another node": func(t *testing.T) (*fleet, string) {
		f := newFleet(t, 2, stoppedClock, withRecordMemory)
		f.topic("t", 3, 2)
		f.nodes[1].hosted = func(string, int32) bool { return false }
		return f, "one"
	},
}

func TestResponsesInMemoryShrinkInsteadOfWaiting(t *testing.T) {
	for name, setUp := range inMemoryCases {
		f, listener := setUp(t)
		n, topic := f.nodes[1], f.img.Topics.At("t")
		for i := range int32(3) {
			fillPart(t, f, topic, i, 50, 10_000)
		}
		req := fetchReq(topic, 0, 0, 0, 0)

		if got := sum(sizes(ask[*kmsg.FetchResponse](n.dial(t, listener), 12, req))); got < 1<<20 {
			t.Errorf("%s: %d bytes while all memory is free", name, got)
		}
		poll.Until(t, time.Minute, "given back", func() bool { return n.b.fetchHeld.InUse() == 0 })

		exhaust(n, capacity.Unknown)
		got := sum(sizes(ask[*kmsg.FetchResponse](n.dial(t, listener), 12, req)))
		if got < capacity.UnreservedBytes/2 || got > capacity.UnreservedBytes {
			t.Errorf("%s: %d bytes while others hold all memory", name, got)
		}
	}
}

// Batches can't shrink. Their responses leave the memory instead, so that no number of slow clients makes another wait.
func TestUnreadLargeBatchesDelayNobody(t *testing.T) {
	for name, setUp := range inMemoryCases {
		f, listener := setUp(t)
		n, topic := f.nodes[1], f.img.Topics.At("t")
		n.b.cfg.Spool = spoolOf(t, 1<<30)
		fillPart(t, f, topic, 0, 1, 1_000_000)
		f.part("t", 1).inMemory = false
		fillPart(t, f, topic, 1, 1, 100_000)

		req := fetchReq(topic, 0, 0, 0)
		req.SetVersion(11)
		var unread [][]payload.Part
		for range 20 {
			r := respondTo(t, n.b, listener, req) // The clock stands still, so a wait would never end.
			if r.err != nil {
				t.Fatal(r.err)
			}
			defer r.release()
			unread = append(unread, r.parts)
		}

		for _, parts := range unread {
			var body []byte
			var err error
			for i := 0; i < len(parts) && err == nil; i++ {
				body, err = parts[i].AppendTo(body)
			}

			resp := kmsg.FetchResponse{Version: 11}
			err = errors.Join(err, resp.ReadFrom(body))
			if err != nil || !bytes.Equal(firstFetched(t, &resp).RecordBatches, f.part("t", 0).batches[0]) {
				t.Fatalf("%s: a response has changed: %v", name, err)
			}
		}
	}
}

// These nodes have no spool.
func TestALargeBatchWaitsOnlyForConnectionsOfItsPace(t *testing.T) {
	for name, setUp := range inMemoryCases {
		f, listener := setUp(t)
		n, topic := f.nodes[1], f.img.Topics.At("t")
		fillPart(t, f, topic, 0, 1, 4<<20)
		fillPart(t, f, topic, 1, 1, 100)
		req := fetchReq(topic, 0, 0, 0)

		established := n.dial(t, listener)
		ask[*kmsg.FetchResponse](established, 12, req)
		poll.Until(t, time.Minute, "given back", func() bool { return n.b.fetchHeld.InUse() == 0 })
		exhaust(n, capacity.Slow)
		pool := exhaust(n, capacity.Unknown)

		newcomer := n.dial(t, listener)
		corr := newcomer.send(12, req)
		poll.Until(t, time.Minute, "the newcomer waits without memory", func() bool { return pool.Waiting() == 1 && pool.InUse() == pool.Size() })
		if got := sizes(ask[*kmsg.FetchResponse](established, 12, req)); got[0] < 4<<20 {
			t.Errorf("%s: a quick connection got %v", name, got)
		}

		pool.Release(pool.Size() / 4) // The batch is larger than this.
		if got := sizes(recv[*kmsg.FetchResponse](newcomer, corr, req)); got[0] < 4<<20 {
			t.Errorf("%s: after some memory was released: %v", name, got)
		}
		poll.Until(t, time.Minute, "given back", func() bool { return pool.InUse() == pool.Size()/4*3 })
	}
}

func TestAFetchWithoutMemoryForALargeBatchGetsItsOtherPartitions(t *testing.T) {
	for name, setUp := range inMemoryCases {
		f, listener := setUp(t)
		n, topic := f.nodes[1], f.img.Topics.At("t")
		fillPart(t, f, topic, 0, 1, 1<<20)
		fillPart(t, f, topic, 1, 1, 100)
		pool := exhaust(n, capacity.Unknown)

		c, req := n.dial(t, listener), fetchReq(topic, 0, 0, 0)
		corr := c.send(12, req)
		poll.Until(t, time.Minute, "it waits", func() bool { return pool.Waiting() == 1 })
		poll.Until(t, time.Minute, "it gives up", func() bool {
			n.b.env.Clock.(*clock.Sim).Advance(request.FetchMemoryTimeout)
			return pool.Waiting() == 0
		})

		resp := recv[*kmsg.FetchResponse](c, corr, req)
		if got := sizes(resp); got[0] != 0 || name != "on another node" && got[1] == 0 || firstFetched(t, resp).HighWatermark != 1 {
			t.Errorf("%s: %v bytes, %+v", name, got, firstFetched(t, resp))
		}
	}
}

// meanwhile calls a function while each call is under way.
type meanwhile struct {
	Forwarder
	do func()
}

func (m meanwhile) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	m.do()
	return m.Forwarder.Call(ctx, node, method, body)
}

// Fetches that ask at the same time all see the same free memory, and the first answers take it.
func TestAForwardedFetchKeepsToTheMemoryThatIsLeftWhenItsAnswerComes(t *testing.T) {
	f, listener := inMemoryCases["on another node"](t)
	n, topic := f.nodes[1], f.img.Topics.At("t")
	fillPart(t, f, topic, 0, 50, 10_000)
	n.b.env.Forwarder = meanwhile{n.b.env.Forwarder, func() { exhaust(n, capacity.Unknown) }}

	if got := sum(sizes(ask[*kmsg.FetchResponse](n.dial(t, listener), 12, fetchReq(topic, 0, 0)))); got == 0 || got > capacity.UnreservedBytes {
		t.Errorf("%d bytes", got)
	}
}

// Nodes that forward to each other would otherwise wait for each other's memory.
func TestANodeServesItsPeersWhileItsClientsHoldAllMemory(t *testing.T) {
	f, listener := inMemoryCases["on another node"](t)
	topic := f.img.Topics.At("t")
	fillPart(t, f, topic, 0, 1, 1<<20)
	for _, pace := range []capacity.Pace{capacity.Unknown, capacity.Slow, capacity.Quick} {
		exhaust(f.nodes[2], pace)
	}

	if got := sum(sizes(ask[*kmsg.FetchResponse](f.nodes[1].dial(t, listener), 12, fetchReq(topic, 0, 0)))); got < 1<<20 {
		t.Errorf("%d bytes", got)
	}
}

// slow holds back the calls to one node until open is closed.
type slow struct {
	Forwarder
	node int32
	open chan struct{}
}

func (s slow) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if node == s.node {
		select {
		case <-s.open:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return s.Forwarder.Call(ctx, node, method, body)
}

// Clients and sessions put the partitions first that got no records. So no partition starves as
// long as scarce memory goes to the first partition with records, however slow its node is.
func TestScarceMemoryGoesToTheFirstPartitionWithRecords(t *testing.T) {
	open := make(chan struct{})
	f := newFleet(t, 3, stoppedClock, withRecordMemory, func(_ int32, c *Config) { c.Forwarder = slow{c.Forwarder, 3, open} })
	topic, n := f.topic("t", 3), f.nodes[1]
	fillPart(t, f, topic, 1, 1, 900_000)
	fillPart(t, f, topic, 2, 1, 900_000)
	n.hosted = func(string, int32) bool { return false }

	c, req := n.dial(t, "one"), fetchReq(topic, 0, 0, 0, 0)
	req.Topics[0].Partitions = req.Topics[0].Partitions[1:]
	slices.Reverse(req.Topics[0].Partitions) // those of the nodes 3 and 2
	corr := c.send(12, req)
	poll.Until(t, time.Minute, "the records of node 2 are held", func() bool { return n.b.fetchHeld.InUse() > 0 })

	close(open)
	if got := sizes(recv[*kmsg.FetchResponse](c, corr, req)); got[0] == 0 || got[1] != 0 {
		t.Errorf("bytes of the partitions: %d", got)
	}
	poll.Until(t, time.Minute, "given back", func() bool { return n.b.fetchHeld.InUse() == 0 })
}
