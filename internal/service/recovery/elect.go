package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Elect plans an unclean leader election for each of the named partitions that has no leader. With order.Execute it
// starts the recoveries, and waits until they finish or ctx ends; they continue in the background after that. named has
// the partitions by topic. nil stands for all, but then partitions without a surviving log are skipped.
func (s *Service) Elect(
	ctx context.Context, named map[string][]int32, order adminapi.UncleanOrder,
) ([]adminapi.UncleanElection, error) {
	img, err := s.cfg.Controller.Read(ctx)
	if err != nil {
		return nil, fmt.Errorf("the cluster's metadata can't be read; "+
			"if they have lost their majority, see chronik recover --help: %w", err)
	}
	r := s.newRound(img)
	elections, err := r.planElections(ctx, named, order)
	if err != nil {
		return nil, err
	}
	if !order.Execute {
		return resultsOf(elections), nil
	}
	if err := r.begin(ctx, elections); err != nil {
		return nil, err
	}
	err = s.awaitEnds(ctx, elections)
	return resultsOf(elections), err
}

// election is the recovery of one partition, as an operator has asked for it.
type election struct {
	result    adminapi.UncleanElection
	raftGroup uint64
	// number is the metadata.Recovery.Number of the recovery that the election waits for.
	number uint64
	// step begins the recovery. It is nil if the partition is skipped, or if a pending recovery simply continues.
	step *controller.RecoveryStep
}

func resultsOf(elections []*election) []adminapi.UncleanElection {
	var results []adminapi.UncleanElection
	for _, e := range elections {
		results = append(results, e.result)
	}
	return results
}

// planLookupTimeout bounds a plan's wait for the bucket, so that the command gets its answer in time.
const planLookupTimeout = callTimeout / 3

// planElections surveys the named partitions, and plans an election for each that needs one.
func (r *round) planElections(
	ctx context.Context, named map[string][]int32, order adminapi.UncleanOrder,
) ([]*election, error) {
	refs, err := r.leaderless(named)
	if err != nil {
		return nil, err
	}
	if len(refs) > 0 {
		// This leaves time for an ordinary election, and for a leader without a majority to step down.
		if err := clock.Sleep(ctx, r.cfg.Clock, 3*r.cfg.ElectionTimeout); err != nil {
			return nil, err
		}
	}
	surveys := r.survey(ctx, refs)
	rules := electionRules{
		self:          r.cfg.Node,
		named:         named != nil,
		withoutBucket: order.WithoutBucket,
		witnesses:     r.witnesses(ctx, surveys),
	}
	if !order.WithoutBucket {
		// This only informs the operator. The recovery compares again once the replicas have stopped exchanging
		// messages.
		brief, cancel := clock.WithTimeout(ctx, r.cfg.Clock, planLookupTimeout)
		defer cancel()
		r.compareWithBucket(brief, surveys, func(s *survey) bool { return !s.leads })
	}
	var elections []*election
	for _, s := range surveys {
		e, err := planElection(s, rules)
		if err != nil {
			return nil, err
		}
		if e != nil {
			elections = append(elections, e)
		}
	}
	return elections, nil
}

// leaderless returns the named partitions that may need a recovery.
func (r *round) leaderless(named map[string][]int32) ([]metadata.PartitionRef, error) {
	asked := map[uint64]bool{}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		t := r.img.Topics.At(name)
		for _, index := range named[name] {
			if t == nil || index < 0 || int(index) >= len(t.Partitions) {
				return nil, fmt.Errorf("there is no partition %s-%d", name, index)
			}
			asked[t.Partitions[index].Group] = true
		}
	}
	return r.where(func(ref metadata.PartitionRef) bool {
		p := ref.Partition
		if named != nil && !asked[p.Group] {
			return false
		}
		return p.Recovery.Pending() || r.leader(p.Group) < 0 || !r.reachesMajority(p)
	}), nil
}

// witnesses maps each node that is reachable from anywhere to a node that reaches it. It asks only if a survey has not
// reached a replica, because one broken connection must not make a survivor count as lost.
func (r *round) witnesses(ctx context.Context, surveys []survey) map[int32]int32 {
	if !slices.ContainsFunc(surveys, func(s survey) bool { return len(s.unreached) > 0 }) {
		return nil
	}
	var locations []replicaLocation
	for _, node := range r.cfg.View.LiveNodes() {
		locations = append(locations, replicaLocation{metadata.MetadataGroup, node})
	}
	replies := r.callAll(ctx, request{Task: taskLive}, locations)
	witnesses := map[int32]int32{}
	for _, at := range locations {
		for _, node := range replies[at].Live {
			witnesses[node] = at.node
		}
	}
	return witnesses
}

// electionRules are what planElection needs besides a survey.
type electionRules struct {
	self          int32
	named         bool            // the operator has named the partition
	withoutBucket bool            // the operator gives up the records in the bucket
	witnesses     map[int32]int32 // see round.witnesses
}

// planElection decides which replicas of a partition are given up. It returns nil if the partition
// needs no recovery, and an error if a replica that would be given up may still have its records.
func planElection(s survey, rules electionRules) (*election, error) {
	p := s.ref.Partition
	if s.leads && !p.Recovery.Pending() {
		return nil, nil
	}
	if s.slowErr != nil {
		return nil, fmt.Errorf("%w: try again, or upgrade or stop that node", s.slowErr)
	}
	for _, node := range s.unreached {
		if witness, ok := rules.witnesses[node]; ok {
			return nil, fmt.Errorf("node %d has a replica of %s, and node %d reaches it, but node %d did not: "+
				"fix that network connection and try again, or stop node %[1]d", node, nameOf(s.ref), witness, rules.self)
		}
	}
	empty := s.best.Replica == 0
	e := &election{raftGroup: p.Group, number: p.Recovery.Number, result: adminapi.UncleanElection{
		Topic:     s.ref.Topic.Name,
		Partition: p.Index,
		Node:      s.node,
		Lost:      s.lost,
		End:       s.best.End,
		Empty:     empty,
		Skipped:   empty && !rules.named,
	}}
	if s.list != nil {
		e.result.FromBucket = true
		e.result.End = s.list.List.End
	}
	if s.bucketErr != nil {
		e.result.BucketError = s.bucketErr.Error()
	}
	if e.result.Skipped {
		return e, nil
	}
	if s.closedErr != nil {
		return nil, fmt.Errorf("%w, but may be intact: chronik cluster status says how to open it. "+
			"To give it up, stop that node", s.closedErr)
	}
	givesBucketUp := rules.withoutBucket && p.Recovery.Stage == metadata.Choosing && !p.Recovery.WithoutBucket
	if p.Recovery.Pending() && len(s.lost) == 0 && !givesBucketUp {
		return e, nil
	}
	e.number++
	e.step = &controller.RecoveryStep{
		Group:    p.Group,
		To:       metadata.Recovery{Number: e.number, Stage: metadata.Choosing, WithoutBucket: rules.withoutBucket},
		Replicas: s.usable,
		Node:     s.node,
	}
	return e, nil
}

// begin commits the first steps of some elections.
func (r *round) begin(ctx context.Context, elections []*election) error {
	var steps []controller.RecoveryStep
	for _, e := range elections {
		if e.step != nil {
			steps = append(steps, *e.step)
		}
	}
	if len(steps) == 0 {
		return nil
	}
	return r.commit(ctx, steps)
}

// awaitEnds waits for the recoveries of some elections, and completes their results.
func (s *Service) awaitEnds(ctx context.Context, elections []*election) error {
	waits := "it takes longer"
	for {
		pending, err := collectResults(s.cfg.Metadata.Image(), elections)
		if err != nil {
			return err
		}
		if !pending {
			return nil
		}
		leader := replicaLocation{metadata.MetadataGroup, s.leader(metadata.MetadataGroup)}
		got := s.callAll(ctx, request{Task: taskWaits}, []replicaLocation{leader})[leader]
		if !got.unanswered {
			waits = cmp.Or(got.Error, waits)
		}
		if err := clock.Sleep(ctx, s.cfg.Clock, pollPause); err != nil {
			return fmt.Errorf("the recovery has begun, and goes on by itself. It has not ended because %s", waits)
		}
	}
}

// collectResults completes the elections whose recoveries have ended, and reports whether any is left.
func collectResults(img *metadata.Image, elections []*election) (pending bool, err error) {
	for _, e := range elections {
		p := img.Groups.At(e.raftGroup).Partition
		switch {
		case e.result.Skipped || e.result.Done:
		case p == nil || p.Recovery.Number < e.number:
			return false, fmt.Errorf("%s-%d has changed meanwhile: try again", e.result.Topic, e.result.Partition)
		case p.Recovery.Pending():
			pending = true
		default:
			e.result.Done = true
			e.result.BucketError = ""
			e.result.FromBucket = e.result.FromBucket || e.result.Empty && p.Recovery.End > 0
			e.result.Node = p.Replicas[0].Node
			e.result.End = p.Recovery.End
			e.result.Torn = p.Recovery.Torn
		}
	}
	return pending, nil
}
