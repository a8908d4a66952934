package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// task is what a node is asked to do with each of some Raft groups.
type task string

const (
	taskSurvey  task = "survey"  // report the position of the replica's log
	taskLead    task = "lead"    // take over if chosen; as the leader, report the end and open transactions
	taskDecide  task = "judge"   // decide about open transactions (txn.Coordinator.Settle)
	taskEnd     task = "end"     // end open transactions
	taskLower   task = "lower"   // lower the groups' offsets (group.Lower)
	taskHighest task = "highest" // report the highest id of a schema (registry.Registry.Highest)
	taskLive    task = "live"    // report the nodes that can be reached
	taskWaits   task = "waits"   // as the metadata's leader, report what recoveries wait for
)

// request asks a node to do one task with some Raft groups. It gets one reply for each of them.
type request struct {
	Task task
	// Index is the Raft index of the metadata image on which the request is based.
	Index   uint64
	Groups  []uint64
	Open    []txn.Open                    `json:",omitempty"`
	Endings map[uint64][]partition.Ending `json:",omitempty"`
	Ends    []group.End                   `json:",omitempty"`

	timeout time.Duration // of the call, if that is longer than callTimeout; it is not sent
}

// reply is the outcome of a task for one Raft group on one node.
type reply struct {
	Error    string               `json:",omitempty"`
	Closed   bool                 `json:",omitempty"` // the replica is not open, but may be intact
	Replica  uint64               `json:",omitempty"`
	Position multiraft.Position   `json:",omitzero"`
	Reach    partition.Reach      `json:",omitzero"`
	Tail     partition.Tail       `json:",omitzero"`
	Imports  bool                 `json:",omitempty"` // the replica lacks records of its metadata.Import
	Leads    bool                 `json:",omitempty"`
	End      int64                `json:",omitempty"`
	Open     []txn.Open           `json:",omitempty"`
	Actions  []txn.RecoveryAction `json:"Verdicts,omitempty"`
	Live     []int32              `json:",omitempty"`
	Highest  int32                `json:",omitempty"`

	unanswered bool // the call has failed, and Error says why
}

// replicaLocation identifies a Raft group on a node.
type replicaLocation struct {
	raftGroup uint64
	node      int32
}

// callAll sends a request to the nodes of some locations, to all at once. The result has a reply for each location,
// even if its call has failed.
func (s *Service) callAll(ctx context.Context, req request, locations []replicaLocation) map[replicaLocation]reply {
	ctx, cancel := clock.WithTimeout(ctx, s.cfg.Clock, max(req.timeout, callTimeout))
	defer cancel()
	byNode := map[int32][]uint64{}
	for _, at := range locations {
		byNode[at.node] = append(byNode[at.node], at.raftGroup)
	}
	var mu sync.Mutex
	out := make(map[replicaLocation]reply, len(locations))
	calls := clock.Group{Clock: s.cfg.Clock}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		req := req
		req.Groups = byNode[node]
		calls.Go(func() {
			replies, err := s.call(ctx, node, req)
			if err != nil {
				replies = slices.Repeat([]reply{{Error: err.Error(), unanswered: true}}, len(req.Groups))
			}
			mu.Lock()
			defer mu.Unlock()
			for i, id := range req.Groups {
				out[replicaLocation{id, node}] = replies[i]
			}
		})
	}
	calls.Wait()
	return out
}

// call sends a request to one node, which may be this one.
func (s *Service) call(ctx context.Context, node int32, req request) ([]reply, error) {
	if node != s.cfg.Node && !s.cfg.View.Live(node) {
		return nil, errors.New("the node can't be reached")
	}
	replies, err := s.endpoint().Call(ctx, node, req)
	if err != nil {
		return nil, err
	}
	if len(replies) != len(req.Groups) {
		return nil, fmt.Errorf("%d replies about %d partitions", len(replies), len(req.Groups))
	}
	return replies, nil
}

func (s *Service) endpoint() rpc.Endpoint[request, []reply] {
	return rpc.Endpoint[request, []reply]{Method: rpc.MethodRecovery, Node: s.cfg.Node, Peers: s.cfg.Peers, Serve: s.serve}
}

// Register has the service answer the calls of other nodes.
func (s *Service) Register(m *rpc.Mux) {
	s.endpoint().Register(m)
	m.Handle(rpc.MethodSurvivingMetadata, s.handleMetadata)
}

// handleMetadata answers with this node's survivingMetadata.
func (s *Service) handleMetadata(context.Context, int32, []byte) ([]byte, error) {
	m, err := readMetadata(s.cfg.WAL)
	if err != nil {
		return nil, err
	}
	return m.encode()
}
