package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// fault is what happens to the requests of one kind. It may wait, and may return an error.
type fault func(ctx context.Context) error

func takes(d time.Duration) fault {
	return func(ctx context.Context) error { return clock.Sleep(ctx, clock.System{}, d) }
}

func fails(context.Context) error { return objstore.ErrRefused }

// ignoresItsDeadline is a request that waits for credentials, for example.
func ignoresItsDeadline(context.Context) error {
	time.Sleep(10 * time.Second)
	return nil
}

// nodeStore is one node's way to a shared bucket.
type nodeStore struct {
	objstore.Store
	objects          *sync.Map
	put, get, delete atomic.Value // of type fault
	putRate          atomic.Int64 // in bytes a second; 0 is unlimited
	corrupts         atomic.Bool
	// storesLate is how long after a failed upload its object appears all the same. With 0, it never does.
	storesLate atomic.Int64
}

func (s *nodeStore) Put(ctx context.Context, key string, data []byte) error {
	if rate := s.putRate.Load(); rate > 0 {
		if err := takes(time.Duration(len(data)) * time.Second / time.Duration(rate))(ctx); err != nil {
			return err
		}
	}

	data = bytes.Clone(data)
	err := s.put.Load().(fault)(ctx)
	if err == nil {
		s.objects.Store(key, data)
	} else if delay := s.storesLate.Load(); delay > 0 {
		time.AfterFunc(time.Duration(delay), func() { s.objects.Store(key, data) })
	}
	return err
}

func (s *nodeStore) Get(ctx context.Context, key string, from, size int64) ([]byte, error) {
	if err := s.get.Load().(fault)(ctx); err != nil {
		return nil, err
	}
	data, exists := s.objects.Load(key)
	if !exists {
		return nil, objstore.ErrMissing
	}

	part := bytes.Clone(data.([]byte)[from : from+size])
	if s.corrupts.Load() {
		part[size/2]++
	}
	return part, nil
}

func (s *nodeStore) Delete(ctx context.Context, key string) error {
	err := s.delete.Load().(fault)(ctx)
	if err == nil {
		s.objects.Delete(key)
	}
	return err
}

func (s *nodeStore) heal() {
	s.put.Store(takes(200 * time.Millisecond))
	s.get.Store(takes(100 * time.Millisecond))
	s.delete.Store(takes(20 * time.Millisecond))
	s.corrupts.Store(false)
}

// cluster is the leader 0 and the followers 1 and 2, in a synctest bubble. A released batch is appended at once.
type cluster struct {
	*testing.T
	services [3]*Service
	muxes    [3]*rpc.Mux
	stores   [3]*nodeStore
	objects  sync.Map
	stop     func()

	mu        sync.Mutex
	sent      int
	released  []int
	latencies []time.Duration
	dropped   int
}

const testGroup = 7

func startCluster(t *testing.T, memory int64) *cluster {
	c := &cluster{T: t}
	for node := range c.services {
		c.stores[node] = &nodeStore{objects: &c.objects}
		c.stores[node].heal()
		c.services[node] = New(Config{
			Node: int32(node), Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Store: c.stores[node], Peers: c,
			Followers:    func(uint64) []int32 { return []int32{1, 2} },
			Applies:      func(uint64, int32) bool { return true },
			Live:         func(int32) bool { return true },
			UploadMemory: memory, DownloadMemory: memory, Limits: DefaultLimits,
		})
		c.muxes[node] = rpc.NewMux(nil)
		c.services[node].Register(c.muxes[node])
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, s := range c.services {
		running.Go(func() { s.Run(ctx) })
	}
	c.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(c.stop)

	time.Sleep(time.Second) // The first probe succeeds.
	return c
}

// Call implements rpc.Caller.
func (c *cluster) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	return c.muxes[node].HandleCall(ctx, 0, method, body)
}

// produce offers the leader a batch of 20 kB every 10 ms, as the partition does.
func (c *cluster) produce(length time.Duration) {
	for range length / (10 * time.Millisecond) {
		number := c.sent
		c.sent++
		batch := batchOf(bytes.Repeat(fmt.Appendf(nil, "%10d", number), 2000))
		arrived := time.Now()
		release := func() { c.append(number, batch, time.Since(arrived)) }

		held := c.services[0].Hold(testGroup, batch, release)
		if !held {
			release()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (c *cluster) append(number int, batch []byte, latency time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = append(c.released, number)
	c.latencies = append(c.latencies, latency)

	batch[0]++ // The partition sets the offset.
	for _, node := range []int32{1, 2} {
		env := transport.Envelope{Kind: transport.KindRaft, Group: testGroup,
			Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Data: batch}}}}
		sent := c.services[0].Replace(node, env)
		if sent.Kind == transport.KindRaft {
			continue
		}

		expanded, ok := c.services[node].Expand(0, sent)
		if !ok {
			c.dropped++
		} else if !bytes.Equal(expanded.Raft.Entries[0].Data, batch) {
			c.Errorf("node %d got another batch than %d", node, number)
		}
		if again := c.services[0].Replace(node, env); again.Kind != transport.KindRaft {
			c.Errorf("the retransmission of batch %d has a reference", number)
		}
		c.services[0].Counters.DirectBytes.Add(-int64(len(batch))) // The tests measure only first transmissions.
	}
}

// measure produces for two seconds, and returns the longest latency and the share of bytes that were sent directly.
func (c *cluster) measure() (longest time.Duration, direct float64) {
	counters := &c.services[0].Counters
	directBefore := counters.DirectBytes.Load()
	bucketBefore := counters.BucketBytes.Load()
	c.mu.Lock()
	first := len(c.latencies)
	c.mu.Unlock()

	c.produce(2 * time.Second)

	c.mu.Lock()
	defer c.mu.Unlock()
	directBytes := float64(counters.DirectBytes.Load() - directBefore)
	return slices.Max(c.latencies[first:]), directBytes / (directBytes + float64(counters.BucketBytes.Load()-bucketBefore))
}

// checkEnd checks that every batch was released once and in time, and that no memory is left.
func (c *cluster) checkEnd() {
	time.Sleep(30 * time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()

	slices.Sort(c.released)
	if len(c.released) != c.sent || len(slices.Compact(c.released)) != c.sent {
		c.Errorf("of %d batches, these were released: %v", c.sent, c.released)
	}
	if longest := slices.Max(c.latencies); longest > DefaultLimits.GatherTime+DefaultLimits.TransferTime || c.dropped > 0 {
		c.Errorf("a batch has waited for %v, and %d appends were dropped", longest, c.dropped)
	}
	for node, s := range c.services {
		if s.memory.InUse() != 0 || s.downloads.memory.InUse() != 0 {
			c.Errorf("node %d has kept %d and %d bytes", node, s.memory.InUse(), s.downloads.memory.InUse())
		}
	}
}

func TestNoFaultOfTheBucketLosesOrBlocksABatch(t *testing.T) {
	const usual = 550 * time.Millisecond
	uploadsFail := func(s Status) bool { return s.Uploads != nil }
	followersFail := func(count int) func(Status) bool { return func(s Status) bool { return len(s.Followers) == count } }

	for name, f := range map[string]struct {
		inject func(*cluster)
		// These are expected from five seconds after the fault's beginning on.
		latency  time.Duration
		direct   float64
		reported func(Status) bool
	}{
		"uploads hang":             {func(c *cluster) { c.stores[0].put.Store(takes(time.Hour)) }, 0, 1, uploadsFail},
		"uploads fail":             {func(c *cluster) { c.stores[0].put.Store(fault(fails)) }, 0, 1, uploadsFail},
		"uploads ignore deadlines": {func(c *cluster) { c.stores[0].put.Store(fault(ignoresItsDeadline)) }, 0, 1, uploadsFail},
		"one follower is slow":     {func(c *cluster) { c.stores[1].get.Store(takes(3 * time.Second)) }, usual, 0.5, followersFail(1)},
		"one follower is refused":  {func(c *cluster) { c.stores[2].get.Store(fault(fails)) }, usual, 0.5, followersFail(1)},
		"one gets other bytes":     {func(c *cluster) { c.stores[2].corrupts.Store(true) }, usual, 0.5, followersFail(1)},
		"all downloads hang": {func(c *cluster) {
			c.stores[1].get.Store(takes(time.Hour))
			c.stores[2].get.Store(takes(time.Hour))
		}, 0, 1, followersFail(2)},
		"deletions hang": {func(c *cluster) { c.stores[0].delete.Store(takes(time.Hour)) }, usual, 0,
			func(s Status) bool { return s.Deletions != nil }},
		"deletions fail": {func(c *cluster) { c.stores[0].delete.Store(fault(fails)) }, usual, 0,
			func(s Status) bool { return errors.Is(s.Deletions, objstore.ErrRefused) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 8<<20)
				check := func(when string, latency time.Duration, direct float64) {
					gotLatency, gotDirect := c.measure()
					if gotLatency > latency || gotDirect < direct || gotDirect > direct+0.01 {
						t.Errorf("%s, a batch waits for up to %v, and %.2f of the bytes go directly", when, gotLatency, gotDirect)
					}
				}
				check("before the fault", usual, 0)

				f.inject(c)
				c.produce(5 * time.Second)
				check("during the fault", f.latency, f.direct)
				if status := c.services[0].Status(); !f.reported(status) {
					t.Errorf("the status is %+v", status)
				}

				for _, s := range c.stores {
					s.heal()
				}
				c.produce(20 * time.Second)
				check("after the fault", usual, 0)
				c.checkEnd()
			})
		})
	}
}

func TestWithoutMemoryBatchesGoDirectly(t *testing.T) {
	for _, memory := range []int64{1, 300 << 10, 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, memory)
			if _, direct := c.measure(); direct < 0.1 {
				t.Errorf("with %d bytes, only %.2f of the bytes go directly", memory, direct)
			}
			c.checkEnd()
		})
	}
}

func TestAStopReleasesEveryBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		c.produce(400 * time.Millisecond)
		c.stop()
		c.produce(100 * time.Millisecond)

		if len(c.released) != c.sent {
			t.Errorf("of %d batches, these were released: %v", c.sent, c.released)
		}
	})
}

func TestARequestWithAShortTimeoutIsNotHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := startCluster(t, 64<<20).services[0]
		if leader.Accepts(testGroup, 1, time.Second) || !leader.Accepts(testGroup, 1, 1800*time.Millisecond) {
			t.Error("only a request that outlasts the longest wait may be held")
		}
	})
}
