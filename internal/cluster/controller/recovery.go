package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file keeps the stages of recoveries in the metadata. Package recovery takes the steps.

// RecoveryStep takes the recovery of a partition to a stage.
type RecoveryStep struct {
	Group uint64
	// To is the new state. A step to Choosing begins a recovery, and has the next number. Any other
	// has the present number. So a step that is late or repeated changes nothing.
	To metadata.Recovery
	// Replicas are the ids of those that stay. If there are none, Node gets an empty replica.
	Replicas []uint64
	Node     int32
	// SchemaFloor raises metadata.Image.SchemaFloor.
	SchemaFloor int32
}

// Recover commits steps, and returns once this node's image has them. The caller has required
// transport.RecoveryVersion. It may be called on any node.
func (c *Controller) Recover(ctx context.Context, steps []RecoveryStep) error {
	for some := range slices.Chunk(steps, c.cfg.Limits.Items) {
		op := &controllerpb.Recover{}
		for _, s := range some {
			op.Steps = append(op.Steps, &controllerpb.Recover_Step{
				Group: s.Group, To: recoveryProto(s.To), Replicas: s.Replicas, Node: s.Node, SchemaFloor: s.SchemaFloor,
			})
		}
		ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_Recover{Recover: op}}, 1)
		if err == nil {
			_, err = c.machine.Await(ctx, ans.Index)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func decideRecover(r *round, d *decision, op *controllerpb.Recover) *controllerpb.Command {
	d.next, d.ans.Items[0] = 1, &controllerpb.Item{}
	r.bytes += proto.Size(op)
	r.places = nil
	return &controllerpb.Command{Op: &controllerpb.Command_Recover{Recover: op}}
}

// applyRecover takes the steps that fit their partitions, and skips the others.
func applyRecover(b *metadata.Builder, op *controllerpb.Recover) {
	partitions := map[*metadata.Topic][]*metadata.Partition{}
	for _, s := range op.Steps {
		t, p := b.Group(s.Group)
		if p == nil {
			continue
		}
		to := recoveryFromProto(s.To)
		stay := slices.DeleteFunc(slices.Clone(p.All()), func(r metadata.Replica) bool {
			return !slices.Contains(s.Replicas, r.ID) || p.Lost(r.ID)
		})
		switch was := p.Recovery; {
		case len(stay) != len(s.Replicas), len(stay) == 0 && b.Node(s.Node) == nil:
		case to.Stage == metadata.Choosing && to.Number == was.Number+1:
			partitions[t] = append(partitions[t], withBucket(choosing(b, p, stay, s.Node), p, to))
		case to.Stage == metadata.Recovered && to.Number == was.Number && was.Stage == metadata.Restoring:
			next := *p
			next.Recovery = to
			partitions[t] = append(partitions[t], &next)
			b.RaiseSchemaFloor(s.SchemaFloor)
		case to.Stage > metadata.Choosing && to.Number == was.Number && was.Pending() && len(stay) == 1:
			next := *p
			if was.Stage == metadata.Settling {
				to.Term, to.Torn = was.Term, max(to.Torn, was.Torn)
			}
			next.Replicas, next.Change, next.Recovery = stay, nil, to
			partitions[t] = append(partitions[t], &next)
			b.RaiseSchemaFloor(s.SchemaFloor)
		}
	}
	for t, ps := range partitions {
		putPartitions(b, tieredIfImported(t, ps), ps...)
	}
}

// withBucket completes next, the result of choosing for p, with what a step says about the bucket.
func withBucket(next, p *metadata.Partition, to metadata.Recovery) *metadata.Partition {
	next.Recovery.WithoutBucket = to.WithoutBucket
	if to.Import != nil {
		next.Recovery.Term = to.Term
		next.Recovery.Import = &metadata.Import{List: to.Import.List, Tiered: to.Import.Tiered, Survivors: p.Replicas}
	}
	return next
}

// tieredIfImported turns a topic's tiered storage on if one of some partitions imports a tiered list.
// The surviving configs may be older than the list, and would then delete its records.
func tieredIfImported(t *metadata.Topic, ps []*metadata.Partition) *metadata.Topic {
	importsTiered := func(p *metadata.Partition) bool { return p.Recovery.Import != nil && p.Recovery.Import.Tiered }
	if metadata.Tiered(t.Configs) || !slices.ContainsFunc(ps, importsTiered) {
		return t
	}
	next := *t
	next.Configs = maps.Collect(maps.All(t.Configs)) // a copy that is not nil
	next.Configs[config.RemoteEnable] = "true"
	return &next
}

// choosing returns a partition whose recovery begins with some survivors, or else with an empty
// replica on a node. An import is given up, and the survivors from before it take its place.
func choosing(b *metadata.Builder, p *metadata.Partition, survivors []metadata.Replica, node int32) *metadata.Partition {
	if p.Recovery.Import != nil {
		survivors = slices.DeleteFunc(slices.Clone(p.Recovery.SetAside()), func(r metadata.Replica) bool {
			n := b.Node(r.Node)
			return n == nil || n.Dir != r.Dir
		})
	}
	next := reduced(p, survivors)
	next.Recovery = metadata.Recovery{Number: p.Recovery.Number + 1, Stage: metadata.Choosing, Term: p.Recovery.Term}
	if len(survivors) == 0 {
		r := metadata.Replica{ID: b.TakeReplica(), Node: node, Dir: b.Node(node).Dir, Log: b.TakeGroup()}
		next.Replicas, next.Founders = []metadata.Replica{r}, []uint64{r.ID}
	}
	return next
}

// reduced returns a partition that has only some of its replicas, and is to get the others back.
func reduced(p *metadata.Partition, survivors []metadata.Replica) *metadata.Partition {
	next := *p
	next.Replicas, next.Change, next.Founders = survivors, nil, p.Founding()
	next.Wanted = max(p.Wanted, int32(len(p.Target())))
	return &next
}

// producerGap is metadata.RecoveryGap for producer ids, which nodes take in blocks.
const producerGap = 1 << 40

// Rebootstrap returns the first image of a cluster's new incarnation, with an index. Its nodes are the
// survivors, which old must have, and the first of them is the only voter. The recovery of each partition
// begins, unless it has a majority among them.
func Rebootstrap(old *metadata.Image, incarnation, index uint64, survivors []int32) *metadata.Image {
	img := *old
	img.Incarnation = incarnation
	if old.Incarnation != 0 {
		img.Ancestors = append(slices.Clone(old.Ancestors), old.Incarnation)
	}
	img.NextReplica += metadata.RecoveryGap
	img.NextProducerID += producerGap
	if img.Topics.At(metadata.SchemasTopic) == nil { // the lost nodes may have had it
		img.SchemaFloor = SchemaFloorAbove(img.SchemaFloor)
	}
	b := metadata.NewBuilder(&img)
	b.SetIndex(index)
	b.RequireVersion(transport.RecoveryVersion)
	for _, id := range slices.Sorted(maps.Keys(old.Nodes)) {
		n := *old.Nodes[id]
		if n.Voter = id == survivors[0]; slices.Contains(survivors, id) {
			b.PutNode(&n)
		} else {
			b.RemoveNode(&n)
		}
	}
	for _, name := range slices.Sorted(old.Topics.Keys()) {
		t := old.Topics.At(name)
		var ps []*metadata.Partition
		for _, p := range t.Partitions {
			left := slices.DeleteFunc(slices.Clone(p.All()), func(r metadata.Replica) bool {
				n := b.Node(r.Node)
				return n == nil || n.Dir != r.Dir || p.Lost(r.ID)
			})
			switch {
			case len(left) == len(p.All()) && len(left) > 0: // A partition that only the bucket knows has none.
			case p.Change == nil && !p.Recovery.Pending() && 2*len(left) > len(p.Replicas):
				next := reduced(p, left)
				next.Change = &metadata.Change{Target: sortedIDs(left), Number: index} // its Raft group removes the others
				ps = append(ps, next)
			default:
				ps = append(ps, choosing(b, p, left, survivors[int(p.Index)%len(survivors)]))
			}
		}
		putPartitions(b, t, ps...)
	}
	return b.Build()
}

// SchemaFloorAbove returns the floor that follows the highest schema id which has survived.
func SchemaFloorAbove(highest int32) int32 {
	return highest + min(metadata.RecoveryGap, (math.MaxInt32-highest)/2)
}

// regrow gives partitions the replicas back that they had before a recovery, as far as there are
// nodes for them.
func regrow(ctx context.Context, c *Controller, live int) error {
	img := c.machine.Image()
	var short []metadata.PartitionRef
	for _, ref := range img.Groups.All() {
		if p := ref.Partition; len(p.Replicas) < min(int(p.Wanted), live) && p.Change == nil && !p.Recovery.Pending() {
			short = append(short, ref)
		}
	}
	if len(short) == 0 {
		return nil
	}
	slices.SortFunc(short, func(a, b metadata.PartitionRef) int { return cmp.Compare(a.Partition.Group, b.Partition.Group) })
	places := newRound(c, img).placer()
	var moves []Reassignment
	for _, ref := range short[:min(len(short), c.cfg.Limits.Items)] {
		p := ref.Partition
		if nodes := places.extend(p.Nodes(), min(int(p.Wanted), live), int(p.Index)); len(nodes) > len(p.Replicas) {
			moves = append(moves, Reassignment{Topic: ref.Topic.Name, Partition: p.Index, Nodes: nodes})
		}
	}
	for _, r := range c.reassignOwn(ctx, img, moves) {
		if r.Err != nil {
			return fmt.Errorf("more replicas for recovered partitions: %w", r.Err)
		}
	}
	return nil
}

func recoveryProto(r metadata.Recovery) *controllerpb.Recovery {
	if r.Number == 0 {
		return nil
	}
	out := &controllerpb.Recovery{
		Number: r.Number, Stage: int32(r.Stage), Term: r.Term, End: r.End, AtMs: r.At, Torn: r.Torn, WithoutBucket: r.WithoutBucket,
	}
	if r.Import != nil {
		out.Import = &controllerpb.Recovery_Import{List: r.Import.List, Tiered: r.Import.Tiered}
	}
	for _, x := range r.SetAside() {
		survivor := &controllerpb.Recovery_Survivor{Id: x.ID, Node: x.Node, Dir: x.Dir[:], Log: x.Log}
		out.Import.Survivors = append(out.Import.Survivors, survivor)
	}
	return out
}

func recoveryFromProto(r *controllerpb.Recovery) metadata.Recovery {
	if r == nil {
		return metadata.Recovery{}
	}
	out := metadata.Recovery{
		Number: r.Number, Stage: metadata.Stage(r.Stage), Term: r.Term, End: r.End, At: r.AtMs, Torn: r.Torn, WithoutBucket: r.WithoutBucket,
	}
	if r.Import != nil {
		out.Import = &metadata.Import{List: r.Import.List, Tiered: r.Import.Tiered}
	}
	for _, x := range r.Import.GetSurvivors() {
		survivor := metadata.Replica{ID: x.Id, Node: x.Node, Log: x.Log}
		copy(survivor.Dir[:], x.Dir)
		out.Import.Survivors = append(out.Import.Survivors, survivor)
	}
	return out
}
