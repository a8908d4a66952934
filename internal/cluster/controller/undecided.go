package controller

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// undecidedBytes bounds how much of the log Undecided reads.
const undecidedBytes = 8 << 20

// EntryLog is this node's log of the metadata group: *wal.Group.
type EntryLog interface {
	LastIndex() uint64
	// Entries returns entries of [lo, hi), of about maxBytes together.
	Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
}

// Undecided describes the changes in this node's log that may not be committed yet, such as "remove node 3". With a
// leader and a majority they are committed a moment later. Without a leader and a majority the changes stay
// undecided, although their clients were told of a timeout. The next leader carries out the changes that are in its
// own log, and the rest are discarded.
func (s *StateMachine) Undecided(log EntryLog) (changes []string) {
	st := s.state.Load()
	if log.LastIndex() <= st.index {
		return nil
	}
	entries, err := log.Entries(st.index+1, log.LastIndex()+1, undecidedBytes)
	if err != nil {
		return nil // Another leader's entries have replaced them meanwhile.
	}

	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		var batch controllerpb.Batch
		if err := decodeFrame(magicBatch, "command", e.Data, &batch); err != nil {
			continue
		}
		for _, cmd := range batch.Commands {
			changes = append(changes, describeChange(st.img, cmd)...)
		}
	}
	return changes
}

// describeChange describes a command for an operator. It returns nothing for commands that no client
// requests.
func describeChange(img *metadata.Image, cmd *controllerpb.Command) (out []string) {
	add := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	topic := func(id []byte) string {
		if id, err := uuids.FromBytes(id); err == nil && img.TopicsByID.At(id) != nil {
			return img.TopicsByID.At(id).Name
		}
		return fmt.Sprintf("%x", id)
	}

	switch op := cmd.Op.(type) {
	case *controllerpb.Command_RegisterNode:
		add("register node %d", op.RegisterNode.GetNode().GetId())
	case *controllerpb.Command_ReplaceDirectory:
		add("retire the old data directory of node %d", op.ReplaceDirectory.GetNode().GetId())
	case *controllerpb.Command_RemoveNode:
		add("remove node %d", op.RemoveNode.Node)
	case *controllerpb.Command_CreateTopics:
		for _, t := range op.CreateTopics.Topics {
			add("create topic %s", t.Name)
		}
	case *controllerpb.Command_DeleteTopics:
		for _, id := range op.DeleteTopics.Ids {
			add("delete topic %s", topic(id))
		}
	case *controllerpb.Command_CreatePartitions:
		for _, t := range op.CreatePartitions.Topics {
			add("add partitions to topic %s", topic(t.Id))
		}
	case *controllerpb.Command_ChangeReplicas:
		for _, p := range op.ChangeReplicas.Partitions {
			if ref, ok := img.Groups.Get(p.Group); ok {
				add("change the replicas of %s-%d", ref.Topic.Name, ref.Partition.Index)
			}
		}
	case *controllerpb.Command_SetConfigs:
		add("change configs")
	case *controllerpb.Command_ChangeUsers:
		add("change users")
	case *controllerpb.Command_ChangeAcls:
		add("change ACLs")
	case *controllerpb.Command_UseBucket:
		add("use a bucket")
	case *controllerpb.Command_ChangeLink:
		add("change a link")
	case *controllerpb.Command_ChangeQuotas:
		add("change quotas")
	case *controllerpb.Command_RequireVersion:
		add("keep nodes of older releases out")
	case *controllerpb.Command_SetVoters:
		add("have nodes %v vote on the metadata", slices.Sorted(slices.Values(op.SetVoters.Nodes)))
	}
	return out
}
