package checks

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// vote identifies the vote of a replica in a term.
type vote struct{ group, replica, term uint64 }

// CheckVote checks that no replica votes for two others in a term, even if it loses its disk (etcd
// issue 16220).
func (w *Model) CheckVote(env *transport.Envelope) {
	m := env.Raft
	if m.GetType() != raftpb.MsgVoteResp || m.GetReject() {
		return
	}
	v := vote{env.Group, m.GetFrom(), m.GetTerm()}
	if to, ok := w.votes[v]; ok && to != m.GetTo() {
		w.Fail("group %d: replica %d votes for both %d and %d in term %d", env.Group, m.GetFrom(), to, m.GetTo(), m.GetTerm())
	}
	w.votes[v] = m.GetTo()
}

// CheckMembers compares the metadata with the history of every node: a node that was removed is not
// registered and holds no replica, the others are registered, and enough of them vote on the
// metadata.
func (w *Model) CheckMembers() {
	img := w.IntactNode().Image()
	for _, n := range w.Nodes {
		if in := img.Nodes[n.ID] != nil; in != (n.Standing == engine.Member) {
			w.Fail("node %d: registered %v, and it is %v", n.ID, in, n.Standing)
		}
		if n.Standing != engine.Member && n.Up() {
			w.Fail("node %d runs, and is %v", n.ID, n.Standing)
		}
	}
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			for _, r := range p.All() {
				if w.Nodes[r.Node-1].Standing != engine.Member {
					w.Fail("%s-%d: a replica is on node %d, which was removed", t.Name, p.Index, r.Node)
				}
			}
		}
	}
	if have, want := CountVoters(img), min(len(w.Founders), len(w.Members), 3); have < want {
		w.Fail("%d nodes vote on the metadata of %d", have, len(w.Members))
	}
}

// CheckQuorums asks the leader of every Raft group for its configuration. It must consist of the
// replicas that the metadata names.
func (w *Model) CheckQuorums() {
	img := w.IntactNode().Image()
	want := map[uint64][2][]uint64{} // voters and learners, by group
	for _, ref := range PartitionsOf(img) {
		want[ref.Partition.Group] = [2][]uint64{sortedReplicas(ref.Partition.Replicas), nil}
	}
	var all [2][]uint64
	for _, n := range img.Nodes {
		i := 1
		if n.Voter {
			i = 0
		}
		all[i] = append(all[i], n.MetadataReplica)
	}
	slices.Sort(all[0])
	slices.Sort(all[1])
	want[metadata.MetadataGroup] = all
	wrong := map[uint64]string{}
	for g := range want {
		wrong[g] = "nobody leads"
	}
	ask := func(r *multiraft.Replica) {
		r.Configuration(func(c multiraft.Configuration, err error) {
			g := r.GroupID()
			have := [2][]uint64{append(slices.Sorted(slices.Values(c.Voters)), c.Outgoing...), slices.Sorted(slices.Values(c.Learners))}
			switch {
			case err != nil:
			case slices.Equal(have[0], want[g][0]) && slices.Equal(have[1], want[g][1]):
				delete(wrong, g)
			default:
				wrong[g] = fmt.Sprintf("voters and learners are replicas %v, they are to be %v", have, want[g])
			}
		})
	}
	right := w.Run(w.Bound(WritableWithin), func() bool {
		for _, n := range w.Members {
			for _, r := range n.Process.Core.RaftGroups().Replicas() {
				if wrong[r.GroupID()] != "" && r.Status().Ready {
					ask(r)
				}
			}
			w.Recheck(n.Process)
		}
		return len(wrong) == 0
	})
	for _, g := range slices.Sorted(maps.Keys(wrong)) {
		if !right {
			w.Fail("group %d: %s", g, wrong[g])
		}
	}
	w.Counts["quorums checked"] += len(want)
}

func sortedReplicas(rs []metadata.Replica) (ids []uint64) {
	for _, r := range rs {
		ids = append(ids, r.ID)
	}
	slices.Sort(ids)
	return ids
}

// CountVoters returns how many nodes vote on the metadata.
func CountVoters(img *metadata.Image) (n int) {
	for _, m := range img.Nodes {
		if m.Voter {
			n++
		}
	}
	return n
}

// PartitionsOf returns all partitions, sorted by the id of their Raft group.
func PartitionsOf(img *metadata.Image) (all []metadata.PartitionRef) {
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			all = append(all, metadata.PartitionRef{Topic: t, Partition: p})
		}
	}
	slices.SortFunc(all, func(a, b metadata.PartitionRef) int { return cmp.Compare(a.Partition.Group, b.Partition.Group) })
	return all
}
