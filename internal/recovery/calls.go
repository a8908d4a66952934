package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
)

// The methods of calls between nodes.
const (
	// Method carries a request and its replies as JSON.
	Method uint16 = 0x0d00
	// MetadataMethod has no request. It is answered with the node's survivingMetadata.
	MetadataMethod uint16 = 0x0d01
)

// task is what a node is asked to do with each of some Raft groups.
type task string

const (
	taskSurvey  task = "survey"  // report the position of the replica's log
	taskLead    task = "lead"    // take over if chosen; as the leader, report the end and open transactions
	taskJudge   task = "judge"   // txn.Coordinator.Settle
	taskEnd     task = "end"     // end open transactions
	taskLower   task = "lower"   // group.Lower
	taskHighest task = "highest" // registry.Registry.Highest
	taskLive    task = "live"    // report the nodes that can be reached
	taskWaits   task = "waits"   // as the metadata's leader, report what recoveries wait for
)

type request struct {
	Task task
	// Index is that of the image from which the request follows.
	Index   uint64
	Groups  []uint64
	Open    []txn.Open                    `json:",omitempty"`
	Endings map[uint64][]partition.Ending `json:",omitempty"`
	Ends    []group.End                   `json:",omitempty"`
}

// reply is the outcome of a task for one Raft group on one node.
type reply struct {
	Error    string             `json:",omitempty"`
	Closed   bool               `json:",omitempty"` // the replica is not open, but may be sound
	Replica  uint64             `json:",omitempty"`
	Position multiraft.Position `json:",omitzero"`
	Reach    partition.Reach    `json:",omitzero"`
	Leads    bool               `json:",omitempty"`
	End      int64              `json:",omitempty"`
	Open     []txn.Open         `json:",omitempty"`
	Verdicts []txn.Verdict      `json:",omitempty"`
	Live     []int32            `json:",omitempty"`
	Highest  int32              `json:",omitempty"`

	unanswered bool // Error is that of the call
}

// place is a Raft group on a node.
type place struct {
	raftGroup uint64
	node      int32
}

// ask sends a request to the nodes of places, to all at once. The result has each of the places.
func (s *Service) ask(ctx context.Context, req request, places []place) map[place]reply {
	ctx, cancel := clock.WithTimeout(ctx, s.cfg.Clock, callTimeout)
	defer cancel()
	byNode := map[int32][]uint64{}
	for _, at := range places {
		byNode[at.node] = append(byNode[at.node], at.raftGroup)
	}
	var mu sync.Mutex
	out, calls := make(map[place]reply, len(places)), clock.Group{Clock: s.cfg.Clock}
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
				out[place{id, node}] = replies[i]
			}
		})
	}
	calls.Wait()
	return out
}

func (s *Service) call(ctx context.Context, node int32, req request) (replies []reply, err error) {
	if node == s.cfg.Node {
		return s.serve(ctx, req)
	}
	if !s.cfg.View.Live(node) {
		return nil, errors.New("the node can't be reached")
	}
	body, err := json.Marshal(req)
	if err == nil {
		body, err = s.cfg.Peers.Call(ctx, node, Method, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &replies)
	}
	if err == nil && len(replies) != len(req.Groups) {
		err = fmt.Errorf("%d replies about %d partitions", len(replies), len(req.Groups))
	}
	return replies, err
}

// HandleCall answers a call of Method or MetadataMethod.
func (s *Service) HandleCall(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	if method == MetadataMethod {
		m, err := readMetadata(s.cfg.WAL)
		if err != nil {
			return nil, err
		}
		return m.encode()
	}
	var req request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	replies, err := s.serve(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(replies)
}

// atOnce is for how many Raft groups a node does a task at the same time.
const atOnce = 64

func (s *Service) serve(ctx context.Context, req request) ([]reply, error) {
	if err := s.cfg.Reconciled(ctx, req.Index); err != nil {
		return nil, err
	}
	// After a restart with an older image, replicas would exchange messages and take records again.
	if s.saved.Load() < req.Index {
		index, err := s.cfg.Metadata.Save(ctx)
		if err != nil {
			return nil, err
		}
		s.saved.Store(index)
	}
	replies, tasks := make([]reply, len(req.Groups)), clock.Group{Clock: s.cfg.Clock}
	for i, id := range req.Groups {
		tasks.Go(func() {
			if err := s.do(ctx, &req, id, &replies[i]); err != nil {
				replies[i].Error = err.Error()
			}
		})
		if (i+1)%atOnce == 0 {
			tasks.Wait()
		}
	}
	tasks.Wait()
	return replies, ctx.Err()
}

func (s *Service) do(ctx context.Context, req *request, raftGroup uint64, out *reply) (err error) {
	switch req.Task {
	case taskLive:
		out.Live = s.cfg.View.LiveNodes()
		return nil
	case taskWaits:
		s.mu.Lock()
		defer s.mu.Unlock()
		out.Error = s.waits
		return nil
	}
	img, clk := s.cfg.Metadata.Image(), s.cfg.Clock
	ref, exists := img.Groups.Get(raftGroup)
	p, open := s.cfg.Partitions.Group(raftGroup)
	r, registered := s.cfg.RaftGroups.Group(raftGroup)
	if !exists || !open || !registered {
		if exists {
			cause, _ := s.cfg.WhyClosed(ref.Partition)
			out.Closed = cause != "" && cause != metadata.Fenced
		}
		return errors.New("the replica is not open")
	}
	switch survivor := (multiraft.Survivor{Replica: r}); req.Task {
	case taskSurvey:
		out.Replica, out.Leads, out.End = r.ID(), p.Leading() != 0, p.HighWatermark()
		if out.Position, err = await(ctx, clk, survivor.Position); err == nil {
			var unknown error // while the replica gets messages, its log may change under the read
			if out.Reach, unknown = partition.ReachOf(p, survivor, out.Position); ref.Partition.Recovery.Stage == metadata.Choosing {
				err = unknown
			}
		}
	case taskLead:
		err = lead(ctx, ref, p, survivor, out)
	case taskJudge:
		out.Verdicts, err = await(ctx, clk, func(done func([]txn.Verdict, error)) { s.cfg.Transactions.Settle(p.Index(), req.Open, done) })
	case taskEnd:
		for _, e := range req.Endings[raftGroup] {
			err = cmp.Or(err, s.end(ctx, p, e))
		}
	case taskLower:
		// A late request must not lower the offsets of records that have come since.
		ends := slices.DeleteFunc(slices.Clone(req.Ends), func(e group.End) bool { return !img.Recovering(e.Topic, e.Partition) })
		err = awaitError(ctx, clk, func(done func(error)) { group.Lower(s.cfg.Groups, p.Index(), ends, done) })
	case taskHighest:
		out.Highest, err = s.cfg.Registry.Highest(ctx)
	default:
		err = fmt.Errorf("unknown task %q", req.Task)
	}
	return err
}

// lead does taskLead.
func lead(ctx context.Context, ref metadata.PartitionRef, p *partition.Partition, survivor multiraft.Survivor, out *reply) (err error) {
	if rec := ref.Partition.Recovery; rec.Stage == metadata.Settling && ref.Partition.Replicas[0].ID == p.ReplicaID() {
		if survivor.Replica.Fenced() {
			return multiraft.ErrFenced
		}
		if p.Leading() <= rec.Term {
			return cmp.Or(partition.TakeOver(p, survivor, rec.Term), errors.New("the replica is applying its log"))
		}
		if _, out.End, err = p.EpochEnd(ctx, -1, int32(rec.Term)); err != nil {
			return err
		}
	}
	if err := p.Confirm(ctx); err != nil {
		return err
	}
	if ref.Partition.Recovery.Stage == metadata.Restoring {
		if p.Tier().Restoring() {
			return errors.New("its records are being restored")
		}
		out.End = p.HighWatermark()
	}
	if p.Mirror().Position().Active {
		return nil // The link copies the lost markers again.
	}
	for _, x := range p.OpenTransactions() {
		out.Open = append(out.Open, txn.Open{
			Partition: txn.Partition{Topic: p.Topic(), Index: p.Index()},
			Producer:  x.ID, Epoch: x.Epoch, First: x.TransactionStart, LastEnded: partition.LastEnded(p, x.ID),
		})
	}
	return nil
}

// end writes a marker. The coordinator of groups must learn of those in its partitions.
func (s *Service) end(ctx context.Context, p *partition.Partition, e partition.Ending) error {
	return awaitError(ctx, s.cfg.Clock, func(done func(error)) {
		if p.Topic() == group.Topic {
			s.cfg.Groups.EndTransaction(p.Index(), e, done)
		} else {
			p.EndTransaction(0, e, func(_ int64, err error) { done(err) })
		}
	})
}

// await begins an operation, and waits for its result until ctx ends.
func await[T any](ctx context.Context, clk clock.Clock, begin func(done func(T, error))) (T, error) {
	type result struct {
		value T
		err   error
	}
	ended := make(chan result, 1)
	begin(func(value T, err error) { ended <- result{value, err} })
	r, late := clock.Recv(clk, ctx, ended)
	return r.value, cmp.Or(late, r.err)
}

func awaitError(ctx context.Context, clk clock.Clock, begin func(done func(error))) error {
	_, err := await(ctx, clk, func(done func(struct{}, error)) { begin(func(err error) { done(struct{}{}, err) }) })
	return err
}
