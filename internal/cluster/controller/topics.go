package controller

import (
	"cmp"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// MaxTopicName is the limit that Kafka has: a directory name has 255 bytes, and "-" and a partition
// number follow the topic's name.
const MaxTopicName = 249

// useDefault is the partition count or replication factor with which a client asks for the cluster's default.
const useDefault = -1

// CheckTopicName returns an *Error that matches ErrInvalidTopic if Kafka does not allow a topic's
// name.
func CheckTopicName(name string) error {
	if e := checkTopicName(name); e != nil {
		return e
	}
	return nil
}

func checkTopicName(name string) *Error {
	switch {
	case name == "":
		return reject(ErrInvalidTopic, "a topic name can't be empty")
	case name == "." || name == "..":
		return reject(ErrInvalidTopic, "a topic can't be named %q", name)
	case len(name) > MaxTopicName:
		return reject(ErrInvalidTopic, "topic names have at most %d characters, this one has %d", MaxTopicName, len(name))
	}

	for _, c := range []byte(name) {
		letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		digit := c >= '0' && c <= '9'
		separator := c == '.' || c == '_' || c == '-'
		if !letter && !digit && !separator {
			return reject(ErrInvalidTopic, "topic name %q: only ASCII letters, digits, '.', '_' and '-' are allowed", name)
		}
	}
	return nil
}

// collision returns the topic that name collides with, or "".
func (r *round) collision(name string) string {
	folded := metadata.Fold(name)
	if other := cmp.Or(r.folded[folded], r.builder.Folded(folded)); other != name {
		return other
	}
	return ""
}

func (r *round) createTopics(d *decision, asked []*controllerpb.AskCreateTopics_Topic, marks itemMarks) *controllerpb.Command {
	partitionsBefore := r.partitions
	r.folded = map[string]string{}
	op := &controllerpb.CreateTopics{FirstGroup: r.builder.NextGroup(), FirstReplica: r.builder.NextReplica()}

	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		t := asked[i]
		id := deriveTopicID(d.id, t.Name)
		if t.KeepId {
			copy(id[:], t.Origin.GetTopic())
		}
		if alreadyDone {
			if have := r.builder.TopicByID(id); have != nil {
				return topicItem(have), 0, nil
			}
			return &controllerpb.Item{Name: t.Name, Id: id[:]}, 0, nil // The topic was deleted in the meantime.
		}

		made, err := r.newTopic(d, r.withPolicyDefaults(t), id)
		if err != nil {
			return namedItem(t.Name), 0, err
		}

		made.Provisional = r.isProvisional(t, made)

		// The later topics of this request are checked with this one counted.
		count := len(made.Partitions)
		r.partitions += count
		r.work += count * partitionWork
		r.folded[metadata.Fold(t.Name)] = t.Name
		r.policies().Accept(policy.Topic{Name: t.Name, Partitions: count, Configs: configsFromProto(made.Configs)})

		op.Topics = append(op.Topics, made)
		if len(t.Assignments) > 0 {
			r.pin(d, id)
		}
		factor := len(made.Partitions[0].Nodes)
		item := &controllerpb.Item{Name: t.Name, Id: id[:], Partitions: int32(count), ReplicationFactor: int32(factor)}
		return item, encodedSize(made), nil
	})

	if len(op.Topics) == 0 {
		return nil
	}
	if d.ask.ValidateOnly {
		r.undoDryRun(partitionsBefore)
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_CreateTopics{CreateTopics: op}}
}

// isProvisional reports whether a new topic gets a single replica that the user has not asked for.
func (r *round) isProvisional(asked *controllerpb.AskCreateTopics_Topic, made *controllerpb.NewTopic) bool {
	byDefault := asked.ReplicationFactor == useDefault && len(asked.Assignments) == 0
	nodes := 0
	r.builder.EachNode(func(*metadata.Node) { nodes++ })
	return len(made.Partitions[0].Nodes) == 1 && (asked.Provisional || byDefault && nodes == 1)
}

// undoDryRun stops counting the partitions that a dry run has placed. partitions is the count from before the dry run.
func (r *round) undoDryRun(partitions int) {
	r.partitions = partitions
	r.cachedPlacer = nil
}

// rejectExisting rejects the creation of a topic that exists. The text is Kafka's, because scripts match it.
func rejectExisting(topic string) *Error {
	return reject(ErrTopicExists, "Topic '%s' already exists.", topic)
}

// newTopic decides whether a topic can be created, and on which nodes.
func (r *round) newTopic(d *decision, t *controllerpb.AskCreateTopics_Topic, id uuid.UUID) (*controllerpb.NewTopic, *Error) {
	if err := r.checkNewName(d, t.Name); err != nil {
		return nil, err
	}
	if err := r.checkNewConfigs(t); err != nil {
		return nil, err
	}
	internal := metadata.IsInternal(t.Name)
	if err := r.checkImageSize(); err != nil && !internal {
		return nil, err
	}
	if len(t.Mirror) > 0 && !r.linkExists(t.Mirror) {
		return nil, reject(ErrInvalidRequest, "the link of topic %q was deleted", t.Name)
	}

	made := &controllerpb.NewTopic{
		Name:     t.Name,
		Id:       id[:],
		Internal: internal,
		Configs:  t.Configs,
		Origin:   t.Origin,
		Mirror:   t.Mirror,
	}
	if err := checkItemSize(made); err != nil {
		return nil, err
	}

	var err *Error
	if len(t.Assignments) > 0 {
		made.Partitions, err = r.placeAsAssigned(t)
	} else {
		made.Partitions, err = r.placeAutomatically(d, t)
	}
	if err != nil {
		return nil, err
	}
	if err := r.checkCapacity(d, t.Name, made.Partitions); err != nil {
		return nil, err
	}
	return made, nil
}

// checkNewName checks that a name is valid and available for a new topic.
func (r *round) checkNewName(d *decision, name string) *Error {
	if name == metadata.MetadataTopic {
		return reject(ErrInvalidRequest, "topic %q is reserved and can't be created", name)
	}
	if err := checkTopicName(name); err != nil {
		return err
	}

	if d.duplicates[name] {
		return reject(ErrInvalidRequest, "topic %q is in the request twice", name)
	}
	if r.builder.Topic(name) != nil {
		return rejectExisting(name)
	}
	if other := r.collision(name); other != "" {
		return reject(ErrInvalidTopic, "topic %q collides with topic %q: "+
			"names that differ in '.' and '_' only can't be told apart in metrics", name, other)
	}
	return nil
}

// checkNewConfigs checks the configs of a new topic. A restored topic is exempt from the rules of tiered storage.
func (r *round) checkNewConfigs(t *controllerpb.AskCreateTopics_Topic) *Error {
	if err := config.ValidateTopic(configsFromProto(t.Configs), r.configLayers()); err != nil {
		return configError(ResourceTopic, err)
	}
	if err := r.checkTiering(t.Name, nil, configsFromProto(t.Configs)); err != nil && t.Origin == nil {
		return err
	}
	return nil
}

// linkExists reports whether an encoded metadata.Mirror is readable, and names an existing link.
func (r *round) linkExists(encodedMirror []byte) bool {
	var mirror metadata.Mirror
	if err := decodeJSON(encodedMirror, &mirror); err != nil {
		return false
	}
	return r.builder.Link(mirror.Link) != nil
}

// placeAsAssigned checks and returns the client's replica assignment for a new topic.
func (r *round) placeAsAssigned(t *controllerpb.AskCreateTopics_Topic) ([]*controllerpb.Placement, *Error) {
	if t.Partitions != useDefault || t.ReplicationFactor != useDefault {
		return nil, reject(ErrInvalidRequest,
			"topic %q: with an assignment of replicas, partition count and replication factor must both be -1", t.Name)
	}

	count := len(t.Assignments)
	factor := len(t.Assignments[0].Nodes)
	if err := r.checkCount(t.Name, count, count); err != nil {
		return nil, err
	}
	if err := r.reviewNewTopic(t, count, factor); err != nil {
		return nil, err
	}
	if err := r.acceptAssignment(t.Name, t.Assignments, factor); err != nil {
		return nil, err
	}
	return t.Assignments, nil
}

// placeAutomatically chooses the nodes for the partitions of a new topic.
func (r *round) placeAutomatically(d *decision, t *controllerpb.AskCreateTopics_Topic) ([]*controllerpb.Placement, *Error) {
	defaultCount, defaultFactor := r.cfg.Defaults()
	count := int(t.Partitions)
	if count == useDefault {
		count = int(defaultCount)
	}
	factor := int(t.ReplicationFactor)
	if factor == useDefault {
		factor = int(defaultFactor)
	}

	if count < 1 {
		return nil, reject(ErrInvalidPartitions,
			"topic %q: %d partitions; at least 1 is needed, or -1 for the default", t.Name, count)
	}
	if err := r.checkCount(t.Name, count, count); err != nil {
		return nil, err
	}
	if err := r.reviewNewTopic(t, count, factor); err != nil {
		return nil, err
	}
	return r.place(d, t.Name, 0, count, factor)
}

// checkCount checks the limits on partitions for a topic that will have total partitions, of which
// added are new. The cluster's limit does not reject the topics that consumer groups and
// transactions need.
func (r *round) checkCount(topic string, total, added int) *Error {
	limits := &r.cfg.Limits
	if total > limits.PartitionsPerTopic {
		return reject(ErrInvalidPartitions, "topic %q: %d partitions, at most %d are allowed",
			topic, total, limits.PartitionsPerTopic)
	}
	if r.partitions+added > limits.Partitions && !metadata.IsInternal(topic) {
		return reject(ErrPolicy, "topic %q: %d more partitions; the cluster has %d and its limit is %d",
			topic, added, r.partitions, limits.Partitions)
	}
	return nil
}

// acceptAssignment checks an assignment that the client has given, and makes the placer count its replicas. factor is
// the replication factor that every partition must have, or 0 to use the replica count of the first partition. A
// majority of each partition's nodes must be reachable, as when the cluster chooses the nodes: the partition would have
// no leader otherwise.
func (r *round) acceptAssignment(topic string, placements []*controllerpb.Placement, factor int) *Error {
	placer := r.placer()
	for i, p := range placements {
		if factor == 0 {
			factor = len(p.Nodes)
		}
		if len(p.Nodes) == 0 {
			return reject(ErrInvalidAssignment, "topic %q: the assignment leaves partition %d without a replica", topic, i)
		}
		if err := r.checkReplicas(p.Nodes, factor); err != nil {
			return err
		}
		if live := placer.liveOf(p.Nodes); live < majority(factor) {
			return reject(ErrInvalidAssignment, "topic %q: of the brokers %v, to which partition %d of the assignment "+
				"goes, %d can be reached, and %d are needed", topic, p.Nodes, i, live, majority(factor))
		}
	}

	placer.count(placements, 1)
	return nil
}

// checkReplicas checks that an assignment gives a partition factor distinct, registered nodes. The messages and the
// order of the checks are Kafka's.
func (r *round) checkReplicas(nodes []int32, factor int) *Error {
	const includes = "The manual partition assignment includes "
	for i, node := range nodes {
		if r.builder.Node(node) == nil {
			return reject(ErrInvalidAssignment, includes+"broker %d, but no such broker is registered.", node)
		}
		if slices.Contains(nodes[:i], node) {
			return reject(ErrInvalidAssignment, includes+"the broker %d more than once.", node)
		}
	}

	if len(nodes) != factor {
		return reject(ErrInvalidAssignment, includes+"a partition with %d replica(s), but this is not consistent with "+
			"previous partitions, which have %d replica(s).", len(nodes), factor)
	}
	return nil
}

func (r *round) deleteTopics(d *decision, asked []*controllerpb.AskDeleteTopics_Key, marks itemMarks) *controllerpb.Command {
	const bytesPerID = len(uuid.UUID{}) + fieldOverhead

	op := &controllerpb.DeleteTopics{}
	deleted := map[uuid.UUID]bool{} // A request may name the same topic by name and by id.
	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		key := asked[i]
		if alreadyDone {
			return &controllerpb.Item{Name: key.Name, Id: key.Id}, 0, nil
		}

		t, err := r.findTopic(key)
		if err != nil {
			return &controllerpb.Item{Name: key.Name, Id: key.Id}, 0, err
		}
		if d.duplicates[deleteKey(key)] || deleted[t.ID] {
			return namedItem(key.Name), 0, reject(ErrInvalidRequest, "topic %q is in the request twice", t.Name)
		}
		if err := CheckDeletion(t, r.builder.Policies()); err != nil {
			return namedItem(t.Name), 0, err
		}

		deleted[t.ID] = true
		r.partitions -= len(t.Partitions)
		op.Ids = append(op.Ids, t.ID[:])
		return topicItem(t), bytesPerID, nil
	})

	if len(op.Ids) == 0 {
		return nil
	}
	r.cachedPlacer = nil // It still counts the deleted topics.
	return &controllerpb.Command{Op: &controllerpb.Command_DeleteTopics{DeleteTopics: op}}
}

// findTopic returns the topic with the key's id, or with its name if it has no id.
func (r *round) findTopic(key *controllerpb.AskDeleteTopics_Key) (*metadata.Topic, *Error) {
	if len(key.Id) == 0 {
		if t := r.builder.Topic(key.Name); t != nil {
			return t, nil
		}
		return nil, reject(ErrUnknownTopic, "there is no topic %q", key.Name)
	}

	if id, err := uuids.FromBytes(key.Id); err == nil {
		if t := r.builder.TopicByID(id); t != nil {
			return t, nil
		}
	}
	return nil, reject(ErrUnknownTopicID, "there is no topic with this id")
}

func (r *round) createPartitions(
	d *decision, asked []*controllerpb.AskCreatePartitions_Topic, marks itemMarks,
) *controllerpb.Command {
	partitionsBefore := r.partitions
	op := &controllerpb.CreatePartitions{FirstGroup: r.builder.NextGroup(), FirstReplica: r.builder.NextReplica()}

	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		t := asked[i]
		have := r.builder.Topic(t.Name)
		if alreadyDone {
			if have == nil {
				return namedItem(t.Name), 0, nil // The topic was deleted in the meantime.
			}
			return topicItem(have), 0, nil
		}

		more, err := r.morePartitions(d, t, have)
		if err != nil {
			return namedItem(t.Name), 0, err
		}

		r.partitions += len(more.Partitions)
		r.work += len(more.Partitions) * partitionWork
		r.policies().Accept(withPartitionCount(have, t.Count))
		op.Topics = append(op.Topics, more)
		if len(t.Assignments) > 0 {
			r.pin(d, have.ID)
		}

		item := topicItem(have)
		item.Partitions = t.Count
		return item, encodedSize(more), nil
	})

	if len(op.Topics) == 0 {
		return nil
	}
	if d.ask.ValidateOnly {
		r.undoDryRun(partitionsBefore)
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_CreatePartitions{CreatePartitions: op}}
}

// morePartitions decides whether partitions can be added to a topic, and on which nodes. have is the topic, or nil if
// it does not exist.
func (r *round) morePartitions(
	d *decision, t *controllerpb.AskCreatePartitions_Topic, have *metadata.Topic,
) (*controllerpb.MorePartitions, *Error) {
	if have == nil {
		return nil, reject(ErrUnknownTopic, "This server does not host this topic-partition.")
	}
	if d.duplicates[t.Name] {
		return nil, reject(ErrInvalidRequest, "topic %q is in the request twice", t.Name)
	}
	if err := checkIncrease(t, have); err != nil {
		return nil, err
	}

	existing := len(have.Partitions)
	added := int(t.Count) - existing
	if err := r.checkCount(t.Name, int(t.Count), added); err != nil {
		return nil, err
	}
	if err := r.checkImageSize(); err != nil {
		return nil, err
	}
	if violation := r.policies().Check(withPartitionCount(have, t.Count)); violation != nil && !t.ForLink {
		return nil, rejectViolation(violation)
	}

	factor := len(have.Partitions[0].Target())
	placements := t.Assignments
	var err *Error
	switch len(t.Assignments) {
	case 0:
		placements, err = r.place(d, t.Name, existing, added, factor)
	case added:
		err = r.acceptAssignment(t.Name, t.Assignments, factor)
	default:
		err = reject(ErrInvalidAssignment, "topic %q gets %d new partitions, the assignment has %d",
			t.Name, added, len(t.Assignments))
	}
	if err != nil {
		return nil, err
	}
	if err := r.checkCapacity(d, t.Name, placements); err != nil {
		return nil, err
	}
	return &controllerpb.MorePartitions{Id: have.ID[:], Have: int32(existing), Partitions: placements}, nil
}

// checkIncrease checks that the caller may change the topic's partition count, and that the new count is higher.
func checkIncrease(t *controllerpb.AskCreatePartitions_Topic, have *metadata.Topic) *Error {
	// A link may change only a topic that follows its source, and a client only one that is not a read-only mirror.
	callerAllowed := !have.Mirror.ReadOnly()
	if t.ForLink {
		callerAllowed = have.Mirror.Follows()
	}

	existing := len(have.Partitions)
	switch {
	case metadata.IsInternal(have.Name):
		return reject(ErrPolicy,
			"the number of partitions of %s can't change: it decides where each group finds its offsets", have.Name)
	case !callerAllowed:
		return reject(ErrPolicy,
			"topic %q has the partitions of its source for as long as it is a mirror: add them there", t.Name)
	case have.OfRegistry():
		return rejectForRegistry("get more partitions")
	case int(t.Count) == existing: // Applications match Kafka's text to tell this case from the next.
		return reject(ErrInvalidPartitions, "Topic already has %d partition(s).", existing)
	case int(t.Count) < existing:
		return reject(ErrInvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Name, existing, t.Count)
	}
	return nil
}

// deriveTopicID computes a topic's id from the request that creates it, so that a repeated request gets
// the same id.
func deriveTopicID(request uuid.UUID, topic string) uuid.UUID {
	return uuids.Derive(request, []byte(topic))
}

// topicItem returns the result item that describes an existing topic.
func topicItem(t *metadata.Topic) *controllerpb.Item {
	return &controllerpb.Item{
		Name:              t.Name,
		Id:                t.ID[:],
		Partitions:        int32(len(t.Partitions)),
		ReplicationFactor: int32(len(t.Partitions[0].Target())),
	}
}

func namedItem(name string) *controllerpb.Item { return &controllerpb.Item{Name: name} }
