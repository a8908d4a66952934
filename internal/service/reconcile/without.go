package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// withoutTimeout is how long Raft groups have to confirm that they have a quorum without a node. ConfirmWithout may
// take a second more, and must end within one attempt of the request to the controller.
const withoutTimeout = 3 * time.Second

// quorumQuery asks a leader which of its Raft groups have a quorum without the replicas on Node.
type quorumQuery struct {
	Node     int32             `json:"node"`
	Replicas map[uint64]uint64 `json:"replicas"` // the ids of the replicas on Node, by Raft group
}

// withoutAnswer is the response to a quorumQuery.
type withoutAnswer struct {
	Dir       uuid.UUID `json:"dir"`       // the data directory of the responding node
	Connected bool      `json:"connected"` // the responding node is still connected to quorumQuery.Node
	Confirmed []uint64  `json:"confirmed"` // the Raft groups that have a quorum without that node
}

var errConnected = errors.New("it is still connected")

// ConfirmWithout implements controller.Config.ConfirmWithout. It returns the Raft groups that can't confirm that they
// have a quorum without the replicas of node n.
func (r *Reconciler) ConfirmWithout(ctx context.Context, n *metadata.Node, replicas map[uint64]uint64) (needed []uint64, err error) {
	cfg := &r.cfg
	ctx, cancel := clock.WithTimeout(ctx, cfg.Clock, withoutTimeout+time.Second)
	defer cancel()
	if cfg.reaches(n.ID) {
		if cfg.askWithout(ctx, n.ID, quorumQuery{Node: n.ID}).Dir == n.Dir {
			return nil, controller.ErrNodeIdentity
		}
		return nil, errConnected // the connection to a dead machine takes a while to end
	}
	led := map[int32]map[uint64]uint64{}
	for _, id := range slices.Sorted(maps.Keys(replicas)) {
		switch leader := cfg.Leader(id); {
		case leader < 0 || !cfg.reaches(leader):
			needed = append(needed, id)
		case led[leader] == nil:
			led[leader] = map[uint64]uint64{id: replicas[id]}
		default:
			led[leader][id] = replicas[id]
		}
	}
	if len(needed) > 0 {
		return needed, nil // A node may wait for days, and each query costs every group an entry.
	}
	answers := make([]withoutAnswer, len(led))
	tasks := clock.Group{Clock: cfg.Clock}
	for i, leader := range slices.Sorted(maps.Keys(led)) {
		tasks.Go(func() { answers[i] = cfg.askWithout(ctx, leader, quorumQuery{n.ID, led[leader]}) })
	}
	tasks.Wait()
	open := maps.Clone(replicas)
	for _, a := range answers {
		if a.Connected {
			return nil, errConnected
		}
		for _, id := range a.Confirmed {
			delete(open, id)
		}
	}
	return slices.Sorted(maps.Keys(open)), nil
}

func (c *Config) reaches(node int32) bool { return node == c.Node || c.Peers.PeerVersion(node) != 0 }

// askWithout sends a quorum query to a node. If the node does not respond, the result confirms no Raft group.
func (c *Config) askWithout(ctx context.Context, node int32, q quorumQuery) (a withoutAnswer) {
	if node == c.Node {
		return c.answerWithout(ctx, q)
	}
	body, _ := json.Marshal(q) // encoding numbers can't fail
	body, err := c.Peers.Call(ctx, node, rpc.MethodWithout, body)
	if err != nil || json.Unmarshal(body, &a) != nil {
		return withoutAnswer{}
	}
	return a
}

// HandleWithout answers a call of rpc.MethodWithout. It takes a quorumQuery, and returns a
// withoutAnswer.
func (r *Reconciler) HandleWithout(ctx context.Context, body []byte) ([]byte, error) {
	var q quorumQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed quorum query: %w", err)
	}
	return json.Marshal(r.cfg.answerWithout(ctx, q))
}

// answerWithout answers a quorum query. It tests all Raft groups concurrently, by committing an entry in each.
func (c *Config) answerWithout(ctx context.Context, q quorumQuery) withoutAnswer {
	a := withoutAnswer{Dir: c.Dir, Connected: c.reaches(q.Node)}
	if a.Connected {
		return a
	}
	ctx, cancel := clock.WithTimeout(ctx, c.Clock, withoutTimeout)
	defer cancel()
	confirmed := make(chan uint64, len(q.Replicas)) // gets 0 for a Raft group that fails to confirm
	for _, id := range slices.Sorted(maps.Keys(q.Replicas)) {
		c.commitWithout(id, q.Replicas[id], confirmed)
	}
	for range q.Replicas {
		id, late := clock.Recv(c.Clock, ctx, confirmed)
		if late != nil {
			break
		}
		if id != 0 {
			a.Confirmed = append(a.Confirmed, id)
		}
	}
	return a
}

// commitWithout sends raftGroup to result if a new entry reaches a majority without a replica, and
// otherwise 0. It does not block.
func (c *Config) commitWithout(raftGroup, replica uint64, result chan<- uint64) {
	r, ok := c.RaftGroup(raftGroup)
	if !ok {
		result <- 0
		return
	}
	r.ConfirmWithout(replica, func(err error) {
		if err != nil {
			result <- 0
			return
		}
		r.Configuration(func(conf multiraft.Configuration, err error) {
			if err != nil || !hasQuorumWithout(conf, replica) {
				result <- 0
				return
			}
			result <- raftGroup
		})
	})
}

// hasQuorumWithout reports whether a majority of the voters has all committed entries without counting the given replica, in
// both halves of a joint configuration. The leader must be free of corruption, or that replica may have the only intact
// copy of some records.
func hasQuorumWithout(c multiraft.Configuration, replica uint64) bool {
	majority := func(voters []uint64) bool {
		have := 0
		for _, id := range voters {
			if p, _ := progressOf(c, id); id != replica && p.Match >= c.Commit {
				have++
			}
		}
		return len(voters) == 0 || have > len(voters)/2
	}
	self, _ := progressOf(c, c.Self)
	return !self.Damaged && majority(c.Voters) && majority(c.Outgoing)
}
