package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/transport"
)

// Elect plans the recovery of those of some partitions that have no leader. With execute it begins
// them, and waits for their ends until ctx ends; they go on after that. named has the partitions by
// topic. nil stands for all, but then none continues without a surviving log.
func (s *Service) Elect(ctx context.Context, named map[string][]int32, execute bool) ([]metadata.UncleanElection, error) {
	img, err := s.cfg.Controller.Read(ctx)
	if err != nil {
		return nil, fmt.Errorf("the cluster's metadata can't be read; if they have lost their majority, see chronik recover --help: %w", err)
	}
	r := s.newRound(img)
	refs, err := r.leaderless(ctx, named)
	if err != nil {
		return nil, err
	}
	var plan []metadata.UncleanElection
	var steps []controller.RecoveryStep
	var awaited []attempt
	surveyed := r.survey(ctx, refs)
	witnesses := r.witnesses(ctx, surveyed)
	for i, l := range surveyed {
		p := refs[i].Partition
		if l.leads && !p.Recovery.Pending() {
			continue
		}
		if l.slow != nil {
			return nil, fmt.Errorf("%w: try again, or upgrade or stop that node", l.slow)
		}
		for _, node := range l.unreached {
			if by, ok := witnesses[node]; ok {
				return nil, fmt.Errorf("node %d has a replica of %s, and node %d reaches it, but node %d did not: mend that link and try again, or stop node %[1]d",
					node, nameOf(refs[i]), by, s.cfg.Node)
			}
		}
		e := metadata.UncleanElection{Topic: refs[i].Topic.Name, Partition: p.Index, Node: l.node, Lost: l.lost, End: l.best.End, Empty: l.best.Replica == 0}
		e.Skipped = e.Empty && named == nil
		if l.closed != nil && !e.Skipped {
			return nil, fmt.Errorf("%w, but may be sound: chronik cluster status says how to open it. To give it up, stop that node", l.closed)
		}
		number := p.Recovery.Number
		if !e.Skipped && (!p.Recovery.Pending() || len(l.lost) > 0) {
			number++
			steps = append(steps, controller.RecoveryStep{Group: p.Group, To: metadata.Recovery{Number: number, Stage: metadata.Choosing}, Replicas: l.usable, Node: l.node})
		}
		plan, awaited = append(plan, e), append(awaited, attempt{p.Group, number})
	}
	if !execute {
		return plan, nil
	}
	if len(steps) > 0 {
		if err := s.cfg.Controller.RequireVersion(ctx, transport.RecoveryVersion); errors.Is(err, controller.ErrOlderNode) {
			return nil, fmt.Errorf("%w. If their disks are lost, start them all with this release and empty data directories, and see chronik cluster status", err)
		} else if err != nil {
			return nil, err
		}
		if err := r.commit(ctx, steps); err != nil {
			return nil, err
		}
	}
	return plan, s.awaitEnds(ctx, plan, awaited)
}

// witnesses returns, for each node that some node reaches, one that does. It asks only if a survey
// has not reached a replica: one broken link must not make a survivor count as lost.
func (r *round) witnesses(ctx context.Context, surveyed []logs) map[int32]int32 {
	if !slices.ContainsFunc(surveyed, func(l logs) bool { return len(l.unreached) > 0 }) {
		return nil
	}
	var places []place
	for _, node := range r.cfg.View.LiveNodes() {
		places = append(places, place{metadata.MetadataGroup, node})
	}
	replies, by := r.ask(ctx, request{Task: taskLive}, places), map[int32]int32{}
	for _, at := range places {
		for _, node := range replies[at].Live {
			by[node] = at.node
		}
	}
	return by
}

// attempt is a recovery of a partition.
type attempt struct{ raftGroup, number uint64 }

// leaderless returns the named partitions that may need a recovery. If there are any, it leaves
// time for an ordinary election, and for a leader without a majority to step down.
func (r *round) leaderless(ctx context.Context, named map[string][]int32) ([]metadata.PartitionRef, error) {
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
	refs := r.where(func(ref metadata.PartitionRef) bool {
		p := ref.Partition
		return (named == nil || asked[p.Group]) && (p.Recovery.Pending() || r.leader(p.Group) < 0 || 2*r.reachable(p) <= len(p.All()))
	})
	if len(refs) == 0 {
		return nil, nil
	}
	return refs, clock.Sleep(ctx, r.cfg.Clock, 3*r.cfg.ElectionTimeout)
}

// awaitEnds completes the plan with the results of its recoveries.
func (s *Service) awaitEnds(ctx context.Context, plan []metadata.UncleanElection, awaited []attempt) error {
	waits := "it takes longer"
	for {
		img, pending := s.cfg.Metadata.Image(), false
		for i, a := range awaited {
			switch e, p := &plan[i], img.Groups.At(a.raftGroup).Partition; {
			case e.Skipped || e.Done:
			case p == nil || p.Recovery.Number < a.number:
				return fmt.Errorf("%s-%d has changed meanwhile: try again", e.Topic, e.Partition)
			case p.Recovery.Pending():
				pending = true
			default:
				e.Done, e.Node, e.End, e.Torn = true, p.Replicas[0].Node, p.Recovery.End, p.Recovery.Torn
			}
		}
		if !pending {
			return nil
		}
		leader := place{metadata.MetadataGroup, s.leader(metadata.MetadataGroup)}
		if a := s.ask(ctx, request{Task: taskWaits}, []place{leader})[leader]; !a.unanswered {
			waits = cmp.Or(a.Error, waits)
		}
		if clock.Sleep(ctx, s.cfg.Clock, 4*roundPause) != nil {
			return fmt.Errorf("the recovery has begun, and goes on by itself. It has not ended because %s", waits)
		}
	}
}
