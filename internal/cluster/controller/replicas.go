package controller

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// This file decides and applies changes of a partition's replicas. The image has the target
// (metadata.Change). The leader of the partition's Raft group changes the members of the group,
// step by step, and then ends the change with EndChange.

// maxAdded limits the new replicas that a reassignment accumulates when it is retargeted. It also limits how
// often one node's lost replica is replaced within a reassignment.
const maxAdded = 32

// newReplica is the replica id of a slot that asks for a new replica.
const newReplica = 0

// replicaSlot is one replica in the target of a change. It names an existing replica, or a node and newReplica.
type replicaSlot = controllerpb.ChangeReplicas_Slot

// exceedsMaxAdded reports whether the running reassignment would exceed maxAdded with the given number of additional
// replicas. Starting a reassignment is always allowed, and so is a new target that needs no new replicas. Lost
// replicas do not count, so that a reassignment can still move off a bad disk.
func exceedsMaxAdded(p *metadata.Partition, more int) bool {
	if p.Change == nil || more == 0 {
		return false
	}
	notLost := func(x metadata.Replica) bool { return !p.Lost(x.ID) }
	return countAdded(p, notLost)+more > maxAdded
}

// countAdded counts the replicas that the partition's current change has added and for which match returns true.
func countAdded(p *metadata.Partition, match func(metadata.Replica) bool) (n int) {
	for _, x := range p.All()[len(p.Replicas):] {
		if match(x) {
			n++
		}
	}
	return n
}

func partitionKey(topic string, partition int32) string {
	return fmt.Sprintf("%s/%d", topic, partition)
}

// partition returns a partition by topic and index, or nil.
func (r *round) partition(topic string, index int32) *metadata.Partition {
	t := r.builder.Topic(topic)
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[index]
}

// reassign decides a request to start, retarget or cancel reassignments.
func (r *round) reassign(d *decision, ask *controllerpb.AskReassign, marks itemMarks) *controllerpb.Command {
	op := &controllerpb.ChangeReplicas{FirstGroup: r.builder.NextGroup(), FirstReplica: r.builder.NextReplica()}
	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		item := namedItem(ask.Partitions[i].Topic)
		if alreadyDone {
			return item, 0, nil
		}
		change, err := r.reassignPartition(d, ask.Partitions[i], ask.KeepReplicationFactor)
		if change == nil {
			return item, 0, err
		}

		op.Partitions = append(op.Partitions, change)
		return item, encodedSize(change), nil
	})

	r.cachedPlacer = nil
	if len(op.Partitions) == 0 || d.ask.ValidateOnly {
		return nil
	}
	if !d.automatic() {
		r.controller.manualMoveAt.Store(new(r.cfg.Clock.Now()))
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeReplicas{ChangeReplicas: op}}
}

// reassignPartition decides the reassignment of one partition. Both results are nil if there is nothing to do.
func (r *round) reassignPartition(
	d *decision, a *controllerpb.AskReassign_Partition, keepFactor bool,
) (*controllerpb.ChangeReplicas_Partition, *Error) {
	p := r.partition(a.Topic, a.Partition)
	changedSincePlan := d.automatic() && p != nil && p != d.planned.Groups.At(p.Group).Partition
	switch {
	case changedSincePlan:
		return nil, nil
	case d.duplicates[partitionKey(a.Topic, a.Partition)]:
		return nil, reject(ErrInvalidRequest, "%s-%d is in the request twice", a.Topic, a.Partition)
	case p == nil:
		return nil, reject(ErrUnknownTopic, "there is no partition %s-%d", a.Topic, a.Partition)
	case p.Recovery.Pending() && d.automatic():
		return nil, nil
	case p.Recovery.Pending():
		return nil, reject(ErrPolicy, "%s-%d is being recovered: move it afterwards", a.Topic, a.Partition)
	}

	var target []*replicaSlot
	var err *Error
	if a.Cancel {
		target, err = originalSlots(a.Topic, p)
		err = cmp.Or(err, r.checkCancel(a.Topic, p))
	} else {
		target, err = r.requestedSlots(a, p, keepFactor)
	}
	if err != nil {
		return nil, err
	}
	if hasTarget(p, target) {
		return nil, nil
	}

	// Automatic reassignments are exempt from the topic policies, because they keep the cluster alive. They are also
	// exempt from maxAdded. The leader retargets a reassignment only to move it off a leaving node, and the
	// reassignment might never finish otherwise.
	if !d.automatic() {
		if err := r.checkManualMove(a, p, target); err != nil {
			return nil, err
		}
	}
	if err := r.countMove(a, p, target); err != nil {
		return nil, err
	}
	return &controllerpb.ChangeReplicas_Partition{Group: p.Group, Target: target}, nil
}

// checkManualMove checks a client's reassignment against the topic policies and against maxAdded.
func (r *round) checkManualMove(a *controllerpb.AskReassign_Partition, p *metadata.Partition, target []*replicaSlot) *Error {
	// No policy applies to a cancellation, because it only restores the earlier replicas.
	if !a.Cancel {
		violation := r.builder.Policies().CheckReassignment(a.Topic, len(p.Target()), len(target))
		if violation != nil {
			return rejectViolation(violation)
		}
	}

	newReplicas := 0
	for _, slot := range target {
		if slot.Replica == newReplica {
			newReplicas++
		}
	}
	if exceedsMaxAdded(p, newReplicas) {
		return reject(ErrPolicy,
			"%s-%d already has %d replicas in its current reassignment: wait for that to complete first",
			a.Topic, a.Partition, len(p.All()))
	}
	return nil
}

// countMove makes the placer count a partition's replicas on their target nodes. It rejects a move that gives a
// node more replicas than it can open.
func (r *round) countMove(a *controllerpb.AskReassign_Partition, p *metadata.Partition, target []*replicaSlot) *Error {
	placer := r.placer()
	for _, slot := range target {
		replicas, _ := placer.Load(slot.Node)
		node := placer.node(slot.Node)
		atLimit := node != nil && node.mostReplicas > 0 && replicas >= node.mostReplicas
		if slot.Replica == newReplica && atLimit {
			return reject(ErrPolicy,
				"%s-%d: node %d has %d replicas of partitions, and no memory for more: give it more (--memory-limit), or "+
					"choose another node",
				a.Topic, a.Partition, node.id, replicas)
		}
	}

	for _, have := range p.Target() {
		placer.Count(have.Node, -1, 0)
	}
	for _, slot := range target {
		placer.Count(slot.Node, 1, 0)
	}
	return nil
}

// requestedSlots returns the target of a reassignment, with one slot for each node that the request names. A slot
// reuses the node's existing replica, even one that an unfinished change has added.
func (r *round) requestedSlots(
	a *controllerpb.AskReassign_Partition, p *metadata.Partition, keepFactor bool,
) ([]*replicaSlot, *Error) {
	invalid := func(format string, args ...any) *Error {
		return reject(ErrInvalidAssignment, "%s-%d: %s", a.Topic, a.Partition, fmt.Sprintf(format, args...))
	}
	if len(a.Nodes) == 0 {
		return nil, invalid("no brokers are named")
	}
	if keepFactor && len(a.Nodes) != len(p.Target()) {
		return nil, reject(ErrInvalidReplicationFactor, "The replication factor is changed from %d to %d",
			len(p.Target()), len(a.Nodes))
	}

	placer := r.placer()
	var out []*replicaSlot
	for i, id := range a.Nodes {
		n := r.builder.Node(id)
		if n == nil {
			return nil, invalid("broker %d is not registered", id)
		}
		if slices.Contains(a.Nodes[:i], id) {
			return nil, invalid("broker %d is named twice", id)
		}

		have, held := p.Held(id, n.Dir)
		switch {
		case held:
			out = append(out, &replicaSlot{Node: id, Replica: have.ID})
		case !placer.isLive(id):
			return nil, invalid("broker %d is to get a replica and can't be reached", id)
		case placer.node(id).draining:
			return nil, invalid("broker %d is being drained, and gets no new replicas", id)
		default:
			out = append(out, &replicaSlot{Node: id, Replica: newReplica})
		}
	}
	return out, nil
}

// originalSlots returns the replicas that the partition had before the current change. A replica that
// was lost in the meantime does not come back: a new one on the same node takes its place.
func originalSlots(topic string, p *metadata.Partition) ([]*replicaSlot, *Error) {
	adding, removing := p.Moves()
	if len(adding)+len(removing) == 0 {
		return nil, reject(ErrNoReassignment, "%s-%d is not being reassigned", topic, p.Index)
	}

	var out []*replicaSlot
	for _, was := range p.Replicas {
		slot := &replicaSlot{Node: was.Node, Replica: newReplica}
		// Match by node, because the node may have another data directory by now.
		for _, have := range p.All() {
			if have.Node == was.Node && !p.Lost(have.ID) {
				slot.Replica = have.ID
			}
		}
		out = append(out, slot)
	}
	return out, nil
}

// hasTarget reports whether the partition has this target already.
func hasTarget(p *metadata.Partition, target []*replicaSlot) bool {
	same := func(r metadata.Replica, slot *replicaSlot) bool { return r.ID == slot.Replica }
	return slices.EqualFunc(p.Target(), target, same)
}

// replaceReplica decides that a new replica takes the place of a corrupt one on the same node. It does nothing if the
// other replicas have no healthy majority: the corrupt replica may then have votes and records that no other
// replica has.
func (r *round) replaceReplica(a *controllerpb.AskReplace) (*controllerpb.Command, *Error) {
	topic, p := r.builder.Group(a.Group)
	if p == nil {
		return nil, nil // The topic was deleted.
	}
	corrupt, ok := p.Replica(a.Replica)
	if !ok || p.Lost(a.Replica) {
		return nil, nil // The replica was replaced already.
	}

	onSameNode := func(x metadata.Replica) bool { return x.Node == corrupt.Node }
	if countAdded(p, onSameNode) >= maxAdded {
		return nil, reject(ErrPolicy,
			"%s-%d has lost too many replicas while others were being replaced: check the disk of node %d",
			topic.Name, p.Index, corrupt.Node)
	}
	if err := r.checkReplaceable(topic, p, corrupt); err != nil {
		return nil, err
	}

	op := &controllerpb.ChangeReplicas{
		FirstGroup:   r.builder.NextGroup(),
		FirstReplica: r.builder.NextReplica(),
		Partitions:   []*controllerpb.ChangeReplicas_Partition{replacement(p, a.Replica)},
	}
	cmd := &controllerpb.Command{Op: &controllerpb.Command_ChangeReplicas{ChangeReplicas: op}}
	r.bytes += proto.Size(cmd)
	return cmd, nil
}

// replacement returns the change that marks a replica as lost. If the partition's target includes that replica, a new
// replica on the same node replaces it.
func replacement(p *metadata.Partition, lost uint64) *controllerpb.ChangeReplicas_Partition {
	m := &controllerpb.ChangeReplicas_Partition{Group: p.Group, Lost: []uint64{lost}}
	for _, have := range p.Target() {
		slot := &replicaSlot{Replica: have.ID, Node: have.Node}
		if have.ID == lost {
			slot.Replica = newReplica
		}
		m.Target = append(m.Target, slot)
	}
	return m
}

// checkReplaceable rejects the replacement of a corrupt replica that the partition may still need. A quorum has
// confirmed an intact leader of the Raft group since the replica was fenced.
func (r *round) checkReplaceable(topic *metadata.Topic, p *metadata.Partition, corrupt metadata.Replica) *Error {
	// A smaller set of replicas has no majority without one of them.
	const faultTolerantSize = 3

	inTarget := slices.Contains(p.Target(), corrupt)
	isOriginal := slices.Contains(p.Replicas, corrupt)

	// 1. During a reassignment, rely on the quorum's confirmation instead of counting the original replicas. The Raft
	// group may have the voters of an earlier target, so that count does not show whether it has a majority.
	// smallAndChanging covers a reverted shrink: it has added no replica, and two original replicas never have a
	// majority without one of them.
	smallAndChanging := p.Change != nil && len(p.Replicas) < faultTolerantSize
	if inTarget && (reachesOtherNodes(p) || smallAndChanging) {
		return nil
	}

	// 2. Otherwise the original replicas need a healthy majority without the corrupt one, and so does the target. The
	// target is exempt if the corrupt replica is a new one, or if the target is too small to have a majority without
	// it. Requiring that majority would block the change forever.
	inSmallTarget := inTarget && len(p.Target()) < faultTolerantSize
	targetExempt := inSmallTarget || !isOriginal
	sets := [][]metadata.Replica{p.Replicas}
	if !targetExempt {
		sets = append(sets, p.Target())
	}
	for _, set := range sets {
		if healthy := r.countHealthy(p, set, corrupt.ID); healthy < majority(len(set)) {
			return reject(ErrNoQuorum, "%s-%d: replica %d on node %d can't be replaced: only %d of %d replicas are "+
				"healthy and reachable, and its records may be needed; bring the other replicas' nodes back first",
				topic.Name, p.Index, corrupt.ID, corrupt.Node, healthy, len(set))
		}
	}

	// 3. If the change waits for this replica, its replacement can't wait for the change.
	if targetExempt && inTarget {
		return nil
	}

	// 4. The replicas of an earlier target may have the only copy of recent records, so all of them must be available.
	for _, x := range addedForEarlierTarget(p) {
		if x.ID == corrupt.ID || !r.placer().isLive(x.Node) {
			return reject(ErrNoQuorum, "%s-%d: replica %d on node %d can't be replaced before the reverted reassignment "+
				"has completed: the replica on node %d may be needed for that",
				topic.Name, p.Index, corrupt.ID, corrupt.Node, x.Node)
		}
	}
	return nil
}

// majority returns the size of a quorum of n voters.
func majority(n int) int { return n/2 + 1 }

// reachesOtherNodes reports whether the current change has added a replica on a node that had none.
func reachesOtherNodes(p *metadata.Partition) bool {
	return slices.ContainsFunc(p.All(), func(x metadata.Replica) bool {
		return !slices.ContainsFunc(p.Replicas, func(was metadata.Replica) bool { return was.Node == x.Node })
	})
}

// addedForEarlierTarget returns the replicas that the current change has added for an earlier target. The Raft
// group may have made them its voters before it learned the present target. Then only they have the
// records that were written since.
func addedForEarlierTarget(p *metadata.Partition) (out []metadata.Replica) {
	if p.Change == nil {
		return nil
	}
	for _, x := range p.Change.Adding {
		if !slices.Contains(p.Change.Target, x.ID) && !p.Lost(x.ID) {
			out = append(out, x)
		}
	}
	return out
}

// countHealthy counts the replicas in set that are reachable and not lost, excluding the replica whose id is without.
func (r *round) countHealthy(p *metadata.Partition, set []metadata.Replica, without uint64) (n int) {
	placer := r.placer()
	for _, x := range set {
		if x.ID != without && !p.Lost(x.ID) && placer.isLive(x.Node) {
			n++
		}
	}
	return n
}

// endChange decides the report of a partition's leader that its Raft group has reached the target.
func (r *round) endChange(report *controllerpb.EndChange) *controllerpb.Command {
	_, p := r.builder.Group(report.Group)
	if p == nil || !endsCurrentChange(p, report) {
		return nil // The change has already ended, or another change has replaced it.
	}

	cmd := &controllerpb.Command{Op: &controllerpb.Command_EndChange{EndChange: report}}
	r.bytes += proto.Size(cmd)
	r.cachedPlacer = nil
	return cmd
}

// endsCurrentChange reports whether a report of a completed change is about the current change of the partition. The
// target alone does not identify a change: two changes that were cancelled have the same target. If a late report
// about the first one ended the second, replicas would be dropped that the Raft group still needs.
func endsCurrentChange(p *metadata.Partition, report *controllerpb.EndChange) bool {
	if p.Change == nil {
		return false
	}
	target := slices.Sorted(slices.Values(p.Change.Target))
	return p.Change.Number == report.Number && slices.Equal(target, report.Voters)
}

func applyChangeReplicas(b *metadata.Builder, op *controllerpb.ChangeReplicas) (rejection, corruption error) {
	if op.FirstGroup != b.NextGroup() || op.FirstReplica != b.NextReplica() {
		return fmt.Errorf("%w: logs from %d and replicas from %d, the next are %d and %d",
			errStale, op.FirstGroup, op.FirstReplica, b.NextGroup(), b.NextReplica()), nil
	}

	// Check all partitions before the first one is changed.
	seen := make(map[uint64]bool, len(op.Partitions))
	for _, change := range op.Partitions {
		if len(change.Target) == 0 || seen[change.Group] {
			return nil, fmt.Errorf("group %d: twice, or without a target", change.Group)
		}
		seen[change.Group] = true

		rejection, corruption = checkReplicaChange(b, change)
		if rejection != nil || corruption != nil {
			return rejection, corruption
		}
	}

	// Each topic is replaced once, because the cost of replacing it grows with its partition count.
	byTopic := map[*metadata.Topic][]*metadata.Partition{}
	for _, change := range op.Partitions {
		t, p := b.Group(change.Group)
		byTopic[t] = append(byTopic[t], withTarget(b, p, change))
	}
	for t, partitions := range byTopic {
		putPartitions(b, t, partitions...)
	}
	return nil, nil
}

// checkReplicaChange checks that a change names only replicas and nodes that exist, and that its target has distinct
// nodes and no lost replica.
func checkReplicaChange(b *metadata.Builder, change *controllerpb.ChangeReplicas_Partition) (rejection, corruption error) {
	_, p := b.Group(change.Group)
	if p == nil {
		return fmt.Errorf("%w: there is no group %d", errStale, change.Group), nil
	}
	for _, id := range change.Lost {
		if _, ok := p.Replica(id); !ok {
			return fmt.Errorf("%w: group %d has no replica %d", errStale, change.Group, id), nil
		}
	}

	for i, slot := range change.Target {
		onSameNode := func(other *replicaSlot) bool { return other.Node == slot.Node }
		if slices.ContainsFunc(change.Target[:i], onSameNode) {
			return nil, fmt.Errorf("group %d: two replicas on node %d", change.Group, slot.Node)
		}

		if slot.Replica == newReplica {
			if b.Node(slot.Node) == nil {
				return reject(ErrUnknownNode, "node %d is not known", slot.Node), nil
			}
			continue
		}
		_, exists := p.Replica(slot.Replica)
		lost := p.Lost(slot.Replica) || slices.Contains(change.Lost, slot.Replica)
		if !exists || lost {
			return fmt.Errorf("%w: group %d has no replica %d that serves", errStale, change.Group, slot.Replica), nil
		}
	}
	return nil, nil
}

// withTarget returns a copy of p with a new change, or with another target for the current one. It allocates the ids
// of the new replicas from b.
func withTarget(b *metadata.Builder, p *metadata.Partition, op *controllerpb.ChangeReplicas_Partition) *metadata.Partition {
	change := &metadata.Change{Lost: op.Lost, Number: b.Index()}
	if p.Change != nil {
		change.Adding = slices.Clone(p.Change.Adding)
		change.Lost = slices.Concat(p.Change.Lost, op.Lost)
	}
	for _, slot := range op.Target {
		id := slot.Replica
		if id == newReplica {
			id = b.TakeReplica()
			replica := metadata.Replica{ID: id, Node: slot.Node, Dir: b.Node(slot.Node).Dir, Log: b.TakeGroup()}
			change.Adding = append(change.Adding, replica)
		}
		change.Target = append(change.Target, id)
	}

	next := *p
	next.Change = change
	next.Founders = p.Founding()

	sameReplicas := slices.Equal(slices.Sorted(slices.Values(change.Target)), sortedIDs(p.Replicas))
	if p.Change == nil && len(change.Lost) == 0 && sameReplicas {
		// Only the order of preference has changed, so the Raft group has nothing to do.
		next.Replicas = next.Target()
		next.Change = nil

		// Founders stays nil for as long as it can be derived from Replicas.
		next.Founders = p.Founders
		if p.Founders == nil && !slices.Equal(next.Founding(), p.Founding()) {
			next.Founders = p.Founding()
		}
	}
	return &next
}

func sortedIDs(rs []metadata.Replica) []uint64 {
	out := make([]uint64, len(rs))
	for i, r := range rs {
		out[i] = r.ID
	}
	slices.Sort(out)
	return out
}

// putPartitions stores a copy of t in which ps replace the partitions with the same indexes.
func putPartitions(b *metadata.Builder, t *metadata.Topic, ps ...*metadata.Partition) {
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	for _, p := range ps {
		next.Partitions[p.Index] = p
	}
	b.PutTopic(&next)
}

func applyEndChange(b *metadata.Builder, op *controllerpb.EndChange) (rejection, corruption error) {
	t, p := b.Group(op.Group)
	if p == nil || !endsCurrentChange(p, op) {
		return fmt.Errorf("%w: group %d is not to have the replicas %v", errStale, op.Group, op.Voters), nil
	}

	next := *p
	next.Replicas = p.Target()
	next.Change = nil
	next.Provisional = p.Provisional && len(next.Replicas) == 1

	// Wanted is the replication factor to restore after a recovery. A change that reaches it, or that lowers the
	// replication factor, ends that.
	restored := len(next.Replicas) >= int(p.Wanted)
	shrunk := len(next.Replicas) < len(p.Replicas)
	if restored || shrunk {
		next.Wanted = 0
	}
	putPartitions(b, t, &next)
	return nil, nil
}
