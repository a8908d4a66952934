package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestRaftClientConnection(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	if a.cl.Connected(2) || len(a.cl.Peers()) != 0 {
		t.Fatal("connected to a peer that was never added")
	}
	a.connect(b)
	if got := a.cl.Peers(); !slices.Equal(got, []int32{2}) {
		t.Fatalf("peers %v", got)
	}
	poll.Until(t, bound, "the handler hears of it", func() bool { return a.rec.history() == "up 2" })
	if s := a.cl.peerStates(); len(s) != 1 || !s[0].connected || s[0].addr != b.addr() || s[0].lastError != "" {
		t.Fatalf("states %+v", s)
	}
	a.cl.RemovePeer(2)
	poll.Until(t, bound, "removed", func() bool { return a.rec.history() == "up 2, down 2" })
	if a.cl.Connected(2) || len(a.cl.Peers()) != 0 {
		t.Fatal("still a peer after RemovePeer")
	}
	for _, bad := range []struct {
		id   int32
		addr string
	}{{-1, "x:1"}, {-3, "x:1"}, {3, ""}, {1, "x:1"}} {
		if err := a.cl.AddPeer(bad.id, bad.addr); err == nil {
			t.Errorf("AddPeer(%d, %q) was accepted", bad.id, bad.addr)
		}
	}
}

func TestRaftClientClone(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	var dials atomic.Int32
	cfg := a.cfg
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		dials.Add(1)
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
	first := NewClient(cfg, a.rec)
	second := first.Clone()
	third := second.Clone()
	if err := second.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "the clones share a peer", func() bool { return first.Connected(2) && third.Connected(2) })
	poll.Until(t, bound, "the peer's other streams have dialled too", func() bool { return dials.Load() >= 3 })
	first.Close()
	first.Close() // A second Close must not release the pool for another clone.
	first.Send(2, heartbeat(1, 2, 3))
	if err := first.AddPeer(3, "127.0.0.1:1"); err == nil {
		t.Error("a closed handle added a peer")
	}
	if _, err := first.Call(t.Context(), 2, 1, nil); err == nil {
		t.Error("a closed handle made a call")
	}
	second.Close()
	if c := second.Clone(); c.AddPeer(3, "127.0.0.1:1") == nil {
		t.Error("a clone of a closed handle works")
	}
	third.Send(2, heartbeat(9, 2, 3))
	poll.Until(t, bound, "the last clone still sends", func() bool { return len(b.rec.received()) == 1 })
	if got := b.rec.received()[0].Group; got != 9 {
		t.Errorf("received group %d: a closed handle sent", got)
	}
	third.Close()
	if third.Connected(2) {
		t.Error("connected after the last clone was closed")
	}
	if n := dials.Load(); n != 3 {
		t.Errorf("%d connections for one peer and three streams", n)
	}
}

func TestTwoNodeMessagePassing(t *testing.T) {
	a, b := newNode(t, 1).started(), newNode(t, 2).started()
	a.connect(b)
	b.connect(a)
	want := sampleEnvelopes()
	for _, e := range want {
		a.cl.Send(2, e)
		b.cl.Send(1, e)
	}
	for _, n := range []*testNode{a, b} {
		poll.Until(t, bound, "everything arrives", func() bool { return len(n.rec.received()) == len(want) })
		other := 3 - n.cfg.NodeID
		if from := n.rec.froms; slices.ContainsFunc(from, func(id int32) bool { return id != other }) {
			t.Errorf("node %d: messages from %v", n.cfg.NodeID, from)
		}
		got := n.rec.received()
		var bulk, control []Envelope // each stream keeps its own order
		for _, e := range got {
			if e.isBulk() {
				bulk = append(bulk, e)
			} else {
				control = append(control, e)
			}
		}
		var wantBulk, wantControl []Envelope
		for _, e := range want {
			if e.isBulk() {
				wantBulk = append(wantBulk, e)
			} else {
				wantControl = append(wantControl, e)
			}
		}
		if !sameEnvelopes(bulk, wantBulk) || !sameEnvelopes(control, wantControl) {
			t.Errorf("node %d received something else", n.cfg.NodeID)
		}
		if d := n.rec.dropped(); len(d) != 0 {
			t.Errorf("node %d: drops %v", n.cfg.NodeID, d)
		}
	}
}

func TestLargeEntriesPass(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	data := bytes.Repeat([]byte("0123456789abcdef"), 1<<20)
	a.cl.Send(2, appendMsg(4, 2, 7, data))
	poll.Until(t, bound, "16 MiB arrive", func() bool { return len(b.rec.received()) == 1 })
	if got := b.rec.received()[0].Raft.Entries[0].Data; !bytes.Equal(got, data) {
		t.Fatal("they arrived changed")
	}
}

func TestMessageThatCannotBeSentIsReported(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	a.cl.Send(2, appendMsg(4, 2, 7, make([]byte, MaxBodyBytes+1)))
	local := heartbeat(5, 2, 1)
	local.Raft.Type = raftpb.MsgStorageAppend.Enum()
	a.cl.Send(2, local)
	poll.Until(t, bound, "both are reported", func() bool { return len(a.rec.dropped()) == 2 })
	a.cl.Send(2, heartbeat(6, 2, 1))
	poll.Until(t, bound, "the stream survives", func() bool { return len(b.rec.received()) == 1 })
}

// Concurrent senders must not reorder the messages of one goroutine.
func TestConcurrentSendsKeepOrder(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	const senders, each = 8, 3000
	var wg sync.WaitGroup
	for s := range senders {
		wg.Go(func() {
			cl := a.cl.Clone()
			defer cl.Close()
			for i := range uint64(each) {
				if s%2 == 0 {
					// All messages fit into the queue of a link that is not connected yet. The bulk
					// link may be the last to connect.
					cl.Send(2, appendMsg(uint64(s+1), 2, i, binary.AppendUvarint(make([]byte, i%250), i)))
				} else {
					cl.Send(2, heartbeat(uint64(s+1), 2, i))
				}
			}
		})
	}
	wg.Wait()
	poll.Until(t, bound, "everything arrives", func() bool {
		b.rec.mu.Lock()
		defer b.rec.mu.Unlock()
		return len(b.rec.envs) == senders*each
	})
	next := map[uint64]uint64{}
	for _, e := range b.rec.received() {
		n := e.Raft.GetIndex()
		if e.Raft.GetType() == raftpb.MsgHeartbeat {
			n = e.Raft.GetTerm()
		}
		if n != next[e.Group] {
			t.Fatalf("group %d: message %d when %d was next", e.Group, n, next[e.Group])
		}
		next[e.Group]++
	}
}

// A failure to send is reported to the handler, not only logged.
func TestSendFailuresAreReported(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	a.cl.Send(2, appendMsg(1, 22, 5, []byte("x")))
	poll.Until(t, bound, "it arrives", func() bool { return len(b.rec.received()) == 1 })
	b.srv.Close()
	// The connection broke, and group 1's message may not have arrived.
	poll.Until(t, bound, "what was in flight is reported", func() bool { return slices.Contains(a.rec.dropped(), drop{2, 1, 22, false}) })
	poll.Until(t, bound, "down", func() bool { return !a.cl.Connected(2) })
	for range 3 {
		a.cl.Send(2, appendMsg(2, 23, 5))
		a.cl.Send(2, snapMsg(3, 24))
		a.cl.Send(2, heartbeat(4, 25, 1))
	}
	for _, d := range []drop{{2, 2, 23, false}, {2, 3, 24, true}, {2, 4, 25, false}} {
		poll.Until(t, bound, fmt.Sprintf("%v is reported", d), func() bool { return slices.Contains(a.rec.dropped(), d) })
	}
}

// Messages to a peer whose address is not known yet are reported as dropped. Once it is known,
// messages arrive.
func TestPeerAddressRegisteredLate(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	for range 3 {
		a.cl.Send(2, appendMsg(1, 22, 5))
		a.cl.Send(2, Envelope{Kind: KindLeaders, Body: []byte("no group")})
	}
	a.cl.Send(2, snapMsg(1, 22))
	want := []drop{{2, 1, 22, false}, {2, 1, 22, true}}
	poll.Until(t, bound, "the loss is reported, so that raft sends again", func() bool { return len(a.rec.dropped()) >= len(want) })
	if got := a.rec.dropped(); !reflect.DeepEqual(got, want) {
		t.Fatalf("reported %v, want %v", got, want)
	}
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, appendMsg(1, 22, 5)) // at once: the message waits for the first connection
	poll.Until(t, bound, "it arrives once the address is known", func() bool { return len(b.rec.received()) == 1 })
}

// A peer that can't be reached does not keep a node from starting.
func TestAbsentPeerAtStartIsNormal(t *testing.T) {
	a := newNode(t, 1).started()
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.Listen = absentAddr(t) })
	addr := b.addr()
	b.srv.Close()
	if err := a.cl.AddPeer(2, addr); err != nil {
		t.Fatalf("an absent peer is an error: %v", err)
	}
	var dials int
	poll.Every(time.Millisecond).For(bound).Until(t, "several attempts", func() bool {
		dials++
		s := a.cl.peerStates()[0]
		return dials > 300 && s.lastError != "" && !s.connected
	})
	if n := len(a.log.lines("not reachable")); n != 1 {
		t.Errorf("an absent peer was logged %d times", n)
	}
	b.cfg.Listen = addr
	b.newServer()
	b.started()
	a.awaitUp(2)
	a.cl.Send(2, heartbeat(1, 2, 3))
	poll.Until(t, bound, "a message arrives", func() bool { return len(b.rec.received()) == 1 })
}

// Until Start the server answers nothing. From then on it answers everything.
func TestServiceAnswersOnceStarted(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.DialTimeout = 300 * time.Millisecond })
	b := newNode(t, 2)
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "an attempt fails", func() bool { return a.cl.peerStates()[0].lastError != "" })
	if a.cl.Connected(2) {
		t.Fatal("connected to a server that was not started")
	}
	b.srv.Start()
	b.srv.Start() // has no effect
	a.awaitUp(2)
	if got, err := a.cl.Call(t.Context(), 2, 1, []byte("hi")); err != nil || string(got) != "echo hi" {
		t.Fatalf("call: %q, %v", got, err)
	}
}

// Idle connections stay open. The server probes every second here, and nothing is sent for several
// seconds. gRPC's client can't probe more often than every ten seconds.
func TestIdleConnectionsSurvive(t *testing.T) {
	t.Parallel()
	keep := func(c *Config, _ *recorder) { c.KeepaliveTime, c.KeepaliveTimeout = 2*time.Second, bound }
	var dials atomic.Int32
	a := newNode(t, 1, keep, func(c *Config, _ *recorder) {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		}
	})
	b := newNode(t, 2, keep).started()
	a.connect(b)
	idle := long.Or(3500*time.Millisecond, 28*time.Second) // the client itself probes every ten seconds
	for end := time.Now().Add(idle); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if !a.cl.Connected(2) {
			t.Fatal("an idle connection was dropped")
		}
	}
	a.cl.Send(2, heartbeat(1, 2, 3))
	a.cl.Send(2, appendMsg(1, 2, 3))
	poll.Until(t, bound, "both streams still work", func() bool { return len(b.rec.received()) == 2 })
	if n := dials.Load(); n != 3 || a.rec.history() != "up 2" { // connect waits for all three
		t.Errorf("%d connections, history %q", n, a.rec.history())
	}
}

func TestReconnectAfterServerRestart(t *testing.T) {
	a := newNode(t, 1).started()
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.Listen = absentAddr(t) }).started()
	a.connect(b)
	for round := range 3 {
		a.cl.Send(2, heartbeat(uint64(round+1), 2, 3))
		poll.Until(t, bound, "a message arrives", func() bool { return len(b.rec.received()) == round+1 })
		if err := b.srv.Close(); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, bound, "down", func() bool { return !a.cl.Connected(2) })
		b.newServer()
		b.srv.Start()
		a.awaitUp(2)
	}
	// A server that is closing may take a connection once more, so there can be more than three
	// losses.
	losses := 0
	poll.Until(t, bound, "ups and downs alternate", func() bool {
		losses = strings.Count(a.rec.history(), "down 2")
		return losses >= 3 && a.rec.history() == strings.Repeat("up 2, down 2, ", losses)+"up 2"
	})
	if n := len(a.log.lines("lost the connection")); n != losses {
		t.Errorf("%d losses were logged in %d lines", losses, n)
	}
}

// When a peer connects to this node, this node connects to the peer at once, even if its backoff
// has grown long.
func TestPeerThatCallsIsDialledAtOnce(t *testing.T) {
	addr := absentAddr(t)
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.BackoffMin, c.BackoffMax = time.Hour, time.Hour }).started()
	if err := a.cl.AddPeer(2, addr); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "the first attempt fails", func() bool { return a.cl.peerStates()[0].lastError != "" })
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.Listen = addr }).started()
	b.connect(a)
	poll.Until(t, bound, "dialled back, long before the backoff's half an hour at least", func() bool { return a.cl.Connected(2) })
}

// While nobody answers at a peer's address, the other one that is configured is tried, and the
// peer's own again after that.
func TestPeerIsFoundAtItsOtherAddress(t *testing.T) {
	own, other := absentAddr(t), absentAddr(t)
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.OtherAddr = func(int32) string { return other } }).started()
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.Listen = other }).started()
	if err := a.cl.AddPeer(2, own); err != nil {
		t.Fatal(err)
	}
	a.awaitUp(2)
	a.cl.Send(2, heartbeat(1, 2, 3))
	poll.Until(t, bound, "the peer gets a message", func() bool { return len(b.rec.received()) == 1 })
	if err := b.srv.Close(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "it is gone", func() bool { return !a.cl.Connected(2) })
	newNode(t, 2, func(c *Config, _ *recorder) { c.Listen = own }).started()
	a.awaitUp(2)
}

func TestPeerWithNewAddressReplacesTheOld(t *testing.T) {
	a := newNode(t, 1)
	b, c := newNode(t, 2).started(), newNode(t, 2).started()
	a.connect(b)
	if err := a.cl.AddPeer(2, b.addr()); err != nil { // a second time, which has no effect
		t.Fatal(err)
	}
	if err := a.cl.AddPeer(2, c.addr()); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, heartbeat(1, 2, 3))
	poll.Until(t, bound, "the new address gets it", func() bool { return len(c.rec.received()) == 1 })
	poll.Until(t, bound, "events in order", func() bool { return a.rec.history() == "up 2, down 2, up 2" })
	if n := len(b.rec.received()); n != 0 {
		t.Errorf("the old address got %d messages", n)
	}
}

// A peer that reads nothing must not block senders. Messages that do not fit into the queue are
// reported.
func TestStalledPeerDoesNotBlockSend(t *testing.T) {
	release := make(chan struct{})
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.BulkBytes = 8 << 20 })
	b := newNode(t, 2, func(_ *Config, r *recorder) { r.onEnvelopes = func(int32, []Envelope) { <-release } }).started()
	t.Cleanup(sync.OnceFunc(func() {
		select {
		case <-release:
		default:
			close(release)
		}
	}))
	a.connect(b)
	data := make([]byte, 256<<10)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for i := range 300 { // 75 MiB, more than fits into the flow-control windows and the outbox
			a.cl.Send(2, appendMsg(uint64(i%3+1), 2, uint64(i), data))
		}
	}()
	select {
	case <-sent:
	case <-time.After(bound):
		close(release)
		t.Fatal("Send waits for a peer that takes nothing")
	}
	poll.Until(t, bound, "the overflow is reported", func() bool { return len(a.rec.dropped()) >= 3 })
	s := a.cl.peerStates()[0]
	if s.bulk.queuedBytes > 8<<20 || s.bulk.dropped == 0 {
		t.Errorf("queue %d bytes, dropped %d", s.bulk.queuedBytes, s.bulk.dropped)
	}
	close(release)
	poll.Until(t, bound, "the rest arrives", func() bool {
		s := a.cl.peerStates()[0]
		return uint64(len(b.rec.received())) == 300-s.bulk.dropped
	})
	last := int64(-1)
	for _, e := range b.rec.received() {
		if int64(e.Raft.GetIndex()) <= last {
			t.Fatalf("message %d after %d", e.Raft.GetIndex(), last)
		}
		last = int64(e.Raft.GetIndex())
	}
}

// A peer that accepts connections and never answers must not block anything.
func TestSilentListenerTimesOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.DialTimeout = 100 * time.Millisecond })
	if err := a.cl.AddPeer(2, l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, appendMsg(1, 2, 3))
	poll.Until(t, bound, "reported", func() bool { return slices.Equal(a.rec.dropped(), []drop{{2, 1, 2, false}}) })
}

func TestRemovedPeersMessagesAreReported(t *testing.T) {
	a := newNode(t, 1)
	if err := a.cl.AddPeer(2, absentAddr(t)); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, snapMsg(7, 8))
	a.cl.RemovePeer(2)
	poll.Until(t, bound, "reported", func() bool { return slices.Contains(a.rec.dropped(), drop{2, 7, 8, true}) })
}

func TestCloseIsQuietAndFinal(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	poll.Until(t, bound, "up", func() bool { return a.rec.history() == "up 2" })
	for i := range uint64(100) {
		a.cl.Send(2, appendMsg(i+1, 2, 1, make([]byte, 1000)))
	}
	a.cl.Close()
	drops, history := len(a.rec.dropped()), a.rec.history()
	a.cl.Send(2, heartbeat(1, 2, 3))
	called := false
	a.cl.Forward(2, 1, nil, func(_ []byte, err error) { called = err != nil })
	if !called {
		t.Error("a forward on a closed client did not end with an error")
	}
	if len(a.rec.dropped()) != drops || history != "up 2" {
		t.Errorf("a closed client reports: %d drops, then %d; history %q", drops, len(a.rec.dropped()), history)
	}
}
