package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// tasksAtOnce is the number of Raft groups for which a node runs a task concurrently.
const tasksAtOnce = 64

// serve does the task of a request on this node, and returns a reply for each of its Raft groups.
func (s *Service) serve(ctx context.Context, req request) ([]reply, error) {
	if err := s.followImage(ctx, req.Index); err != nil {
		return nil, err
	}
	replies := make([]reply, len(req.Groups))
	tasks := clock.Group{Clock: s.cfg.Clock}
	for i, id := range req.Groups {
		tasks.Go(func() {
			if err := s.do(ctx, &req, id, &replies[i]); err != nil {
				replies[i].Error = err.Error()
			}
		})
		if (i+1)%tasksAtOnce == 0 {
			tasks.Wait()
		}
	}
	tasks.Wait()
	return replies, ctx.Err()
}

// followImage waits until the node's replicas follow the image at an index, and makes that image durable. After a
// restart with an older image, replicas would exchange messages and accept records again.
func (s *Service) followImage(ctx context.Context, index uint64) error {
	if err := s.cfg.Reconciled(ctx, index); err != nil {
		return err
	}
	if s.saved.Load() >= index {
		return nil
	}
	saved, err := s.cfg.Metadata.Save(ctx)
	if err != nil {
		return err
	}
	s.saved.Store(saved)
	return nil
}

// do does the task of a request for one Raft group. What it has put into out is sent even if it fails.
func (s *Service) do(ctx context.Context, req *request, raftGroup uint64, out *reply) error {
	switch req.Task {
	case taskLive:
		out.Live = s.cfg.View.LiveNodes()
		return nil
	case taskWaits:
		out.Error = s.Waits()
		return nil
	}
	img := s.cfg.Metadata.Image()
	r, open := s.openReplica(img, raftGroup)
	if !open {
		out.Closed = s.mayBeIntact(img, raftGroup)
		return errors.New("the replica is not open")
	}
	var err error
	switch req.Task {
	case taskSurvey:
		err = s.reportLog(ctx, r, out)
	case taskLead:
		err = r.lead(ctx, out)
	case taskDecide:
		out.Actions, err = s.decideTransactions(ctx, r.p.Index(), req.Open)
	case taskEnd:
		err = s.writeMarkers(ctx, r.p, req.Endings[raftGroup])
	case taskLower:
		err = s.lowerOffsets(ctx, img, r.p.Index(), req.Ends)
	case taskHighest:
		out.Highest, err = s.cfg.Registry.Highest(ctx)
	default:
		err = fmt.Errorf("unknown task %q", req.Task)
	}
	return err
}

// localReplica is this node's open replica of a partition.
type localReplica struct {
	meta     *metadata.Partition
	p        *partition.Partition
	survivor multiraft.Survivor
}

func (s *Service) openReplica(img *metadata.Image, raftGroup uint64) (localReplica, bool) {
	ref, exists := img.Groups.Get(raftGroup)
	p, open := s.cfg.Partitions.Group(raftGroup)
	r, registered := s.cfg.RaftGroups.Group(raftGroup)
	if !exists || !open || !registered {
		return localReplica{}, false
	}
	return localReplica{meta: ref.Partition, p: p, survivor: multiraft.Survivor{Replica: r}}, true
}

// mayBeIntact reports whether a replica is closed for a reason other than corruption.
func (s *Service) mayBeIntact(img *metadata.Image, raftGroup uint64) bool {
	ref, exists := img.Groups.Get(raftGroup)
	if !exists {
		return false
	}
	cause, _ := s.cfg.WhyClosed(ref.Partition)
	return cause != "" && cause != adminapi.Fenced
}

// reportLog does taskSurvey: it reports how far the replica's Raft log and records reach.
func (s *Service) reportLog(ctx context.Context, r localReplica, out *reply) error {
	out.Replica = r.survivor.Replica.ID()
	out.Leads = r.p.Leading() != 0
	out.Imports = r.p.Tier().RecoveryList() != "" && r.p.Tier().Restoring()
	out.End = r.p.HighWatermark()
	var err error
	out.Position, err = await(ctx, s.cfg.Clock, r.survivor.Position)
	if err != nil {
		return err
	}
	out.Reach, err = r.p.ReachOf(r.survivor, out.Position)
	if err == nil {
		out.Tail, err = r.p.TailOf(r.survivor)
	}
	if r.meta.Recovery.Stage != metadata.Choosing {
		// The replica still gets messages, so its log may have changed under the read.
		return nil
	}
	return err
}

// lead does taskLead: the replica takes over if it was chosen, and as the leader reports its end offset and open
// transactions.
func (r localReplica) lead(ctx context.Context, out *reply) error {
	stage := r.meta.Recovery.Stage
	if stage == metadata.Settling && r.meta.Replicas[0].ID == r.p.ReplicaID() {
		if err := r.takeOver(ctx, out); err != nil {
			return err
		}
	}
	if err := r.p.Confirm(ctx); err != nil {
		return err
	}
	if stage == metadata.Restoring {
		if r.p.Tier().Restoring() {
			return errors.New("its records are being restored")
		}
		out.End = r.p.HighWatermark()
	}
	// The transactions of a mirror stay open, because its link copies the lost markers again.
	if !r.p.Mirror().Position().Active {
		out.Open = openTransactions(r.p)
	}
	return nil
}

// takeOver makes the chosen replica the leader, and returns an error until the replica leads. Then it reports where the
// surviving log ends.
func (r localReplica) takeOver(ctx context.Context, out *reply) error {
	if r.survivor.Replica.Fenced() {
		return multiraft.ErrFenced
	}
	term := r.meta.Recovery.Term
	if r.p.Leading() <= term {
		if err := r.p.TakeOver(r.survivor, term); err != nil {
			return err
		}
		return errors.New("the replica is applying its log")
	}
	var err error
	_, out.End, err = r.p.EpochEnd(ctx, -1, int32(term))
	return err
}

func openTransactions(p *partition.Partition) []txn.Open {
	var open []txn.Open
	for _, x := range p.OpenTransactions() {
		open = append(open, txn.Open{
			Partition: txn.Partition{Topic: p.Topic(), Index: p.Index()},
			Producer:  x.ID,
			Epoch:     x.Epoch,
			First:     x.TransactionStart,
			LastEnded: p.LastEnded(x.ID),
		})
	}
	return open
}

// decideTransactions does taskDecide for a partition of the transaction coordinator.
func (s *Service) decideTransactions(ctx context.Context, index int32, open []txn.Open) ([]txn.RecoveryAction, error) {
	return await(ctx, s.cfg.Clock, func(done func([]txn.RecoveryAction, error)) {
		s.cfg.Transactions.Settle(index, open, done)
	})
}

// writeMarkers does taskEnd. It tries all endings, and returns the first error.
func (s *Service) writeMarkers(ctx context.Context, p *partition.Partition, endings []partition.Ending) error {
	var first error
	for _, e := range endings {
		err := awaitError(ctx, s.cfg.Clock, func(done func(error)) {
			if p.Topic() == group.Topic {
				// The group coordinator must learn of the markers in its own partitions.
				s.cfg.Groups.EndTransaction(p.Index(), e, done)
				return
			}
			p.EndTransaction(0, e, func(_ int64, err error) { done(err) })
		})
		first = cmp.Or(first, err)
	}
	return first
}

// lowerOffsets does taskLower for a partition of the group coordinator.
func (s *Service) lowerOffsets(ctx context.Context, img *metadata.Image, index int32, ends []group.End) error {
	// A late request must not lower the offsets of records that have come since the recovery.
	ends = slices.DeleteFunc(slices.Clone(ends), func(e group.End) bool {
		return !img.Recovering(e.Topic, e.Partition)
	})
	return awaitError(ctx, s.cfg.Clock, func(done func(error)) {
		group.Lower(s.cfg.Groups, index, ends, done)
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
	r, err := clock.Recv(clk, ctx, ended)
	if err != nil {
		return r.value, err
	}
	return r.value, r.err
}

// awaitError is await for an operation without a value.
func awaitError(ctx context.Context, clk clock.Clock, begin func(done func(error))) error {
	_, err := await(ctx, clk, func(done func(struct{}, error)) {
		begin(func(err error) { done(struct{}{}, err) })
	})
	return err
}
