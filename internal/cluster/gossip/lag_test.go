package gossip

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// lagPost is a Sender that hands over what nodes tell each other of replicas that lag.
type lagPost struct {
	discard
	mu   sync.Mutex
	last map[int32][]byte
}

func (p *lagPost) Send(node int32, env transport.Envelope) {
	if env.Kind != transport.KindLagging {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last[node] = env.Body
}

func (p *lagPost) take(node int32) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.last[node]
	delete(p.last, node)
	return b
}

func TestEveryNodeKnowsWhoLags(t *testing.T) {
	imgs, post := newImages(1, 2, 3), &lagPost{last: map[int32][]byte{}}
	leader, other := NewView(1, imgs, post, clock.System{}), NewView(2, imgs, discard{}, clock.System{})
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	defer run.Wait()
	defer cancel()
	run.Go(func() { leader.RunLag(ctx) })
	hear := func() {
		t.Helper()
		for {
			if b := post.take(2); b != nil {
				if err := other.HandleLag(1, b); err != nil {
					t.Fatal(err)
				}
				return
			}
			if ctx.Err() != nil {
				t.Fatal("node 2 was told nothing")
			}
		}
	}
	for _, v := range []*View{leader, other} {
		v.mu.Lock()
		v.setLeader(5, 7, 1)
		v.mu.Unlock()
	}
	leader.PeerUp(2)
	other.PeerUp(1)
	hear()
	set := func(nodes ...int32) {
		leader.mu.Lock()
		leader.setLag(5, nodes)
		leader.mu.Unlock()
	}
	check := func(lags bool) {
		t.Helper()
		for _, v := range []*View{leader, other} {
			if v.Lags(5, 3) != lags || v.Lags(5, 2) || v.Lags(6, 3) {
				t.Fatalf("node %d: node 3 lags %v, want %v", v.NodeID(), v.Lags(5, 3), lags)
			}
		}
	}
	check(false)
	set(3)
	hear()
	check(true)
	set()
	hear()
	check(false)
	set(3)
	hear()
	other.PeerDown(1)
	if other.Lags(5, 3) {
		t.Fatal("what a node said that is gone still counts")
	}
}

func TestLagDecodesOrIsRefused(t *testing.T) {
	want := map[uint64][]int32{5: {1, 2}, 1 << 40: {7}}
	b := encodeLag(want)
	got, err := decodeLag(b)
	if err != nil || !maps.EqualFunc(got, want, slices.Equal) {
		t.Fatalf("%v became %v, %v", want, got, err)
	}
	for n := range b {
		if _, err := decodeLag(b[:n]); err == nil {
			t.Errorf("%d of %d bytes decode", n, len(b))
		}
	}
	if _, err := decodeLag([]byte{gossipVersion, 1, 5, 0xff, 0xff, 0xff, 0xff, 0x0f}); err == nil {
		t.Error("a list of thousands of millions of nodes decodes")
	}
}
