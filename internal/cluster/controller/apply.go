package controller

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// applyBatch applies one entry of the metadata log. Its outcome depends only on the builder's state
// and the batch, so that every replica comes to the same state and rejects the same commands.
//
// A rejection means that the log is intact, and that every replica rejects the command: it is checked completely
// before it changes anything. Corruption means that this version cannot apply the entry, so the replica must stop,
// or its state would differ from that of the others.
func applyBatch(b *metadata.Builder, index uint64, batch *controllerpb.Batch) (rejection, corruption error) {
	if batch.BaseIndex != b.Index() {
		return fmt.Errorf("%w: taken at index %d, the state is at %d", errStale, batch.BaseIndex, b.Index()), nil
	}

	for i, cmd := range batch.Commands {
		rejected, err := applyCommand(b, cmd)
		if err != nil {
			reason := fmt.Sprintf("command %d of %d", i+1, len(batch.Commands))
			return nil, &CorruptError{What: "command", Index: index, Reason: reason, Err: err}
		}
		if rejected != nil {
			// The earlier commands of the batch stay applied. The later commands are skipped, because they were
			// decided for the state that the rejected command should have produced.
			if i > 0 {
				b.SetIndex(index)
			}
			return rejected, nil
		}
	}

	if len(batch.Commands) > 0 {
		b.SetIndex(index)
	}
	return nil, nil
}

// applyCommand applies one command. If it succeeds, the image records which items of its request are carried out.
func applyCommand(b *metadata.Builder, cmd *controllerpb.Command) (rejection, corruption error) {
	var request uuid.UUID
	if len(cmd.Request) > 0 {
		id, err := uuids.FromBytes(cmd.Request)
		if err != nil {
			return nil, fmt.Errorf("request id: %w", err)
		}
		request = id
	}

	switch op := cmd.Op.(type) {
	case *controllerpb.Command_RegisterNode:
		rejection, corruption = applyRegisterNode(b, op.RegisterNode)
	case *controllerpb.Command_CreateTopics:
		rejection, corruption = applyCreateTopics(b, op.CreateTopics)
	case *controllerpb.Command_DeleteTopics:
		rejection, corruption = applyDeleteTopics(b, op.DeleteTopics)
	case *controllerpb.Command_CreatePartitions:
		rejection, corruption = applyCreatePartitions(b, op.CreatePartitions)
	case *controllerpb.Command_SetConfigs:
		rejection, corruption = applySetConfigs(b, op.SetConfigs)
	case *controllerpb.Command_ChangeReplicas:
		rejection, corruption = applyChangeReplicas(b, op.ChangeReplicas)
	case *controllerpb.Command_EndChange:
		rejection, corruption = applyEndChange(b, op.EndChange)
	case *controllerpb.Command_ReplaceDirectory:
		rejection, corruption = applyReplaceDirectory(b, op.ReplaceDirectory)
	case *controllerpb.Command_RemoveNode:
		rejection, corruption = applyRemoveNode(b, op.RemoveNode)
	case *controllerpb.Command_RequireVersion:
		b.RequireVersion(op.RequireVersion.Version)
	case *controllerpb.Command_SetVoters:
		rejection, corruption = applySetVoters(b, op.SetVoters)
	case *controllerpb.Command_Recover:
		applyRecover(b, op.Recover)
	case *controllerpb.Command_ChangeUsers:
		corruption = applyChangeUsers(b, op.ChangeUsers)
	case *controllerpb.Command_ChangeAcls:
		corruption = applyChangeACLs(b, op.ChangeAcls)
	case *controllerpb.Command_ChangeLink:
		rejection, corruption = applyChangeLink(b, op.ChangeLink)
	case *controllerpb.Command_ChangePolicy:
		corruption = applyChangePolicy(b, op.ChangePolicy)
	case *controllerpb.Command_ChangeRevocation:
		corruption = applyChangeRevocation(b, op.ChangeRevocation)
	case *controllerpb.Command_UseBucket:
		corruption = applyUseBucket(b, op.UseBucket)
	case *controllerpb.Command_ChangeQuotas:
		corruption = applyChangeQuotas(b, op.ChangeQuotas)
	case *controllerpb.Command_AllocateProducerIds:
		rejection, corruption = applyAllocateProducerIDs(b, op.AllocateProducerIds)
	default:
		corruption = fmt.Errorf("an operation that this version of Chronik does not know: " +
			"run the version that the other nodes run")
	}

	if rejection == nil && corruption == nil && request != uuid.Nil() {
		b.MarkRequest(request, cmd.Done)
	}
	return rejection, corruption
}

func applyAllocateProducerIDs(b *metadata.Builder, op *controllerpb.AllocateProducerIDs) (rejection, corruption error) {
	if op.Count <= 0 || op.First < 0 || op.First > math.MaxInt64-op.Count {
		return nil, fmt.Errorf("%d producer ids from %d on", op.Count, op.First)
	}
	if op.First != b.NextProducerID() {
		return fmt.Errorf("%w: producer ids from %d on, the next is %d", errStale, op.First, b.NextProducerID()), nil
	}

	b.TakeProducerIDs(op.Count)
	return nil, nil
}

// checkNextIDs rejects a command that was decided for other ids of Raft groups and replicas than b would allocate next.
func checkNextIDs(b *metadata.Builder, firstGroup, firstReplica uint64) (rejection error) {
	if firstGroup == b.NextGroup() && firstReplica == b.NextReplica() {
		return nil
	}
	return fmt.Errorf("%w: groups from %d and replicas from %d, the next are %d and %d",
		errStale, firstGroup, firstReplica, b.NextGroup(), b.NextReplica())
}

func applyCreateTopics(b *metadata.Builder, op *controllerpb.CreateTopics) (rejection, corruption error) {
	if err := checkNextIDs(b, op.FirstGroup, op.FirstReplica); err != nil {
		return err, nil
	}

	// Check all topics before the first one is created.
	topics := make([]*metadata.Topic, len(op.Topics))
	names := make(map[string]bool, len(topics))
	ids := make(map[uuid.UUID]bool, len(topics))
	for i, t := range op.Topics {
		id, err := uuids.FromBytes(t.Id)
		if err != nil || id == uuid.Nil() || t.Name == "" || len(t.Partitions) == 0 {
			return nil, fmt.Errorf("topic %q with id %x and %d partitions", t.Name, t.Id, len(t.Partitions))
		}
		if b.Topic(t.Name) != nil || names[t.Name] {
			return rejectExisting(t.Name), nil
		}
		if b.TopicByID(id) != nil || ids[id] {
			return fmt.Errorf("%w: topic id %s is taken", errStale, id), nil
		}
		rejection, corruption = checkPlacements(b, t.Name, t.Partitions)
		if rejection != nil || corruption != nil {
			return rejection, corruption
		}

		names[t.Name] = true
		ids[id] = true
		topics[i] = &metadata.Topic{
			Name:     t.Name,
			ID:       id,
			Internal: t.Internal,
			Configs:  configsFromProto(t.Configs),
			Origin:   originFromProto(t.Origin),
		}
		if err := decodeJSON(t.Mirror, &topics[i].Mirror); err != nil {
			return nil, err
		}
	}

	for i, t := range op.Topics {
		topics[i].Partitions = newPartitions(b, 0, t.Partitions, t.Provisional)
		b.PutTopic(topics[i])
	}
	return nil, nil
}

// checkPlacements checks that each new partition has replicas, and that they are on distinct, registered nodes.
func checkPlacements(b *metadata.Builder, topic string, placements []*controllerpb.Placement) (rejection, corruption error) {
	for i, p := range placements {
		if len(p.Nodes) == 0 {
			return nil, fmt.Errorf("topic %q: partition without replicas", topic)
		}
		for j, node := range p.Nodes {
			if b.Node(node) == nil {
				return reject(ErrUnknownNode, "topic %q: partition %d is to be on node %d, which is not known",
					topic, i, node), nil
			}
			if slices.Contains(p.Nodes[:j], node) {
				return nil, fmt.Errorf("topic %q: partition with two replicas on node %d", topic, node)
			}
		}
	}
	return nil, nil
}

// newPartitions creates partitions, numbered from first on, and gives them and their replicas their ids.
func newPartitions(b *metadata.Builder, first int32, placements []*controllerpb.Placement, provisional bool) []*metadata.Partition {
	// Use few large allocations, because one command may create thousands of topics.
	replicaCount := 0
	for _, p := range placements {
		replicaCount += len(p.Nodes)
	}
	replicas := make([]metadata.Replica, 0, replicaCount)
	partitions := make([]metadata.Partition, len(placements))

	out := make([]*metadata.Partition, len(placements))
	for i, p := range placements {
		start := len(replicas)
		for _, node := range p.Nodes {
			replicas = append(replicas, metadata.Replica{ID: b.TakeReplica(), Node: node, Dir: b.Node(node).Dir})
		}
		partitions[i] = metadata.Partition{
			Index:       first + int32(i),
			Group:       b.TakeGroup(),
			Replicas:    slices.Clip(replicas[start:]),
			Provisional: provisional && len(p.Nodes) == 1,
		}
		out[i] = &partitions[i]
	}
	return out
}

func applyDeleteTopics(b *metadata.Builder, op *controllerpb.DeleteTopics) (rejection, corruption error) {
	topics := make([]*metadata.Topic, len(op.Ids))
	for i, raw := range op.Ids {
		id, err := uuids.FromBytes(raw)
		if err != nil {
			return nil, fmt.Errorf("topic id: %w", err)
		}
		topics[i] = b.TopicByID(id)
		if topics[i] == nil {
			return reject(ErrUnknownTopicID, "there is no topic with id %s", id), nil
		}
	}

	for _, t := range topics {
		b.DeleteTopic(t)
	}
	return nil, nil
}

func applyCreatePartitions(b *metadata.Builder, op *controllerpb.CreatePartitions) (rejection, corruption error) {
	if err := checkNextIDs(b, op.FirstGroup, op.FirstReplica); err != nil {
		return err, nil
	}

	// Check all topics before the first one is changed.
	topics := make([]*metadata.Topic, len(op.Topics))
	seen := make(map[uuid.UUID]bool, len(topics))
	for i, more := range op.Topics {
		id, err := uuids.FromBytes(more.Id)
		if err != nil || seen[id] || len(more.Partitions) == 0 {
			return nil, fmt.Errorf("topic %x: twice, or %d new partitions", more.Id, len(more.Partitions))
		}
		seen[id] = true

		t := b.TopicByID(id)
		if t == nil {
			return reject(ErrUnknownTopicID, "there is no topic with id %s", id), nil
		}
		if int(more.Have) != len(t.Partitions) {
			return fmt.Errorf("%w: topic %q has %d partitions, not %d", errStale, t.Name, len(t.Partitions), more.Have), nil
		}
		rejection, corruption = checkPlacements(b, t.Name, more.Partitions)
		if rejection != nil || corruption != nil {
			return rejection, corruption
		}
		topics[i] = t
	}

	for i, more := range op.Topics {
		t := *topics[i]
		t.Partitions = slices.Concat(t.Partitions, newPartitions(b, more.Have, more.Partitions, t.Partitions[0].Provisional))
		b.PutTopic(&t)
	}
	return nil, nil
}

func applySetConfigs(b *metadata.Builder, op *controllerpb.SetConfigs) (rejection, corruption error) {
	// Check that all resources exist before the first one is changed.
	for _, u := range op.Updates {
		switch {
		case len(u.Topic) > 0:
			id, err := uuids.FromBytes(u.Topic)
			if err != nil {
				return nil, fmt.Errorf("topic id: %w", err)
			}
			if b.TopicByID(id) == nil {
				return reject(ErrUnknownTopicID, "there is no topic with id %s", id), nil
			}
		case u.Group != "":
			// The image does not list consumer groups, so any name is valid.
		case u.Node != allBrokers && b.Node(u.Node) == nil:
			return reject(ErrUnknownNode, "node %d is not known", u.Node), nil
		}
	}

	for _, u := range op.Updates {
		switch {
		case u.Group != "":
			b.PutGroupConfigs(u.Group, updatedConfigs(b.GroupConfigs(u.Group), u))
		case len(u.Topic) > 0:
			t := *b.TopicByID(uuid.UUID(u.Topic))
			t.Configs = updatedConfigs(t.Configs, u)
			b.PutTopic(&t)
		default:
			b.PutBrokerConfigs(u.Node, updatedConfigs(b.BrokerConfigs(u.Node), u))
		}
	}
	return nil, nil
}

// updatedConfigs returns a changed copy of old, or nil if nothing is set any more.
func updatedConfigs(old map[string]string, u *controllerpb.ConfigUpdate) map[string]string {
	m := maps.Clone(old)
	if m == nil {
		m = make(map[string]string, len(u.Set))
	}

	for _, name := range u.Remove {
		delete(m, name)
	}
	for _, c := range u.Set {
		m[c.Name] = c.Value
	}

	if len(m) == 0 {
		return nil
	}
	return m
}
