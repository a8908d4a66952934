package broker

import (
	"context"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// observed shows each answer of another node to a function.
type observed struct {
	Forwarder
	see func(answer []byte)
}

func (o observed) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	answer, err := o.Forwarder.Call(ctx, node, method, body)
	o.see(answer)
	return answer, err
}

// The coordinator sees one group at a time. So the client's node must bound the whole answer.
func TestAForwardedOffsetFetchIsBounded(t *testing.T) {
	const limit, size, groups = 1 << 20, 20 * 4000, 200
	f := newGroupFleet(t, 2)
	f.topic("t", 20)
	n, id := f.nodes[1], idOf(2, "g")
	var received atomic.Int64
	n.b.env.MaxAnswerBytes = limit
	n.b.env.Forwarder = observed{n.b.env.Forwarder, func(a []byte) { received.Add(int64(len(a))) }}
	c := n.dial(t, "one")
	findCoordinator(c, 4, id)
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation, commit.Topics = id, -1, []kmsg.OffsetCommitRequestTopic{{Topic: "t"}}
	named := []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t"}}
	for i := range int32(20) {
		p := kmsg.OffsetCommitRequestTopicPartition{Partition: i, Metadata: kmsg.StringPtr(strings.Repeat("m", 4000))}
		commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, p)
		named[0].Partitions = append(named[0].Partitions, i)
	}
	poll.Until(t, time.Minute, "committed", func() bool {
		return ask[*kmsg.OffsetCommitResponse](c, 8, commit).Topics[0].Partitions[0].ErrorCode == 0
	})
	for name, topics := range map[string][]kmsg.OffsetFetchRequestGroupTopic{"all": nil, "named": named} {
		fetch := func(times int) (held int64, err error) {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Groups = slices.Repeat([]kmsg.OffsetFetchRequestGroup{{Group: id, MemberEpoch: -1, Topics: topics}}, times)
			rc := &request.Context{Key: 9, Version: 8, Mode: request.ListenerConfig{ProxyMode: true}}
			defer n.b.env.ReleaseAbove(rc, 0)
			_, err = handleOffsetFetch(n.b, t.Context(), rc, req)
			return rc.Reserved(), err
		}
		if held, err := fetch(1); err != nil || held < size {
			t.Errorf("%s: %d bytes are counted for an answer of %d: %v", name, held, size, err)
		}
		received.Store(0)
		if _, err := fetch(groups); err == nil || received.Load() > limit+(request.ParallelLookups+1)*2*size {
			t.Errorf("%s: %d bytes were collected with a limit of %d: %v", name, received.Load(), limit, err)
		}
	}
}

// A fetch that keeps a part of a node's answer counts this part only. The empty records of an idle
// partition must not keep the whole answer in memory.
func TestAForwardedFetchLetsGoOfTheRecordsThatItCuts(t *testing.T) {
	f := newFleet(t, 2, stoppedClock, func(_ int32, c *Config) { c.FetchHeldBytes = 12 << 20 })
	topic, n := f.topic("t", 2, 2), f.nodes[1]
	fillPart(t, f, topic, 1, 10, 100_000)
	n.hosted = func(string, int32) bool { return false }
	var whole weak.Pointer[byte]
	n.b.env.Forwarder = observed{n.b.env.Forwarder, func(answer []byte) {
		whole = weak.Make(&answer[0])
		n.b.fetchHeld.Pool(capacity.Peer).Add(2 << 20)
	}}
	req := fetchReq(topic, 0, 0, 0)
	req.SetVersion(12)
	resp, err := handleFetch(n.b, t.Context(), &request.Context{Key: 1, Version: 12, Mode: request.ListenerConfig{ProxyMode: true}}, req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.(request.HeldResponse).Release()
	poll.Until(t, time.Minute, "the node's answer is freed", func() bool { runtime.GC(); return whole.Value() == nil })
}

// peerPort gives the calls of a real transport to a broker, and reports the end of each.
type peerPort struct {
	transport.Handler // nil, because no messages are sent
	b                 *Broker
	answered          chan struct{}
}

func (peerPort) HandleEnvelopes(int32, []transport.Envelope) {}
func (peerPort) HandlePeerUp(int32)                          {}
func (peerPort) HandlePeerDown(int32)                        {}
func (p peerPort) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	defer close(p.answered)
	return p.b.HandleCall(ctx, from, method, body)
}

// gatedWriter writes while its gate is not locked.
type gatedWriter struct {
	io.Writer
	gate *sync.RWMutex
}

func (g gatedWriter) Write(b []byte) (int, error) {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.Writer.Write(b)
}

// gatedLink returns the address of a link to addr, which holds back answers while gate is locked.
func gatedLink(t *testing.T, addr string, gate *sync.RWMutex) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", addr)
			if err != nil {
				in.Close()
				continue
			}
			wg.Go(func() { io.Copy(out, in); out.Close() })
			wg.Go(func() { io.Copy(gatedWriter{in, gate}, out); in.Close() })
		}
	})
	return l.Addr().String()
}

// Consumers that catch up ask for records faster than a link carries them. The answers that wait
// for the link take the memory of the leader's node.
func TestRecordsForAnotherNodeCountUntilTheyAreSent(t *testing.T) {
	const batches, size = 10, 1_000_000 // more than a stream may send unconfirmed
	f := newFleet(t, 2, stoppedClock, func(_ int32, c *Config) { c.FetchHeldBytes = 1 << 30 })
	topic, front, leader := f.topic("t", 1, 2), f.nodes[1], f.nodes[2].b
	fillPart(t, f, topic, 0, batches, size)
	front.hosted = func(string, int32) bool { return false }
	config := func(id int32) transport.Config {
		return transport.Config{
			NodeID: id, Dir: uuid.New(), Listen: "127.0.0.1:0", ClusterID: func() string { return "c" },
			DialTimeout: time.Hour, CallTimeout: time.Hour, KeepaliveTime: time.Hour, KeepaliveTimeout: time.Hour,
			Logger: slog.New(slog.DiscardHandler),
		}
	}
	port := peerPort{b: leader, answered: make(chan struct{})}
	srv, err := transport.NewServer(config(2), port)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.Close()
	peers := transport.NewClient(config(1), port)
	defer peers.Close()
	var gate sync.RWMutex
	if err := peers.AddPeer(2, gatedLink(t, srv.Addr().String(), &gate)); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "connected", func() bool { return peers.Connected(2) })
	front.b.env.Forwarder = undated{peers}

	c, req := front.dial(t, "one"), fetchReq(topic, 0, 0)
	req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 20<<20, 20<<20
	gate.Lock()
	corr := c.send(12, req)
	<-port.answered
	if held := leader.fetchHeld.InUse(); held < batches*size {
		t.Errorf("%d bytes are counted while %d wait for the link", held, batches*size)
	}
	gate.Unlock()
	if got := sizes(recv[*kmsg.FetchResponse](c, corr, req)); got[0] < batches*size {
		t.Errorf("%d bytes have arrived", got[0])
	}
	poll.Until(t, time.Minute, "given back", func() bool { return leader.fetchHeld.InUse() == 0 })
}

// undated calls without the deadline of a stopped clock.
type undated struct{ Forwarder }

func (u undated) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	return u.Forwarder.Call(context.WithoutCancel(ctx), node, method, body)
}
