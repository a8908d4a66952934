package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Leaders know which replicas lack records (multiraft.Config.OnLag), and nodes tell each other, so
// that every node can say which replicas are in sync. Each node sends the whole list of the
// replicas that lag behind it, because it is empty nearly always.

const (
	// lagPause is the minimum time between two broadcasts of the list, since thousands of partitions may catch up at
	// the same time.
	lagPause = 250 * time.Millisecond
	// maxLagging limits the Raft groups in a list. Lagging replicas beyond it appear to be in sync.
	maxLagging = 50_000
)

// ObserveLag records the nodes whose replicas lack records of a Raft group that this node leads. It does not block.
func (v *View) ObserveLag(r *multiraft.Replica, nodes []int32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.setLag(r.GroupID(), nodes)
}

// setLag records which replicas lag behind this node. mu is held.
func (v *View) setLag(raftGroup uint64, nodes []int32) {
	own := v.lagging[v.self]
	if len(nodes) == 0 && own[raftGroup] == nil {
		return
	}
	if len(nodes) == 0 {
		delete(own, raftGroup)
	} else {
		if own == nil {
			own = map[uint64][]int32{}
			v.lagging[v.self] = own
		}
		own[raftGroup] = nodes
	}
	v.tellLag()
}

// tellLag wakes RunLag, which sends the list of lagging replicas to the peers.
func (v *View) tellLag() {
	select {
	case v.lagWake <- struct{}{}:
	default:
	}
}

// Lags says whether a node's replica lacks records of a Raft group, as its leader says.
func (v *View) Lags(raftGroup uint64, node int32) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	l, ok := v.leaders[raftGroup]
	return ok && slices.Contains(v.lagging[l.node][raftGroup], node)
}

// RunLag tells the peers which replicas lag behind this node, until ctx ends.
func (v *View) RunLag(ctx context.Context) {
	for {
		if _, err := clock.Recv(v.clk, ctx, v.lagWake); err != nil {
			return
		}
		v.mu.Lock()
		body := encodeLag(v.lagging[v.self])
		peers := slices.Sorted(maps.Keys(v.live))
		v.mu.Unlock()
		for _, id := range peers {
			v.sender.Send(id, transport.Envelope{Kind: transport.KindLagging, Body: body})
		}
		if clock.Sleep(ctx, v.clk, lagPause) != nil {
			return
		}
	}
}

// HandleLag processes a KindLagging body from a peer.
func (v *View) HandleLag(from int32, body []byte) error {
	lagging, err := decodeLag(body)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lagging[from] = lagging
	v.notify()
	return nil
}

// encodeLag encodes the lagging replicas: the version, and the number of Raft groups, then for each, by ascending id:
// its id, the number of nodes, and their node ids. All but the version are uvarints.
func encodeLag(lagging map[uint64][]int32) []byte {
	groups := slices.Sorted(maps.Keys(lagging))
	groups = groups[:min(len(groups), maxLagging)]
	b := binary.AppendUvarint([]byte{gossipVersion}, uint64(len(groups)))
	for _, g := range groups {
		b = binary.AppendUvarint(b, g)
		b = binary.AppendUvarint(b, uint64(len(lagging[g])))
		for _, node := range lagging[g] {
			b = binary.AppendUvarint(b, uint64(node))
		}
	}
	return b
}

var errLag = errors.New("a list of lagging replicas does not decode")

func decodeLag(b []byte) (map[uint64][]int32, error) {
	if len(b) == 0 || b[0] != gossipVersion {
		return nil, errLag
	}
	b = b[1:]
	bad := false
	next := func(most uint64) uint64 {
		x, n := binary.Uvarint(b)
		if n <= 0 || x > most {
			bad = true
			return 0
		}
		b = b[n:]
		return x
	}
	out := map[uint64][]int32{}
	for range next(maxLagging) {
		group := next(1<<64 - 1)
		nodes := make([]int32, next(uint64(len(b)))) // a node takes a byte or more
		for i := range nodes {
			nodes[i] = int32(next(1<<31 - 1))
		}
		if bad {
			return nil, errLag
		}
		out[group] = nodes
	}
	if bad || len(b) != 0 {
		return nil, errLag
	}
	return out, nil
}
