package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// round runs the recovery steps that one metadata image calls for.
type round struct {
	*Service
	img *metadata.Image
	all []metadata.PartitionRef // the image's partitions
}

func (s *Service) newRound(img *metadata.Image) *round {
	return &round{Service: s, img: img, all: partitionsOf(img)}
}

// step advances all pending recoveries as far as it can. If any recovery must wait, the error says why.
func (s *Service) step(ctx context.Context) error {
	// A partition that waits for a survivor must not hold up the others, so both rounds always run.
	choosing := s.newRound(s.cfg.Metadata.Image()).choose(ctx)
	settling := s.newRound(s.cfg.Metadata.Image()).settle(ctx)
	return cmp.Or(choosing, settling)
}

// where returns the partitions that match.
func (r *round) where(match func(metadata.PartitionRef) bool) []metadata.PartitionRef {
	return slices.DeleteFunc(slices.Clone(r.all), func(ref metadata.PartitionRef) bool { return !match(ref) })
}

func inStage(stage metadata.Stage) func(metadata.PartitionRef) bool {
	return func(ref metadata.PartitionRef) bool { return ref.Partition.Recovery.Stage == stage }
}

func ofTopic(topic string) func(metadata.PartitionRef) bool {
	return func(ref metadata.PartitionRef) bool { return ref.Topic.Name == topic }
}

// commit writes steps to the metadata.
func (r *round) commit(ctx context.Context, steps []controller.RecoveryStep) error {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, callTimeout)
	defer cancel()
	return r.cfg.Controller.Recover(ctx, steps)
}

// stepOf returns a step that keeps the first replica of a partition, and changes nothing else.
func stepOf(p *metadata.Partition) controller.RecoveryStep {
	return controller.RecoveryStep{Group: p.Group, To: p.Recovery, Replicas: []uint64{p.Replicas[0].ID}}
}

// callLeaders sends a request to the leaders of some partitions. It returns a reply for each
// partition, and the first error among them.
func (r *round) callLeaders(ctx context.Context, req request, refs []metadata.PartitionRef) ([]reply, error) {
	locations := make([]replicaLocation, len(refs))
	for i, ref := range refs {
		locations[i] = replicaLocation{ref.Partition.Group, r.leaderOf(ref.Partition)}
	}
	req.Index = r.img.Index
	byLocation := r.callAll(ctx, req, locations)
	replies := make([]reply, len(refs))
	var first error
	for i, at := range locations {
		replies[i] = byLocation[at]
		if first == nil && replies[i].Error != "" {
			first = r.leaderError(refs[i], at.node, replies[i].Error)
		}
	}
	return replies, first
}

// leaderOf returns the node that leads a partition or is chosen to, or -1.
func (r *round) leaderOf(p *metadata.Partition) int32 {
	switch p.Recovery.Stage {
	case metadata.Choosing:
		return -1
	case metadata.Settling:
		return p.Replicas[0].Node
	}
	return r.leader(p.Group)
}

func (r *round) leaderError(ref metadata.PartitionRef, node int32, text string) error {
	if !r.cfg.View.Live(node) {
		return fmt.Errorf("%s has no leader. If its nodes are lost, %s", nameOf(ref), electAdvice(ref))
	}
	return fmt.Errorf("%s on node %d: %s", nameOf(ref), node, text)
}

// reachesMajority reports whether this node reaches most of a partition's replicas.
func (r *round) reachesMajority(p *metadata.Partition) bool {
	reached := 0
	for _, x := range p.All() {
		if r.cfg.View.Live(x.Node) && !p.Lost(x.ID) {
			reached++
		}
	}
	return 2*reached > len(p.All())
}

// partitionsOf lists an image's partitions by topic and index.
func partitionsOf(img *metadata.Image) []metadata.PartitionRef {
	var all []metadata.PartitionRef
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		t := img.Topics.At(name)
		for _, p := range t.Partitions {
			all = append(all, metadata.PartitionRef{Topic: t, Partition: p})
		}
	}
	return all
}

func nameOf(ref metadata.PartitionRef) string {
	return fmt.Sprint(ref.Topic.Name, "-", ref.Partition.Index)
}

// electAdvice names the command that begins the recovery of a partition, or begins it again.
func electAdvice(ref metadata.PartitionRef) string {
	return fmt.Sprintf("see chronik cluster elect --unclean %s -p %d", ref.Topic.Name, ref.Partition.Index)
}
