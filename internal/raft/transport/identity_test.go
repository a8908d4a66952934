package transport

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// still stops a node's clock. Otherwise the log would repeat a line after ten seconds, and a test
// may take longer than that on a slow machine.
func still(c *Config, _ *recorder) { c.Clock = &fakeClock{now: time.Now()} }

// refusedBoth checks that b refuses a's attempts to connect, and that both nodes log the reason
// once. The nodes' clocks must be stopped.
func refusedBoth(t *testing.T, a, b *testNode, reason string) {
	t.Helper()
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, appendMsg(1, 2, 3))
	poll.Until(t, bound, "several attempts are refused", func() bool {
		return len(a.log.lines(reason)) > 0 && len(b.log.lines(reason)) > 0 && a.cl.peerStates()[0].control.dropped+a.cl.peerStates()[0].bulk.dropped > 0
	})
	for range 5 { // further refusals are not logged
		a.cl.Send(2, appendMsg(1, 2, 3))
		before := a.cl.peerStates()[0].bulk.dropped
		poll.Until(t, bound, "another attempt", func() bool { return a.cl.peerStates()[0].bulk.dropped > before })
	}
	for name, n := range map[string]*testNode{"caller": a, "server": b} {
		if lines := n.log.lines("level=WARN", reason); len(lines) != 1 {
			t.Errorf("the %s's log has %d lines: %s", name, len(lines), strings.Join(lines, "\n"))
		}
	}
	if a.cl.Connected(2) || len(b.rec.received()) != 0 || a.rec.history() != "" {
		t.Errorf("something got through: %v, history %q", b.rec.received(), a.rec.history())
	}
	if _, err := a.cl.Call(t.Context(), 2, 1, nil); !errors.Is(err, ErrPeerDown) || !strings.Contains(err.Error(), reason) {
		t.Errorf("a call says %v", err)
	}
}

func TestNodeOfAnotherClusterIsRefused(t *testing.T) {
	a := newNode(t, 1, still)
	b := newNode(t, 2, still, func(c *Config, _ *recorder) { c.ClusterID = func() string { return "cluster-b" } }).started()
	refusedBoth(t, a, b, "node 1 belongs to cluster")
}

func TestNodeOfAnotherIncarnationIsRefused(t *testing.T) {
	recovered := func(c *Config, _ *recorder) { c.Incarnation = func() uint64 { return 1 << 63 } }
	refusedBoth(t, newNode(t, 1, still), newNode(t, 2, still, recovered).started(), "the cluster was recovered")
	newNode(t, 1, recovered).connect(newNode(t, 2, recovered).started())
}

func TestWrongNodeAtAnAddressIsRefused(t *testing.T) {
	refusedBoth(t, newNode(t, 1, still), newNode(t, 3, still).started(), "node 2 was meant, this is node 3")
}

func TestDuplicateNodeIDIsRefused(t *testing.T) {
	refusedBoth(t, newNode(t, 1, still), newNode(t, 1, still).started(), "both sides are configured as node 1")
}

func TestVersionsThatDoNotOverlapAreRefused(t *testing.T) {
	a := newNode(t, 1, still, func(c *Config, _ *recorder) { c.Version, c.MinVersion = 5, 3 })
	b := newNode(t, 2, still, func(c *Config, _ *recorder) { c.Version, c.MinVersion = 2, 1 }).started()
	refusedBoth(t, a, b, "node 1 speaks peer protocol 3 to 5, node 2 speaks 1 to 2")
}

// A cluster may have been formed in a way that only nodes of a later version understand.
func TestNodeTooOldForTheClusterIsRefused(t *testing.T) {
	const next = ProtocolVersion + 1
	needs := func(c *Config, _ *recorder) {
		c.Version = next
		c.ClusterVersion = func() uint32 { return next }
	}
	refusedBoth(t, newNode(t, 1, still), newNode(t, 2, still, needs).started(), "upgrade the older one")
	newNode(t, 1, needs).connect(newNode(t, 2, needs).started())
}

func TestANodeBeforeRelease8IsToldHowToUpgrade(t *testing.T) {
	old := PeerInfo{NodeID: 2, Version: 7, MinVersion: 1}
	this := PeerInfo{NodeID: 1, Version: ProtocolVersion, MinVersion: MinProtocolVersion}
	if got := mismatch(this, old); !strings.Contains(got, "upgrade all nodes to 0.8.0 first, or stop them all") {
		t.Errorf("the message is %q", got)
	}
}

func TestVersionsThatOverlapConnect(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.Version, c.MinVersion = 5, 2 })
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.Version, c.MinVersion = 2, 1 }).started()
	if v := a.cl.PeerVersion(2); v != 0 {
		t.Errorf("version %d of an unknown peer", v)
	}
	a.connect(b)
	if v := a.cl.PeerVersion(2); v != 2 {
		t.Errorf("version %d is spoken, 2 is the newest that both know", v)
	}
}

func TestVerifyRefusesAForeignDirectory(t *testing.T) {
	a := newNode(t, 1, still)
	b := newNode(t, 2, still, func(c *Config, _ *recorder) {
		c.Verify = func(p PeerInfo) error {
			if p.Dir == a.cfg.Dir && p.NodeID == 1 {
				return errors.New("the cluster knows another directory of node 1")
			}
			return nil
		}
	}).started()
	refusedBoth(t, a, b, "the cluster knows another directory of node 1")
}

// The caller refuses a wrong server even if the server accepts the caller.
func TestCallerChecksTheAnswer(t *testing.T) {
	b := newNode(t, 2).started()
	a := newNode(t, 1, still, func(c *Config, _ *recorder) {
		c.Verify = func(p PeerInfo) error {
			if p.Dir == b.cfg.Dir {
				return errors.New("the directory of node 2 was replaced")
			}
			return nil
		}
	})
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "refused", func() bool { return len(a.log.lines("level=WARN", "the directory of node 2 was replaced")) == 1 })
	if a.cl.Connected(2) {
		t.Error("connected")
	}
}

// Before the cluster is formed, nodes can only ask each other for their identity.
func TestOnlyHelloBeforeTheClusterIsFormed(t *testing.T) {
	var cluster atomic.Value
	cluster.Store("")
	founders := []Founder{{1, uuid.New(), "h1:5001"}, {2, uuid.New(), "h2:5001"}}
	var asked atomic.Pointer[PeerInfo]
	unformed := func(c *Config, _ *recorder) { c.ClusterID = func() string { return cluster.Load().(string) } }
	a := newNode(t, 1, unformed, func(c *Config, _ *recorder) {
		c.Hello = func(PeerInfo) PeerInfo { return PeerInfo{Payload: []byte("from a"), Founding: founders[:1]} }
	}).started()
	b := newNode(t, 2, unformed, func(c *Config, _ *recorder) {
		c.Hello = func(from PeerInfo) PeerInfo {
			asked.Store(&from)
			return PeerInfo{NodeID: 99, Payload: []byte("empty"), Founding: founders}
		}
	}).started()

	got, err := a.cl.Hello(t.Context(), b.addr())
	if err != nil {
		t.Fatal(err)
	}
	want := PeerInfo{NodeID: 2, Dir: b.cfg.Dir, Version: ProtocolVersion, MinVersion: MinProtocolVersion, Payload: []byte("empty"), Founding: founders}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("hello says %+v, want %+v", got, want)
	}
	wantFrom := PeerInfo{NodeID: 1, Dir: a.cfg.Dir, Version: ProtocolVersion, MinVersion: MinProtocolVersion, Payload: []byte("from a"), Founding: founders[:1]}
	if from := asked.Load(); from == nil || !reflect.DeepEqual(*from, wantFrom) {
		t.Errorf("b was told %+v, want %+v", from, wantFrom)
	}

	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	if _, err := a.cl.Call(t.Context(), 2, 1, nil); !errors.Is(err, ErrPeerDown) {
		t.Errorf("a call before formation: %v", err)
	}
	// A node of a cluster meets one that belongs to none. There is still no stream, and no warning
	// in the logs.
	c := newNode(t, 3)
	if err := c.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "an attempt", func() bool { return strings.Contains(c.cl.peerStates()[0].lastError, "no cluster yet") })
	if a.cl.Connected(2) || c.cl.Connected(2) {
		t.Fatal("a stream before the cluster was formed")
	}
	cluster.Store(testCluster)
	a.awaitUp(2)
	c.awaitUp(2)
	for _, n := range []*testNode{a, b, c} {
		if lines := n.log.lines("level=WARN"); len(lines) != 0 {
			t.Errorf("node %d warns: %v", n.cfg.NodeID, lines)
		}
	}
}

// A node that gets a cluster's id together with other founders gives up its first start.
func TestHelloDescribesOneMoment(t *testing.T) {
	var cluster atomic.Value
	cluster.Store("")
	a := newNode(t, 1)
	b := newNode(t, 2, func(c *Config, _ *recorder) {
		c.ClusterID = func() string { return cluster.Load().(string) }
		c.Hello = func(PeerInfo) PeerInfo { // the cluster forms during the first answer
			return PeerInfo{ClusterID: cluster.Swap(testCluster).(string)}
		}
	}).started()
	for _, want := range []string{"", testCluster} {
		if got, err := a.cl.Hello(t.Context(), b.addr()); err != nil || got.ClusterID != want {
			t.Errorf("hello names cluster %q (%v), want %q", got.ClusterID, err, want)
		}
	}
}

func TestHelloToNobodyIsBounded(t *testing.T) {
	a := newNode(t, 1)
	if _, err := a.cl.Hello(t.Context(), absentAddr(t)); err == nil {
		t.Error("an answer, although no node listens")
	}
	b := newNode(t, 2) // listens but does not serve
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := a.cl.Hello(ctx, b.addr()); err == nil {
		t.Error("an answer from a server that was not started")
	}
}

// rawControl opens a control stream to n as node from, without a Client.
func rawControl(t *testing.T, n *testNode, from int32, headers ...string) (grpc.ClientStream, func()) {
	t.Helper()
	cfg := Config{NodeID: from, ClusterID: func() string { return testCluster }}.withDefaults()
	return openControl(t, n, &cfg, headers...)
}

// openControl opens a control stream to n as the node of cfg, with headers beside those that
// identify it.
func openControl(t *testing.T, n *testNode, cfg *Config, headers ...string) (grpc.ClientStream, func()) {
	t.Helper()
	cc, closeConn, err := dial(t.Context(), cfg, n.addr())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(identify(t.Context(), cfg.self(), n.cfg.NodeID), bound)
	s, err := peerpb.NewPeerClient(cc).Control(metadata.AppendToOutgoingContext(ctx, headers...), grpc.CallContentSubtype(codecName))
	if err != nil {
		t.Fatal(err)
	}
	if md, err := s.Header(); err != nil || len(md.Get(mdNode)) != 1 {
		t.Fatalf("handshake: %v, %v", md, err)
	}
	return s, func() { cancel(); closeConn() }
}

func sendRaw(t *testing.T, s grpc.ClientStream, envs ...Envelope) {
	t.Helper()
	var w frameWriter
	bufs, err := encodeEnvelopes(&w, envs)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.SendMsg(&outFrame{bufs}); err != nil {
		t.Fatal(err)
	}
}

// The peer has replaced a stream whose last frames are not read yet. They must not be delivered,
// because they would be out of order.
func TestSupersededStreamDeliversNothing(t *testing.T) {
	b := newNode(t, 2).started()
	old, closeOld := rawControl(t, b, 1)
	defer closeOld()
	sendRaw(t, old, heartbeat(1, 2, 1))
	poll.Until(t, bound, "the first stream delivers", func() bool { return len(b.rec.received()) == 1 })
	other, closeOther := rawControl(t, b, 7) // a stream of another peer has no influence
	defer closeOther()
	latest, closeLatest := rawControl(t, b, 1)
	defer closeLatest()
	sendRaw(t, latest, heartbeat(1, 2, 2))
	poll.Until(t, bound, "the second one delivers", func() bool { return len(b.rec.received()) == 2 })
	if err := old.RecvMsg(&inFrame{}); status.Code(err) != codeSuperseded {
		t.Errorf("the old stream ended with %v", err)
	}
	sendRaw(t, other, heartbeat(1, 2, 3))
	sendRaw(t, latest, heartbeat(1, 2, 4))
	poll.Until(t, bound, "the others go on", func() bool { return len(b.rec.received()) == 4 })
}

// A second process with the id of a running node has another directory. It ends none of that node's
// streams.
func TestAnotherDirectorySupersedesNoStream(t *testing.T) {
	b := newNode(t, 2).started()
	sound, closeSound := rawControl(t, b, 1)
	defer closeSound()
	cfg := Config{NodeID: 1, Dir: uuid.New(), ClusterID: func() string { return testCluster }}.withDefaults()
	_, closeSecond := openControl(t, b, &cfg)
	defer closeSecond()
	sendRaw(t, sound, heartbeat(1, 2, 1))
	sendRaw(t, sound) // an empty frame, which the server answers
	if err := sound.RecvMsg(&inFrame{}); err != nil || len(b.rec.received()) != 1 {
		t.Errorf("%d messages have arrived, and the stream has the error %v", len(b.rec.received()), err)
	}
}

// The id of a removed node may belong to another node, for which its gossip and its pulses would
// count. Its streams stay open, because it needs a session for its calls.
func TestMessagesOfARemovedNodeAreDropped(t *testing.T) {
	var removed atomic.Bool
	b := newNode(t, 2, func(c *Config, _ *recorder) {
		c.Removed = func(PeerInfo) error {
			if removed.Load() {
				return errors.New("removed")
			}
			return nil
		}
	}).started()
	stream, closeStream := rawControl(t, b, 1)
	defer closeStream()
	for _, state := range []bool{false, true} {
		removed.Store(state)
		sendRaw(t, stream, heartbeat(1, 2, 1))
		sendRaw(t, stream) // an empty frame, which the server answers
		if err := stream.RecvMsg(&inFrame{}); err != nil || len(b.rec.received()) != 1 {
			t.Fatalf("removed %v: %d messages have arrived, and the stream has the error %v", state, len(b.rec.received()), err)
		}
	}
}

// A frame that was read from the old stream before that was replaced is not delivered either.
func TestSupersededStreamsLastFrameIsDiscarded(t *testing.T) {
	b := newNode(t, 2)
	key := slotKey{1, "bulk"}
	sl, first, replaced := b.srv.take(key, uuid.Nil())
	delivered := 0
	if err := sl.deliver(first, func() { delivered++ }); err != nil || delivered != 1 {
		t.Fatalf("the owner: %v, %d delivered", err, delivered)
	}
	again, second, _ := b.srv.take(key, uuid.Nil())
	select {
	case <-replaced:
	default:
		t.Error("the old stream is not told")
	}
	if err := sl.deliver(first, func() { delivered++ }); status.Code(err) != codeSuperseded || delivered != 1 {
		t.Errorf("the old stream: %v, %d delivered", err, delivered)
	}
	if err := again.deliver(second, func() { delivered++ }); err != nil || delivered != 2 {
		t.Errorf("the new stream: %v, %d delivered", err, delivered)
	}
}

func TestDamagedFrameEndsItsStreamOnly(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	raw, closeRaw := rawControl(t, b, 7)
	defer closeRaw()
	var w frameWriter
	bufs, err := encodeEnvelopes(&w, []Envelope{heartbeat(1, 2, 3)})
	if err != nil {
		t.Fatal(err)
	}
	bufs[0].ReadOnlyData()[framePrefix+1] ^= 1
	if err := raw.SendMsg(&outFrame{bufs}); err != nil {
		t.Fatal(err)
	}
	if err := raw.RecvMsg(&inFrame{}); err == nil || !strings.Contains(err.Error(), "CRC") {
		t.Errorf("the stream ended with %v", err)
	}
	a.cl.Send(2, heartbeat(4, 2, 3))
	poll.Until(t, bound, "others go on", func() bool { return len(b.rec.received()) == 1 })
	if n := len(b.log.lines("level=WARN", "damaged frame", "peer=7")); n != 1 {
		t.Errorf("logged %d times", n)
	}
}
