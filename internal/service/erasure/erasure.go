// Package erasure has all replicas of a compacted topic remove from their files what some tombstones have deleted, and
// reports which of them are not done. It keeps no state: the client repeats its query, and each replica tracks its own
// progress (partition.Partition.Erase).
package erasure

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// callTimeout bounds the wait for one node, which answers from memory.
const callTimeout = 3 * time.Second

// Service answers for one node. All fields are required.
type Service struct {
	Node       int32
	Peers      rpc.Caller
	Clock      clock.Clock
	Partitions *partition.Manager
	// Compact has the node's cleaner look for work. It returns an error if the cleaner does not run.
	Compact func() error
}

// request names a node's replicas.
type request struct {
	Replicas []replica `json:"replicas"`
	AgeMs    int64     `json:"age_ms"`
	Begin    bool      `json:"begin,omitempty"`
}

type replica struct {
	Group     uint64 `json:"group"`
	Partition int32  `json:"partition"`
	Tombstone int64  `json:"tombstone"`
	LogStart  int64  `json:"log_start,omitempty"`
}

func (s *Service) endpoint() rpc.Endpoint[request, []adminapi.PendingErasure] {
	return rpc.Endpoint[request, []adminapi.PendingErasure]{
		Method: rpc.MethodErase, Node: s.Node, Peers: s.Peers, Serve: s.serve,
	}
}

// Register makes the service answer other nodes.
func (s *Service) Register(m *rpc.Mux) { s.endpoint().Register(m) }

// Ask sends a query to the nodes with replicas of its partitions, which t must have. It returns the replicas that are not
// done, ordered by node.
func (s *Service) Ask(ctx context.Context, t *metadata.Topic, q adminapi.ErasureQuery) []adminapi.PendingErasure {
	byNode := map[int32][]replica{}
	for _, index := range slices.Sorted(maps.Keys(q.Tombstones)) {
		p := t.Partitions[index]
		asked := replica{Group: p.Group, Partition: index, Tombstone: q.Tombstones[index], LogStart: q.LogStarts[index]}
		for _, r := range p.All() {
			byNode[r.Node] = append(byNode[r.Node], asked)
		}
	}

	ctx, cancel := clock.WithTimeout(ctx, s.Clock, callTimeout)
	defer cancel()

	answers := make([][]adminapi.PendingErasure, len(byNode))
	asking := clock.Group{Clock: s.Clock}
	for i, node := range slices.Sorted(maps.Keys(byNode)) {
		req := request{Replicas: byNode[node], AgeMs: q.AgeMs, Begin: q.Begin}
		asking.Go(func() { answers[i] = s.askNode(ctx, node, req) })
	}
	asking.Wait()
	return slices.Concat(answers...)
}

func (s *Service) askNode(ctx context.Context, node int32, req request) []adminapi.PendingErasure {
	pending, err := s.endpoint().Call(ctx, node, req)
	if err == nil {
		return pending
	}

	silent := adminapi.PendingErasure{
		Node: node, Stage: adminapi.ErasureUnreached, Reason: "it is offline, or runs an older release",
	}
	for _, r := range req.Replicas {
		silent.Partitions = append(silent.Partitions, r.Partition)
	}
	return []adminapi.PendingErasure{silent}
}

// serve answers for this node's replicas.
func (s *Service) serve(_ context.Context, req request) (pending []adminapi.PendingErasure, _ error) {
	since := s.Clock.Now().Add(-time.Duration(req.AgeMs) * time.Millisecond)
	for _, r := range req.Replicas {
		err := s.erase(r, since, req.Begin)
		if err == nil {
			continue
		}

		i := slices.IndexFunc(pending, func(p adminapi.PendingErasure) bool { return p.Reason == err.Error() })
		if i < 0 {
			i = len(pending)
			pending = append(pending, adminapi.PendingErasure{Node: s.Node, Stage: stageOf(err), Reason: err.Error()})
		}
		pending[i].Partitions = append(pending[i].Partitions, r.Partition)
	}
	return pending, nil
}

func (s *Service) erase(r replica, since time.Time, begin bool) error {
	p, open := s.Partitions.Group(r.Group)
	if !open {
		return partition.ErrEraseBehind
	}

	err := p.Erase(r.Tombstone, r.LogStart, since, begin)
	if errors.Is(err, partition.ErrEraseCompacting) {
		return cmp.Or(s.Compact(), err)
	}
	return err
}

func stageOf(err error) adminapi.ErasureStage {
	is := func(causes ...error) bool {
		return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
	}

	switch {
	case is(partition.ErrEraseBehind):
		return adminapi.ErasureBehind
	case is(partition.ErrEraseNotBegun):
		return adminapi.ErasureNotBegun
	case is(partition.ErrEraseCompacting, partition.ErrErasePurging):
		return adminapi.ErasureRunning
	case is(partition.ErrEraseYoung, partition.ErrEraseUnreadable, partition.ErrEraseOffloaded):
		return adminapi.ErasureBlocked
	}
	return adminapi.ErasureHeld
}
