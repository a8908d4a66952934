package faults

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// operator simulates a person changing the cluster's membership, as the manual describes. It
// starts and stops processes, and asks the cluster for everything else, again and again while there
// are faults.
type operator struct {
	*clients.Client
	w  *Nemesis
	ch *change
}

// operate begins a change.
func (w *Nemesis) operate(ch *change, do func(o *operator)) {
	w.Change = ch
	w.CorrectClock() // A node with a wrong clock does not join, and a smaller cluster may not outvote it.
	o := &operator{w: w, ch: ch}
	o.Client = w.NewClient(func(*clients.Client) {
		do(o)
		ch.over = true
		w.Log("%s: done", ch.kind)
	})
}

// remount says when the old disk of a node comes back.
type remount int

const (
	remountNever remount = iota
	remountSoon          // a moment later, mostly before the cluster has retired it
	remountLate          // once the cluster has accepted the empty disk as its replacement
)

// refill restarts a node with an empty disk under its old id, and waits until the cluster has restored the node's
// replicas without help. when says whether and when the old disk is mounted again.
func (w *Nemesis) refill(n *engine.Node, when remount) {
	old := n.Wipe()
	w.operate(&change{kind: "a node returns with an empty disk", old: n}, func(o *operator) {
		n.RestartIn(o.Between(ms, 500*ms))
		for when == remountLate && !(n.Up() && n.Process.Registered) {
			o.Sleep(o.Between(50*ms, 300*ms))
		}
		if when != remountNever {
			o.Sleep(o.Between(100*ms, 1500*ms))
			n.Remount(old)
			n.RestartIn(o.Between(ms, 300*ms))
			w.Counts["disks remounted"]++
			o.Sleep(5000 * ms) // The last request that the node sent with the empty disk may still take effect.
		}
		for !o.refilled(n) || !o.outOfTheQuorum(retired) {
			o.Sleep(o.Between(50*ms, 300*ms))
		}
		w.Counts["wiped nodes back under their old id"]++
	})
}

// refilled returns whether a node serves, and no partition has a replica on an earlier disk of it.
func (o *operator) refilled(n *engine.Node) bool {
	o.ch.doing = "a node is to get its replicas back"
	if !n.Up() || !n.Process.Registered {
		return false
	}
	img := o.w.LatestImage()
	return !slices.ContainsFunc(checks.PartitionsOf(img), func(ref metadata.PartitionRef) bool {
		return slices.ContainsFunc(ref.Partition.All(), func(r metadata.Replica) bool { return slices.Contains(img.Retired, r.Dir) })
	})
}

// replace empties the disk of a node, and replaces the node by one with another id.
func (w *Nemesis) replace(n *engine.Node) {
	n.Wipe()
	w.SetStanding(n, engine.Discarded)
	w.operate(&change{kind: "a wiped node is replaced", old: n}, func(o *operator) {
		o.ch.new = w.AddNode()
		// The new node runs on the same machine as the old node.
		o.ch.new.TakeClock(n)
		o.startNew(o.ch.new)
		o.remove(n)
		w.Counts["wiped disks filled again"]++
	})
}

// join starts the new node, and has a replica moved to it.
func (o *operator) join() {
	n := o.ch.new
	o.startNew(n)
	for !o.hasReplica(n) {
		o.requestReplica(n)
	}
	o.w.Counts["nodes joined"]++
}

// drain removes a node. If again is true, the node is then started with its old data directory.
func (o *operator) drain(again bool) {
	n, w := o.ch.old, o.w
	o.remove(n)
	w.Counts["nodes removed"]++
	if again {
		n.Off = false
		w.SetStanding(n, engine.Removed)
		o.startRefused(n)
	}
	o.switchOff(n)
}

// startRefused starts a node that must not come back, and waits until the cluster has refused it.
func (o *operator) startRefused(n *engine.Node) {
	o.ch.doing = "a node that must not come back is to be told so"
	before := n.Refused
	for n.Refused == before && o.w.Failed == nil {
		if n.Process == nil {
			n.Boot(-1, vfs.LoseUnsynced())
		}
		o.Sleep(o.Between(100*ms, 400*ms))
	}
}

// switchOff stops a node forever.
func (o *operator) switchOff(n *engine.Node) {
	if n.Process != nil {
		n.Kill()
	}
	o.w.SetStanding(n, engine.Discarded)
}

// startNew starts a new node and waits until it serves.
func (o *operator) startNew(n *engine.Node) {
	o.ch.doing = "a new node is to arrive"
	n.Boot(-1, vfs.LoseUnsynced())
	for !n.Up() || !n.Process.Registered {
		o.Sleep(50 * ms) // it is restarted if it dies meanwhile
	}
	o.w.Log("node %d is there", n.ID)
}

// anyServing draws a node, and returns it with its metadata, or nil if the node does not serve.
func (o *operator) anyServing() (*engine.Node, *metadata.Image) {
	nodes := o.w.mayHoldReplicas()
	if len(nodes) == 0 {
		return nil, nil
	}
	if n := nodes[o.Rand.IntN(len(nodes))]; n.Up() && n.Process.Registered && !n.Process.Paused {
		return n, n.Image()
	}
	return nil, nil
}

func targetNodes(p *metadata.Partition) (out []int32) {
	for _, r := range p.Target() {
		out = append(out, r.Node)
	}
	return out
}

// hasReplica returns whether a node has a replica of any partition.
func (o *operator) hasReplica(n *engine.Node) bool {
	_, img := o.anyServing()
	return img != nil && slices.ContainsFunc(checks.PartitionsOf(img), func(ref metadata.PartitionRef) bool {
		return slices.Contains(checks.NodesOf(ref.Partition), n.ID)
	})
}

// requestReplica asks for a replica of a random partition to be moved to a node, unless one is
// already on its way.
func (o *operator) requestReplica(n *engine.Node) {
	o.ch.doing = "a node that has joined is to get a replica"
	from, img := o.anyServing()
	if img != nil && img.Topics.Len() > 0 {
		all := checks.PartitionsOf(img)
		coming := slices.ContainsFunc(all, func(ref metadata.PartitionRef) bool { return slices.Contains(targetNodes(ref.Partition), n.ID) })
		if p := all[o.Rand.IntN(len(all))]; !coming {
			to := targetNodes(p.Partition)
			to[o.Rand.IntN(len(to))] = n.ID
			o.ask(from, []controller.Reassignment{{Topic: p.Topic.Name, Partition: p.Partition.Index, Nodes: to}})
		}
	}
	o.Sleep(o.Between(100*ms, 500*ms))
}

// ask asks a node for moves and waits for the answer.
func (o *operator) ask(n *engine.Node, moves []controller.Reassignment) {
	for over := o.w.reassign(n, moves); !over(); {
		o.Sleep(20 * ms)
	}
}

// remove moves the replicas of a node to others, stops the node, and removes it from the cluster. It returns once the
// node has left the metadata quorum.
func (o *operator) remove(n *engine.Node) {
	if o.w.Rules.Balanced && o.Rand.IntN(4) > 0 {
		o.drainByItself(n)
	}
	for o.evacuate(n); !o.unregistered(n); o.evacuate(n) {
	}
	for !o.outOfTheQuorum(n.ID) {
		o.Sleep(o.Between(50*ms, 300*ms))
	}
}

// drainByItself asks the cluster to drain a node, and waits until the node has no replicas. It returns early if the
// cluster rejects the request because the other nodes can't hold all replicas.
func (o *operator) drainByItself(n *engine.Node) {
	o.ch.doing = "a node is to be drained"
	for {
		refused, err := o.Drain(n.ID)
		if err == nil && refused != nil {
			o.w.Counts["drain a node: "+refused.Message]++
			return
		}
		if err == nil {
			break
		}
		o.Sleep(o.Between(50*ms, 300*ms))
	}
	o.ch.doing = "a node is being drained"
	for left := true; left; {
		o.Sleep(o.Between(100*ms, 400*ms))
		if _, img := o.anyServing(); img != nil {
			left = slices.ContainsFunc(checks.PartitionsOf(img), func(ref metadata.PartitionRef) bool {
				return slices.ContainsFunc(ref.Partition.All(), func(r metadata.Replica) bool { return r.Node == n.ID })
			})
		}
	}
	o.w.Counts["nodes drained by themselves"]++
}

// evacuate asks for moves until no partition is on a node.
func (o *operator) evacuate(n *engine.Node) {
	o.ch.doing = "a node's replicas are to be moved away"
	for {
		from, img := o.anyServing()
		if img != nil {
			left := 0
			var moves []controller.Reassignment
			for _, ref := range checks.PartitionsOf(img) {
				p := ref.Partition
				if !slices.ContainsFunc(p.All(), func(r metadata.Replica) bool { return r.Node == n.ID }) {
					continue
				}
				left++
				if to := targetNodes(p); o.replaceIn(n, to) {
					moves = append(moves, controller.Reassignment{Topic: ref.Topic.Name, Partition: p.Index, Nodes: to})
				}
			}
			if left == 0 {
				return
			}
			if n.Standing == engine.Member && n.Off {
				// The node was assigned a replica after it was stopped, and that replica can't be reassigned
				// without it.
				n.Off = false
				n.Boot(-1, vfs.LoseUnsynced())
			}
			if len(moves) > 0 {
				o.ask(from, moves)
			}
		}
		o.Sleep(o.Between(100*ms, 400*ms))
	}
}

// replaceIn replaces n in the replica list to, usually by the node that has joined as n's replacement. It returns false
// if n is not in the list, or if no other node is available.
func (o *operator) replaceIn(n *engine.Node, to []int32) bool {
	at := slices.Index(to, n.ID)
	var spare []int32
	for _, m := range o.w.mayHoldReplicas() {
		if !slices.Contains(to, m.ID) {
			spare = append(spare, m.ID)
		}
	}
	if at < 0 || len(spare) == 0 {
		return false
	}
	to[at] = spare[o.Rand.IntN(len(spare))]
	if next := o.ch.new; next != nil && slices.Contains(spare, next.ID) && o.Rand.IntN(4) > 0 {
		to[at] = next.ID
	}
	return true
}

// unregistered stops a node and removes it from the cluster. It returns false if the node has been
// given replicas in the meantime.
func (o *operator) unregistered(n *engine.Node) bool {
	o.ch.doing = "a stopped node is to be removed"
	n.Off = true
	if n.Process != nil {
		n.Kill()
	}
	for {
		switch code, err := o.Unregister(n.ID); {
		case err != nil:
		case code == nil || code == kerr.BrokerIDNotRegistered:
			o.w.Log("node %d is removed", n.ID)
			return true
		default:
			o.w.Counts["remove a node: "+code.Message]++
			if _, img := o.anyServing(); img != nil && slices.ContainsFunc(checks.PartitionsOf(img), func(ref metadata.PartitionRef) bool {
				return slices.ContainsFunc(ref.Partition.All(), func(r metadata.Replica) bool { return r.Node == n.ID })
			}) {
				return false
			}
		}
		o.Sleep(o.Between(50*ms, 300*ms))
	}
}

// retired is the id that DescribeQuorum reports for a member whose data directory is no longer registered.
const retired = -1

// outOfTheQuorum returns whether a node is neither a voter nor a learner of the metadata quorum.
func (o *operator) outOfTheQuorum(node int32) bool {
	o.ch.doing = "a removed node's vote on the metadata is to be another's"
	voters, learners, err := o.Quorum()
	all := append(voters, learners...)
	return err == nil && !slices.Contains(all, node) && !slices.Contains(all, retired)
}
