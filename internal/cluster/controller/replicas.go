package controller

import (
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

// outgrows reports whether the running reassignment would exceed maxAdded with the given number of additional
// replicas. Starting a reassignment is always allowed, and so is a new target that needs no new replicas. Lost
// replicas do not count, so that a reassignment can still move off a bad disk.
func outgrows(p *metadata.Partition, more int) bool {
	return p.Change != nil && more > 0 && added(p, func(x metadata.Replica) bool { return !p.Lost(x.ID) })+more > maxAdded
}

// added counts the replicas that the partition's current change has added and for which match returns true.
func added(p *metadata.Partition, match func(metadata.Replica) bool) (n int) {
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
	t := r.b.Topic(topic)
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[index]
}

func (r *round) reassign(d *decision, w *controllerpb.AskReassign, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.ChangeReplicas{FirstGroup: r.b.NextGroup(), FirstReplica: r.b.NextReplica()}
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		a := w.Partitions[i]
		item := itemf(a.Topic)
		p := r.partition(a.Topic, a.Partition)
		switch {
		case already, d.planned != nil && p != nil && p != d.planned.Groups.At(p.Group).Partition:
			return item, 0, nil
		case d.dups[partitionKey(a.Topic, a.Partition)]:
			return item, 0, refuse(ErrInvalidRequest, "%s-%d is in the request twice", a.Topic, a.Partition)
		case p == nil:
			return item, 0, refuse(ErrUnknownTopic, "there is no partition %s-%d", a.Topic, a.Partition)
		case p.Recovery.Pending() && d.planned != nil:
			return item, 0, nil
		case p.Recovery.Pending():
			return item, 0, refuse(ErrPolicy, "%s-%d is being recovered: move it afterwards", a.Topic, a.Partition)
		}
		var target []*controllerpb.ChangeReplicas_Slot
		var err *Error
		if a.Cancel {
			target, err = slotsBefore(a.Topic, p)
		} else {
			target, err = r.slotsOn(a, p, w.KeepReplicationFactor)
		}
		if err != nil || sameSlots(p, target) {
			return item, 0, err
		}
		// A cancellation only restores the earlier replicas, and the leader's own moves keep the cluster alive.
		if d.planned == nil && !a.Cancel {
			if err := violates(r.b.Policies().CheckReassignment(a.Topic, len(p.Target()), len(target))); err != nil {
				return item, 0, err
			}
		}
		more := 0
		for _, slot := range target {
			if slot.Replica == 0 {
				more++
			}
		}
		// Automatic reassignments are exempt from the limit. The leader retargets a reassignment only to move it off
		// a leaving node, and the reassignment might never finish otherwise.
		if d.planned == nil && outgrows(p, more) {
			return item, 0, refuse(ErrPolicy,
				"%s-%d already has %d replicas in its current reassignment: wait for that to complete first", a.Topic,
				a.Partition, len(p.All()))
		}
		if err := r.checkMove(a, p, target); err != nil {
			return item, 0, err
		}
		m := &controllerpb.ChangeReplicas_Partition{Group: p.Group, Target: target}
		op.Partitions = append(op.Partitions, m)
		return item, proto.Size(m) + 4, nil
	})
	r.places = nil
	if len(op.Partitions) == 0 || d.ask.ValidateOnly {
		return nil
	}
	if d.planned == nil {
		r.c.orderedAt.Store(new(r.c.cfg.Clock.Now()))
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeReplicas{ChangeReplicas: op}}
}

// checkMove counts a partition's replicas on their target nodes. It refuses a move that gives a
// node more replicas than it can open.
func (r *round) checkMove(a *controllerpb.AskReassign_Partition, p *metadata.Partition, target []*controllerpb.ChangeReplicas_Slot) *Error {
	places := r.placer()
	for _, slot := range target {
		replicas, _ := places.Load(slot.Node)
		if s := places.spot(slot.Node); slot.Replica == 0 && s != nil && s.mostReplicas > 0 && replicas >= s.mostReplicas {
			return refuse(ErrPolicy,
				"%s-%d: node %d has %d replicas of partitions, and no memory for more: give it more (--memory-limit), or "+
					"choose another node",
				a.Topic, a.Partition, s.id, replicas)
		}
	}
	for _, have := range p.Target() {
		places.Count(have.Node, -1, 0)
	}
	for _, slot := range target {
		places.Count(slot.Node, 1, 0)
	}
	return nil
}

// slotsOn returns the target of a reassignment, with one slot for each node that the request names. A slot reuses the
// node's existing replica, even one that an unfinished change has added. A slot with replica id 0 asks for a new
// replica.
func (r *round) slotsOn(a *controllerpb.AskReassign_Partition, p *metadata.Partition, keepFactor bool) ([]*controllerpb.ChangeReplicas_Slot, *Error) {
	bad := func(format string, args ...any) ([]*controllerpb.ChangeReplicas_Slot, *Error) {
		return nil, refuse(ErrInvalidAssignment, "%s-%d: %s", a.Topic, a.Partition, fmt.Sprintf(format, args...))
	}
	if len(a.Nodes) == 0 {
		return bad("no brokers are named")
	}
	if keepFactor && len(a.Nodes) != len(p.Target()) {
		return nil, refuse(ErrInvalidReplicationFactor, "The replication factor is changed from %d to %d",
			len(p.Target()), len(a.Nodes))
	}
	places := r.placer()
	var out []*controllerpb.ChangeReplicas_Slot
	for i, id := range a.Nodes {
		n := r.b.Node(id)
		switch {
		case n == nil:
			return bad("broker %d is not registered", id)
		case slices.Contains(a.Nodes[:i], id):
			return bad("broker %d is named twice", id)
		}
		slot := &controllerpb.ChangeReplicas_Slot{Node: id}
		if have, ok := p.Held(id, n.Dir); ok {
			slot.Replica = have.ID
		} else if s := places.spot(id); s == nil || !s.live {
			return bad("broker %d is to get a replica and can't be reached", id)
		} else if s.drains {
			return bad("broker %d is being drained, and gets no new replicas", id)
		}
		out = append(out, slot)
	}
	return out, nil
}

// slotsBefore returns the replicas that the partition had before the current change. A replica that
// was lost in the meantime does not come back: a new one on the same node takes its place.
func slotsBefore(topic string, p *metadata.Partition) ([]*controllerpb.ChangeReplicas_Slot, *Error) {
	adding, removing := p.Moves()
	if len(adding)+len(removing) == 0 {
		return nil, refuse(ErrNoReassignment, "%s-%d is not being reassigned", topic, p.Index)
	}
	var out []*controllerpb.ChangeReplicas_Slot
	for _, was := range p.Replicas {
		slot := &controllerpb.ChangeReplicas_Slot{Node: was.Node}
		for _, have := range p.All() { // the node may have another directory by now
			if have.Node == was.Node && !p.Lost(have.ID) {
				slot.Replica = have.ID
			}
		}
		out = append(out, slot)
	}
	return out, nil
}

// sameSlots reports whether the partition has this target already.
func sameSlots(p *metadata.Partition, target []*controllerpb.ChangeReplicas_Slot) bool {
	return slices.EqualFunc(p.Target(), target, func(r metadata.Replica, s *controllerpb.ChangeReplicas_Slot) bool { return r.ID == s.Replica })
}

// replace decides that a new replica takes the place of a corrupt one on the same node. It does nothing if the
// other replicas have no healthy majority: the corrupt replica may then have votes and records that no other
// replica has.
func (r *round) replace(d *decision, a *controllerpb.AskReplace) *controllerpb.Command {
	d.next = 1
	item := &controllerpb.Item{}
	d.ans.Items[0] = item
	topic, p := r.b.Group(a.Group)
	if p == nil {
		return nil // deleted
	}
	gone, ok := p.Replica(a.Replica)
	if !ok || p.Lost(a.Replica) {
		return nil // replaced already
	}
	if added(p, func(x metadata.Replica) bool { return x.Node == gone.Node }) >= maxAdded {
		item.Error = refuse(ErrPolicy,
			"%s-%d has lost too many replicas while others were being replaced: check the disk of node %d", topic.Name, p.Index,
			gone.Node).proto()
		return nil
	}
	if err := r.mayBeNeeded(topic, p, gone, a.Confirmed); err != nil {
		item.Error = err.proto()
		return nil
	}
	m := replacement(p, a.Replica)
	cmd := &controllerpb.Command{Op: &controllerpb.Command_ChangeReplicas{ChangeReplicas: &controllerpb.ChangeReplicas{
		FirstGroup: r.b.NextGroup(), FirstReplica: r.b.NextReplica(), Partitions: []*controllerpb.ChangeReplicas_Partition{m}}}}
	r.bytes += proto.Size(cmd)
	return cmd
}

// replacement returns the change that marks a replica as lost. If the partition's target includes that replica, a new
// replica on the same node replaces it.
func replacement(p *metadata.Partition, lost uint64) *controllerpb.ChangeReplicas_Partition {
	m := &controllerpb.ChangeReplicas_Partition{Group: p.Group, Lost: []uint64{lost}}
	for _, have := range p.Target() {
		slot := &controllerpb.ChangeReplicas_Slot{Replica: have.ID, Node: have.Node}
		if have.ID == lost {
			slot.Replica = 0
		}
		m.Target = append(m.Target, slot)
	}
	return m
}

// mayBeNeeded returns why a partition may still need a corrupt replica, nil if it does not.
func (r *round) mayBeNeeded(topic *metadata.Topic, p *metadata.Partition, gone metadata.Replica, confirmed bool) *Error {
	if confirmed && slices.Contains(p.Target(), gone) && (reachesOtherNodes(p) || p.Change != nil && len(p.Replicas) < 3) {
		// Rely on the quorum's confirmation instead of counting the original replicas. The Raft group may have the
		// voters of an earlier target, so that count does not show whether it has a majority. The second condition
		// covers a reverted shrink: it has added no replica, and two original replicas never have a majority without
		// one of them.
		return nil
	}
	sets := [][]metadata.Replica{p.Replicas, p.Target()}
	small := len(p.Target()) < 3 && slices.Contains(p.Target(), gone)
	spare := confirmed && (small || !slices.Contains(p.Replicas, gone))
	if spare {
		// A quorum has confirmed a leader without the corrupt replica. Check only the original replicas. Requiring a
		// majority of the target too would block the change forever if the corrupt replica is a new one, or if the
		// target is too small to have a majority without it.
		sets = sets[:1]
	}
	for _, set := range sets {
		if healthy := r.countHealthy(p, set, gone.ID); healthy < len(set)/2+1 {
			return refuse(ErrNoQuorum, "%s-%d: replica %d on node %d can't be replaced: only %d of %d replicas are "+
				"healthy and reachable, and its records may be needed; bring the other replicas' nodes back first", topic.Name,
				p.Index, gone.ID, gone.Node, healthy, len(set))
		}
	}
	if spare && slices.Contains(p.Target(), gone) {
		return nil // the change waits for this replica, so its replacement can't wait for the change
	}
	for _, x := range turnedBack(p) {
		if s := r.placer().spot(x.Node); x.ID == gone.ID || s == nil || !s.live {
			return refuse(ErrNoQuorum, "%s-%d: replica %d on node %d can't be replaced before the reverted reassignment "+
				"has completed: the replica on node %d may be needed for that",
				topic.Name, p.Index, gone.ID, gone.Node, x.Node)
		}
	}
	return nil
}

// reachesOtherNodes reports whether the current change has added a replica on a node that had none.
func reachesOtherNodes(p *metadata.Partition) bool {
	return slices.ContainsFunc(p.All(), func(x metadata.Replica) bool {
		return !slices.ContainsFunc(p.Replicas, func(was metadata.Replica) bool { return was.Node == x.Node })
	})
}

// turnedBack returns the replicas that the current change has added for an earlier target. The Raft
// group may have made them its voters before it learned the present target. Then only they have the
// records that were written since.
func turnedBack(p *metadata.Partition) (out []metadata.Replica) {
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
	places := r.placer()
	for _, x := range set {
		if s := places.spot(x.Node); x.ID != without && !p.Lost(x.ID) && s != nil && s.live {
			n++
		}
	}
	return n
}

func (r *round) endChange(d *decision, a *controllerpb.EndChange) *controllerpb.Command {
	d.next = 1
	d.ans.Items[0] = &controllerpb.Item{}
	if _, p := r.b.Group(a.Group); p == nil || !ends(p, a) {
		return nil // the change has already ended, or another change has replaced it
	}
	cmd := &controllerpb.Command{Op: &controllerpb.Command_EndChange{EndChange: a}}
	r.bytes += proto.Size(cmd)
	r.places = nil
	return cmd
}

// ends reports whether a report of a completed change is about the current change of the partition. The target alone
// does not identify a change: two changes that were cancelled have the same target. If a late report about the first
// one ended the second, replicas would be dropped that the Raft group still needs.
func ends(p *metadata.Partition, e *controllerpb.EndChange) bool {
	return p.Change != nil && p.Change.Number == e.Number && slices.Equal(slices.Sorted(slices.Values(p.Change.Target)), e.Voters)
}

func applyChangeReplicas(b *metadata.Builder, op *controllerpb.ChangeReplicas) (refusal, damage error) {
	if op.FirstGroup != b.NextGroup() || op.FirstReplica != b.NextReplica() {
		return fmt.Errorf("%w: logs from %d and replicas from %d, the next are %d and %d",
			errStale, op.FirstGroup, op.FirstReplica, b.NextGroup(), b.NextReplica()), nil
	}
	seen := make(map[uint64]bool, len(op.Partitions))
	for _, m := range op.Partitions {
		_, p := b.Group(m.Group)
		switch {
		case len(m.Target) == 0 || seen[m.Group]:
			return nil, fmt.Errorf("group %d: twice, or without a target", m.Group)
		case p == nil:
			return fmt.Errorf("%w: there is no group %d", errStale, m.Group), nil
		}
		seen[m.Group] = true
		for _, id := range m.Lost {
			if _, ok := p.Replica(id); !ok {
				return fmt.Errorf("%w: group %d has no replica %d", errStale, m.Group, id), nil
			}
		}
		for i, s := range m.Target {
			if slices.ContainsFunc(m.Target[:i], func(o *controllerpb.ChangeReplicas_Slot) bool { return o.Node == s.Node }) {
				return nil, fmt.Errorf("group %d: two replicas on node %d", m.Group, s.Node)
			}
			if s.Replica == 0 && b.Node(s.Node) == nil {
				return refuse(ErrUnknownNode, "node %d is not known", s.Node), nil
			}
			if _, ok := p.Replica(s.Replica); s.Replica != 0 && (!ok || p.Lost(s.Replica) || slices.Contains(m.Lost, s.Replica)) {
				return fmt.Errorf("%w: group %d has no replica %d that serves", errStale, m.Group, s.Replica), nil
			}
		}
	}
	// Each topic is replaced once, because the cost of replacing it grows with its partition count.
	partitions := map[*metadata.Topic][]*metadata.Partition{}
	for _, m := range op.Partitions {
		t, p := b.Group(m.Group)
		partitions[t] = append(partitions[t], changed(b, p, m))
	}
	for t, ps := range partitions {
		putPartitions(b, t, ps...)
	}
	return nil, nil
}

// changed returns the partition with a new change, or with another target for the current one.
func changed(b *metadata.Builder, p *metadata.Partition, m *controllerpb.ChangeReplicas_Partition) *metadata.Partition {
	next := *p
	c := &metadata.Change{Lost: m.Lost, Number: b.Index()}
	if p.Change != nil {
		c.Adding = slices.Clone(p.Change.Adding)
		c.Lost = slices.Concat(p.Change.Lost, m.Lost)
	}
	for _, s := range m.Target {
		id := s.Replica
		if id == 0 {
			id = b.TakeReplica()
			c.Adding = append(c.Adding, metadata.Replica{ID: id, Node: s.Node, Dir: b.Node(s.Node).Dir, Log: b.TakeGroup()})
		}
		c.Target = append(c.Target, id)
	}
	if p.Founders == nil {
		next.Founders = p.Founding()
	}
	next.Change = c
	if p.Change == nil && len(c.Lost) == 0 && slices.Equal(slices.Sorted(slices.Values(c.Target)), sortedIDs(p.Replicas)) {
		// Only the order of preference has changed, so the Raft group has nothing to do.
		next.Replicas, next.Change, next.Founders = next.Target(), nil, p.Founders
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

func putPartitions(b *metadata.Builder, t *metadata.Topic, ps ...*metadata.Partition) {
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	for _, p := range ps {
		next.Partitions[p.Index] = p
	}
	b.PutTopic(&next)
}

func applyEndChange(b *metadata.Builder, op *controllerpb.EndChange) (refusal, damage error) {
	t, p := b.Group(op.Group)
	if p == nil || !ends(p, op) {
		return fmt.Errorf("%w: group %d is not to have the replicas %v", errStale, op.Group, op.Voters), nil
	}
	next := *p
	next.Replicas, next.Change = p.Target(), nil
	if n := len(next.Replicas); n >= int(p.Wanted) || n < len(p.Replicas) {
		next.Wanted = 0
	}
	putPartitions(b, t, &next)
	return nil, nil
}

// removeNode removes a node from the cluster. The node must have stopped, and hold no partitions.
func (r *round) removeNode(d *decision, id int32, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	d.next = 1
	item := &controllerpb.Item{}
	d.ans.Items[0] = item
	if mark.Has(0) {
		return nil // the request was carried out, and its answer was lost
	}
	n := r.b.Node(id)
	if n == nil {
		item.Error = refuse(ErrUnknownNode, "node %d is not registered", id).proto()
		return nil
	}
	if s := r.placer().spot(id); r.c.cfg.Live != nil && s != nil && s.live || id == r.c.cfg.NodeID {
		item.Error = refuse(ErrNodeInUse, "node %d is running: stop it first", id).proto()
		return nil
	}
	if err := holds(r.b, id); err != nil {
		item.Error = err.proto()
		return nil
	}
	if r.needsVote(r.members.Voters, n) || r.needsVote(r.members.Outgoing, n) {
		item.Error = refuse(ErrNodeInUse, "node %d can't be removed: the cluster's metadata has no majority without its vote yet: "+
			"start it and the other nodes first", id).proto()
		return nil
	}
	op := &controllerpb.RemoveNode{Node: id, Dir: n.Dir[:], Successor: -1}
	if n.Voter {
		voters, reachable := 0, 0
		op.Successor = r.successor(id)
		r.b.EachNode(func(m *metadata.Node) {
			if m.Voter {
				voters++
				if s := r.placer().spot(m.ID); m.ID != id && s != nil && s.live {
					reachable++
				}
			}
		})
		if voters > 1 && reachable < voters/2+1 {
			// The node may be about to return. Then its vote would commit its own removal, and the
			// remaining nodes would have no majority.
			item.Error = refuse(ErrNodeInUse,
				"node %d can't be removed: without it only %d of the %d nodes that vote on the cluster's metadata can be reached, "+
					"and that is no majority: start the others first", id, reachable, voters).proto()
			return nil
		}
		if voters == 1 {
			// The image names this node as the only voter. The Raft group is about to promote it, perhaps by an entry
			// that is already in the log, and would then need the removed node forever.
			item.Error = refuse(ErrNodeInUse, "node %d is the only one that votes on the cluster's metadata: drain it first, "+
				"so that its vote goes to a node that is not drained", id).proto()
			return nil
		}
	}
	cmd := &controllerpb.Command{Op: &controllerpb.Command_RemoveNode{RemoveNode: op}}
	done[0] = 1
	r.bytes += proto.Size(cmd)
	r.places = nil
	return cmd
}

// needsVote reports whether n is among these voters of the metadata's Raft group, and the others that can be reached
// are no majority. The Raft group's actual voters lag behind the voters in the image, so a node may still be needed
// long after the image has given its vote away.
func (r *round) needsVote(voters []uint64, n *metadata.Node) bool {
	reachable := 0
	r.b.EachNode(func(m *metadata.Node) {
		if s := r.placer().spot(m.ID); m.ID != n.ID && s != nil && s.live && slices.Contains(voters, m.MetadataReplica) {
			reachable++
		}
	})
	return slices.Contains(voters, n.MetadataReplica) && reachable <= len(voters)/2
}

// successor chooses the node that gets the metadata vote of a removed node: one without a vote, or -1 if there is
// none. Reachable nodes are preferred. If there are none, an unreachable node is chosen, because otherwise the number
// of voters would shrink permanently: the metadata group waits for that node unless the other voters are more than a
// majority.
func (r *round) successor(id int32) int32 {
	node, live := int32(-1), false
	r.b.EachNode(func(m *metadata.Node) {
		if m.Voter || m.ID == id {
			return
		}
		s := r.placer().spot(m.ID)
		up := s != nil && s.live
		if node < 0 || up && !live || up == live && m.ID < node {
			node, live = m.ID, up
		}
	})
	return node
}

// holds returns an error that names the partitions on a node, or nil if there are none.
func holds(b *metadata.Builder, node int32) *Error {
	var names []string
	b.EachTopic(func(t *metadata.Topic) {
		for _, p := range t.Partitions {
			if slices.ContainsFunc(p.All(), func(r metadata.Replica) bool { return r.Node == node }) {
				names = append(names, fmt.Sprintf("%s-%d", t.Name, p.Index))
			}
		}
	})
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	more := ""
	if n := len(names); n > 5 {
		names, more = names[:5], fmt.Sprintf(" and %d more", n-5)
	}
	return refuse(ErrNodeInUse, "node %d holds replicas of %v%s: move them to other nodes first (chronik reassign)", node, names, more)
}

func applyRemoveNode(b *metadata.Builder, op *controllerpb.RemoveNode) (refusal, damage error) {
	n := b.Node(op.Node)
	if n == nil || string(n.Dir[:]) != string(op.Dir) {
		return fmt.Errorf("%w: node %d is another or none", errStale, op.Node), nil
	}
	if err := holds(b, op.Node); err != nil {
		return err, nil
	}
	if op.Successor >= 0 {
		next := b.Node(op.Successor)
		if next == nil || op.Successor == op.Node {
			return fmt.Errorf("%w: node %d can't take its vote", errStale, op.Successor), nil
		}
		voter := *next
		voter.Voter = true
		b.PutNode(&voter)
	}
	b.RemoveNode(n)
	return nil, nil
}
