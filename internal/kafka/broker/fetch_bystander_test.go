package broker

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func spoolOf(t *testing.T, bytes int64) *spool.Spool {
	return spool.New(spool.Config{Dir: t.TempDir(), MaxBytes: bytes, CheckDisk: func(int64) error { return nil }})
}

// unreadResponse is the response to a request on a connection of its own, whose client has not read it.
type unreadResponse struct {
	parts   []payload.Part
	release func()
	err     error
}

// respondTo runs a request of a version without tagged fields. The caller must release the response.
func respondTo(t *testing.T, b *Broker, listener string, req kmsg.Request) (r unreadResponse) {
	_, begin, _, closed := b.Connect(auth.Connection{Listener: listener})
	t.Cleanup(closed)

	finish, _, err := begin(t.Context(), req.Key(), req.GetVersion(), req.AppendTo([]byte{0xff, 0xff}))
	if err != nil {
		return unreadResponse{err: err}
	}
	r.parts, r.release, r.err = finish(t.Context())
	return r
}

// waitsForMemory sends a fetch on a new connection, and reports whether it has to wait for the memory of its records.
// Otherwise its response stays unread until the test ends.
func waitsForMemory(t *testing.T, b *Broker, listener string, req *kmsg.FetchRequest) bool {
	t.Helper()
	req.SetVersion(11)

	var r unreadResponse
	var answered atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		r = respondTo(t, b, listener, req)
		answered.Store(true)
	}()

	poll.Until(t, time.Minute, "it is answered, or waits", func() bool { return answered.Load() || b.fetchHeld.Waiting() > 0 })
	t.Cleanup(func() {
		<-done
		if r.release != nil {
			r.release()
		}
	})
	if answered.Load() && r.err != nil {
		t.Fatal(r.err)
	}
	return !answered.Load()
}

// countedCalls counts the calls that have returned.
type countedCalls struct {
	Forwarder
	returned *atomic.Int64
}

func (c countedCalls) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	defer c.returned.Add(1)
	return c.Forwarder.Call(ctx, node, method, body)
}

// Behind a single endpoint, node 3 hangs. Consumers that read from the nodes 2 and 3 wait for it, but a consumer that
// reads only from node 2 has no reason to.
func TestFetchesThatWaitForAHungNodeDelayNoOtherConsumer(t *testing.T) {
	const consumers = 10
	open := make(chan struct{})
	defer close(open)

	var returned atomic.Int64
	f := newFleet(t, 3, stoppedClock, withRecordMemory, func(_ int32, c *Config) {
		c.Forwarder = countedCalls{slow{c.Forwarder, 3, open}, &returned}
		c.Spool = spoolOf(t, 1<<30)
	})
	n := f.nodes[1]
	n.hosted = func(string, int32) bool { return false }
	wide := f.topic("wide", 3)
	other := f.topic("other", 1, 2)
	fillPart(t, f, wide, 1, 1, 900_000)
	fillPart(t, f, other, 0, 1, 900_000)

	req := fetchReq(wide, 500, 0, 0, 0)
	req.Topics[0].Partitions = req.Topics[0].Partitions[1:] // those of the nodes 2 and 3
	for range consumers {
		n.dial(t, "one").send(12, req)
	}
	poll.Until(t, time.Minute, "node 2 has answered all", func() bool { return returned.Load() >= consumers })

	for range consumers { // The fetches above may still be taking their answers.
		if waitsForMemory(t, n.b, "one", fetchReq(other, 500, 0)) {
			t.Fatalf("the bystander waits for memory, of which the fetches that wait for node 3 hold %d bytes", n.b.fetchHeld.InUse())
		}
	}
}

// Each slow consumer has one batch in memory, and fifteen in files. The spool has room for all batches that are in memory
// three times over.
func TestRecordsInFilesDoNotUseUpTheSpool(t *testing.T) {
	const partitions, consumers, batchBytes = 16, 20, 1_000_000
	f := newFleet(t, 1, stoppedClock, withRecordMemory, func(_ int32, c *Config) { c.Spool = spoolOf(t, 3*consumers*batchBytes) })
	b := f.nodes[1].b
	topic := f.topic("t", partitions)
	for i := range int32(partitions) {
		fillPart(t, f, topic, i, 1, batchBytes)
	}
	f.part("t", 0).inMemory = true

	for i := range consumers {
		if waitsForMemory(t, b, "PLAINTEXT", fetchReq(topic, 0, make([]int64, partitions)...)) {
			t.Fatalf("a consumer waits for %d slow ones, whose responses took %d bytes of the spool", i, b.cfg.Spool.Total())
		}
	}
}

// Other clients get large responses meanwhile, whose buffers are reused.
func TestAnUnreadFetchResponseKeepsNoLargeBuffer(t *testing.T) {
	const consumers, allowedEach = 30, 256 << 10
	f := newFleet(t, 1, withRecordMemory)
	b := f.nodes[1].b
	topic := f.topic("t", 1)
	fillPart(t, f, topic, 0, 1, 40_000)

	fetch := fetchReq(topic, 0, 0)
	fetch.SetVersion(11)
	large := &kmsg.DescribeConfigsRequest{Version: 3, IncludeDocumentation: true}
	for i := range 300 {
		name := fmt.Sprint("t", i)
		f.topic(name, 1)
		large.Resources = append(large.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}

	liveBytes := func() int64 {
		runtime.GC()
		runtime.GC() // The first one only moves the buffers of a sync.Pool aside.
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	before := liveBytes()
	largeBytes := 0
	for range consumers {
		read := respondTo(t, b, "PLAINTEXT", large)
		if read.err != nil {
			t.Fatal(read.err)
		}
		largeBytes = bytesOf(read.parts)
		read.release()

		unread := respondTo(t, b, "PLAINTEXT", fetch)
		if unread.err != nil {
			t.Fatal(unread.err)
		}
		defer unread.release()
	}

	if each := (liveBytes() - before) / consumers; each > allowedEach {
		t.Errorf("beside responses of %d bytes, each unread fetch response holds %d bytes, and the budgets count %d in all",
			largeBytes, each, b.fetchHeld.InUse()+b.env.Answers.InUse())
	}
}
