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
)

// This file records in the metadata which stage each partition's recovery has reached. Package recovery performs the
// recovery itself.

// RecoveryStep advances the recovery of a partition to a stage.
type RecoveryStep struct {
	Group uint64
	// To is the new recovery state. A step to the stage Choosing begins a recovery, and must have the next
	// Recovery.Number. Every other step must have the current number. So a late or repeated step changes nothing.
	To metadata.Recovery
	// Replicas are the ids of the replicas that the partition keeps. If there are none, Node gets an empty replica.
	Replicas []uint64
	Node     int32
	// SchemaFloor raises metadata.Image.SchemaFloor.
	SchemaFloor int32
}

// Recover commits steps, and returns once this node's image has them. It may be called on any node.
func (c *Controller) Recover(ctx context.Context, steps []RecoveryStep) error {
	for chunk := range slices.Chunk(steps, c.cfg.Limits.Items) {
		op := &controllerpb.Recover{}
		for _, s := range chunk {
			op.Steps = append(op.Steps, &controllerpb.Recover_Step{
				Group: s.Group, To: recoveryProto(s.To), Replicas: s.Replicas, Node: s.Node, SchemaFloor: s.SchemaFloor,
			})
		}

		ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_Recover{Recover: op}}, 1)
		if err != nil {
			return err
		}
		if _, err := c.machine.Await(ctx, ans.Index); err != nil {
			return err
		}
	}
	return nil
}

// advanceRecovery accepts recovery steps without a check, because applyRecover skips those that are outdated.
func (r *round) advanceRecovery(op *controllerpb.Recover) *controllerpb.Command {
	r.bytes += proto.Size(op)
	r.cachedPlacer = nil
	return &controllerpb.Command{Op: &controllerpb.Command_Recover{Recover: op}}
}

// applyRecover applies the steps that match their partition's current recovery state, and skips outdated steps.
func applyRecover(b *metadata.Builder, op *controllerpb.Recover) {
	byTopic := map[*metadata.Topic][]*metadata.Partition{}
	for _, step := range op.Steps {
		t, p := b.Group(step.Group)
		if p == nil {
			continue
		}
		if next := applyRecoveryStep(b, p, step); next != nil {
			byTopic[t] = append(byTopic[t], next)
		}
	}

	for t, partitions := range byTopic {
		putPartitions(b, tieredIfImported(t, partitions), partitions...)
	}
}

// applyRecoveryStep returns a copy of p after a step, which the caller must store in b. It returns nil, and leaves b
// unchanged, if the step is outdated.
func applyRecoveryStep(b *metadata.Builder, p *metadata.Partition, step *controllerpb.Recover_Step) *metadata.Partition {
	kept := slices.DeleteFunc(slices.Clone(p.All()), func(r metadata.Replica) bool {
		return !slices.Contains(step.Replicas, r.ID) || p.Lost(r.ID)
	})
	if len(kept) != len(step.Replicas) {
		return nil // The step names a replica that is gone.
	}
	if len(kept) == 0 && b.Node(step.Node) == nil {
		return nil // The node that should get an empty replica is gone.
	}

	from := p.Recovery
	to := recoveryFromProto(step.To)
	sameRecovery := to.Number == from.Number
	switch {
	case to.Stage == metadata.Choosing && to.Number == from.Number+1:
		// A new recovery begins.
		return withBucket(beginRecovery(b, p, kept, step.Node), p, to)

	case sameRecovery && from.Stage == metadata.Restoring && to.Stage == metadata.Recovered:
		// A restore from a backup is complete. The partition keeps all its replicas.
		next := *p
		next.Recovery = to
		b.RaiseSchemaFloor(step.SchemaFloor)
		return &next

	case sameRecovery && from.Pending() && to.Stage > metadata.Choosing && len(kept) == 1:
		// The recovery goes on with the one replica that was chosen.
		if from.Stage == metadata.Settling {
			to.Term = from.Term
			to.Torn = max(to.Torn, from.Torn)
		}
		next := *p
		next.Replicas = kept
		next.Change = nil
		next.Recovery = to
		b.RaiseSchemaFloor(step.SchemaFloor)
		return &next
	}
	return nil
}

// withBucket copies the object storage settings of the step's state to into next, and returns next. p is the
// partition before the step, and next is what beginRecovery returned for p.
func withBucket(next, p *metadata.Partition, to metadata.Recovery) *metadata.Partition {
	next.Recovery.WithoutBucket = to.WithoutBucket
	if to.Import != nil {
		next.Recovery.Term = to.Term
		next.Recovery.Import = &metadata.Import{List: to.Import.List, Tiered: to.Import.Tiered, Survivors: p.Replicas}
	}
	return next
}

// tieredIfImported enables tiered storage on t if any partition in ps is recovered from a segment list whose records
// stay in the bucket. The surviving topic configs may be older than that list, and would then cause its records to be
// deleted.
func tieredIfImported(t *metadata.Topic, ps []*metadata.Partition) *metadata.Topic {
	importsTiered := func(p *metadata.Partition) bool { return p.Recovery.Import != nil && p.Recovery.Import.Tiered }
	if metadata.Tiered(t.Configs) || !slices.ContainsFunc(ps, importsTiered) {
		return t
	}

	next := *t
	next.Configs = maps.Collect(maps.All(t.Configs)) // Unlike maps.Clone, this never returns nil.
	next.Configs[config.RemoteEnable] = "true"
	return &next
}

// beginRecovery returns a copy of p at the first stage of a new recovery. Its replicas are the survivors, or one empty
// replica on node if there are none. If p was importing records from the bucket, that import is abandoned, and the
// replicas from before the import become the survivors.
func beginRecovery(b *metadata.Builder, p *metadata.Partition, survivors []metadata.Replica, node int32) *metadata.Partition {
	if p.Recovery.Import != nil {
		gone := func(r metadata.Replica) bool { return !inRegisteredDir(b, r) }
		survivors = slices.DeleteFunc(slices.Clone(p.Recovery.SetAside()), gone)
	}

	next := withOnlySurvivors(p, survivors)
	next.Recovery = metadata.Recovery{Number: p.Recovery.Number + 1, Stage: metadata.Choosing, Term: p.Recovery.Term}
	if len(survivors) == 0 {
		empty := metadata.Replica{ID: b.TakeReplica(), Node: node, Dir: b.Node(node).Dir, Log: b.TakeGroup()}
		next.Replicas = []metadata.Replica{empty}
		next.Founders = []uint64{empty.ID}
	}
	return next
}

// inRegisteredDir reports whether a replica's node is registered with the data directory that holds the replica.
func inRegisteredDir(b *metadata.Builder, r metadata.Replica) bool {
	n := b.Node(r.Node)
	return n != nil && n.Dir == r.Dir
}

// withOnlySurvivors returns a copy of p that has only the surviving replicas, and records in Wanted the replication
// factor to restore.
func withOnlySurvivors(p *metadata.Partition, survivors []metadata.Replica) *metadata.Partition {
	next := *p
	next.Replicas = survivors
	next.Change = nil
	next.Founders = p.Founding()
	next.Wanted = max(p.Wanted, int32(len(p.Target())))
	return &next
}

// producerGap is how many producer ids a recovery or restore skips, because lost nodes may have used them. It is
// larger than metadata.RecoveryGap, because nodes reserve producer ids in blocks.
const producerGap = 1 << 40

// Rebootstrap returns the first image, at the given log index, of a cluster that is recovered as a new incarnation.
// The image keeps only the surviving nodes, which must all be in old, and the first survivor is the only metadata
// voter. A recovery begins for each partition that has no majority among the survivors.
func Rebootstrap(old *metadata.Image, incarnation, index uint64, survivors []int32) *metadata.Image {
	img := *old
	img.Incarnation = incarnation
	if old.Incarnation != 0 {
		img.Ancestors = append(slices.Clone(old.Ancestors), old.Incarnation)
	}

	// Skip the ids that the lost nodes may have used. They may also have created the schema registry's topic.
	img.NextReplica += metadata.RecoveryGap
	img.NextProducerID += producerGap
	if img.Topics.At(metadata.SchemasTopic) == nil {
		img.SchemaFloor = SchemaFloorAbove(img.SchemaFloor)
	}

	b := metadata.NewBuilder(&img)
	b.SetIndex(index)
	for _, id := range slices.Sorted(maps.Keys(old.Nodes)) {
		n := *old.Nodes[id]
		n.Voter = id == survivors[0]
		if slices.Contains(survivors, id) {
			b.PutNode(&n)
		} else {
			b.RemoveNode(&n)
		}
	}

	for _, name := range slices.Sorted(old.Topics.Keys()) {
		t := old.Topics.At(name)
		var changed []*metadata.Partition
		for _, p := range t.Partitions {
			if next := rebootstrapPartition(b, p, index, survivors); next != nil {
				changed = append(changed, next)
			}
		}
		putPartitions(b, t, changed...)
	}
	return b.Build()
}

// rebootstrapPartition returns a copy of p without the replicas of the nodes that b no longer has, or nil if p needs no
// change. index and survivors are those of Rebootstrap.
func rebootstrapPartition(b *metadata.Builder, p *metadata.Partition, index uint64, survivors []int32) *metadata.Partition {
	left := slices.DeleteFunc(slices.Clone(p.All()), func(r metadata.Replica) bool {
		return !inRegisteredDir(b, r) || p.Lost(r.ID)
	})
	// A partition that is known only from the bucket has no replicas, and needs a recovery.
	if len(left) == len(p.All()) && len(left) > 0 {
		return nil
	}

	// If the Raft group still has a majority, it removes the other replicas in an ordinary membership change.
	stable := p.Change == nil && !p.Recovery.Pending()
	if stable && len(left) >= majority(len(p.Replicas)) {
		next := withOnlySurvivors(p, left)
		next.Change = &metadata.Change{Target: sortedIDs(left), Number: index}
		return next
	}
	return beginRecovery(b, p, left, survivors[int(p.Index)%len(survivors)])
}

// SchemaFloorAbove returns the id above which new schemas are numbered after a recovery. It leaves a gap after the
// highest surviving id, because lost schemas may have used those ids.
func SchemaFloorAbove(highest int32) int32 {
	return highest + min(metadata.RecoveryGap, (math.MaxInt32-highest)/2)
}

// restoreReplicationFactors gives partitions the replication factor that they had before a recovery, but at most as
// many replicas as there are live nodes.
func (c *Controller) restoreReplicationFactors(ctx context.Context, liveNodes int) error {
	img := c.machine.Image()
	wanted := func(p *metadata.Partition) int { return min(int(p.Wanted), liveNodes) }

	var short []metadata.PartitionRef
	for _, ref := range img.Groups.All() {
		if p := ref.Partition; len(p.Replicas) < wanted(p) && p.Change == nil && !p.Recovery.Pending() {
			short = append(short, ref)
		}
	}
	if len(short) == 0 {
		return nil
	}
	slices.SortFunc(short, func(a, b metadata.PartitionRef) int { return cmp.Compare(a.Partition.Group, b.Partition.Group) })
	short = short[:min(len(short), c.cfg.Limits.Items)] // The rest waits for the next call.

	placer := newRound(c, img).placer()
	var moves []Reassignment
	for _, ref := range short {
		p := ref.Partition
		if nodes := placer.Extend(p.Nodes(), wanted(p), int(p.Index)); len(nodes) > len(p.Replicas) {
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
		Number:        r.Number,
		Stage:         int32(r.Stage),
		Term:          r.Term,
		End:           r.End,
		AtMs:          r.At,
		Torn:          r.Torn,
		WithoutBucket: r.WithoutBucket,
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
		Number:        r.Number,
		Stage:         metadata.Stage(r.Stage),
		Term:          r.Term,
		End:           r.End,
		At:            r.AtMs,
		Torn:          r.Torn,
		WithoutBucket: r.WithoutBucket,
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
