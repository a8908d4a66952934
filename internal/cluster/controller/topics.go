package controller

import (
	"cmp"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// MaxTopicName is the limit that Kafka has: a directory name has 255 bytes, and "-" and a partition
// number follow the topic's name.
const MaxTopicName = 249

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
		return refuse(ErrInvalidTopic, "a topic name can't be empty")
	case name == "." || name == "..":
		return refuse(ErrInvalidTopic, "a topic can't be named %q", name)
	case len(name) > MaxTopicName:
		return refuse(ErrInvalidTopic, "topic names have at most %d characters, this one has %d", MaxTopicName, len(name))
	}
	for _, c := range []byte(name) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' || c == '-' {
			continue
		}
		return refuse(ErrInvalidTopic, "topic name %q: only ASCII letters, digits, '.', '_' and '-' are allowed", name)
	}
	return nil
}

// collision returns the topic that name collides with, or "".
func (r *round) collision(name string) string {
	folded := metadata.Fold(name)
	if other := cmp.Or(r.folded[folded], r.b.Folded(folded)); other != name {
		return other
	}
	return ""
}

func (r *round) createTopics(d *decision, asked []*controllerpb.AskCreateTopics_Topic, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	before := r.partitions
	r.folded = map[string]string{}
	op := &controllerpb.CreateTopics{FirstGroup: r.b.NextGroup(), FirstReplica: r.b.NextReplica()}
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		t := asked[i]
		id := derivedID(d.id, t.Name)
		if t.KeepId {
			copy(id[:], t.Origin.GetTopic())
		}
		if already {
			if have := r.b.TopicByID(id); have != nil {
				return describe(have), 0, nil
			}
			return &controllerpb.Item{Name: t.Name, Id: id[:]}, 0, nil // it was created, and deleted in the meantime
		}
		made, err := r.newTopic(d, r.withPolicyDefaults(t), id)
		if err != nil {
			return itemf(t.Name), 0, err
		}
		r.partitions += len(made.Partitions)
		r.folded[metadata.Fold(t.Name)] = t.Name
		r.policies().Accept(policy.Topic{Name: t.Name, Partitions: len(made.Partitions), Configs: configsFromProto(made.Configs)})
		op.Topics = append(op.Topics, made)
		if len(t.Assignments) > 0 {
			r.pin(d, id)
		}
		return &controllerpb.Item{Name: t.Name, Id: id[:], Partitions: int32(len(made.Partitions)),
			ReplicationFactor: int32(len(made.Partitions[0].Nodes))}, proto.Size(made) + 4, nil
	})
	if len(op.Topics) == 0 {
		return nil
	}
	if d.ask.ValidateOnly {
		r.places, r.partitions = nil, before
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_CreateTopics{CreateTopics: op}}
}

// refuseExisting refuses to create a topic again. The text is Kafka's, because scripts match it.
func refuseExisting(topic string) *Error {
	return refuse(ErrTopicExists, "Topic '%s' already exists.", topic)
}

// newTopic decides whether a topic can be created, and on which nodes.
func (r *round) newTopic(d *decision, t *controllerpb.AskCreateTopics_Topic, id uuid.UUID) (*controllerpb.NewTopic, *Error) {
	if t.Name == metadata.MetadataTopic {
		return nil, refuse(ErrInvalidRequest, "topic %q is reserved and can't be created", t.Name)
	}
	if err := checkTopicName(t.Name); err != nil {
		return nil, err
	}
	if t.Name == metadata.TransactionTopic {
		if err := r.refuseOlder("transactions"); err != nil {
			return nil, err
		}
	}
	if d.dups[t.Name] {
		return nil, refuse(ErrInvalidRequest, "topic %q is in the request twice", t.Name)
	}
	if r.b.Topic(t.Name) != nil {
		return nil, refuseExisting(t.Name)
	}
	if other := r.collision(t.Name); other != "" {
		return nil, refuse(ErrInvalidTopic,
			"topic %q collides with topic %q: names that differ in '.' and '_' only can't be told apart in metrics", t.Name, other)
	}
	if err := config.ValidateTopic(configsFromProto(t.Configs), r.configLayers()); err != nil {
		return nil, configError(ResourceTopic, err)
	}
	if err := checkTiering(r, t.Name, nil, configsFromProto(t.Configs)); err != nil && t.Origin == nil {
		return nil, err
	}
	if err := checkTopicConfigs(r, configsFromProto(t.Configs)); err != nil {
		return nil, err
	}
	if err := r.checkImageSize(); err != nil && !metadata.IsInternal(t.Name) {
		return nil, err
	}
	made := &controllerpb.NewTopic{Name: t.Name, Id: id[:], Internal: metadata.IsInternal(t.Name), Configs: t.Configs, Origin: t.Origin, Mirror: t.Mirror}
	if m := new(metadata.Mirror); len(t.Mirror) > 0 && (fromLinkJSON(t.Mirror, m) != nil || r.b.Link(m.Link) == nil) {
		return nil, refuse(ErrInvalidRequest, "the link of topic %q was deleted", t.Name)
	}
	if r.narrowBounds() {
		made.Configs = configsProto(config.Topics.InForce(configsFromProto(t.Configs)))
	}
	if err := checkItemSize(made); err != nil {
		return nil, err
	}
	if len(t.Assignments) > 0 {
		if t.Partitions != -1 || t.ReplicationFactor != -1 {
			return nil, refuse(ErrInvalidRequest, "topic %q: with an assignment of replicas, partition count and replication factor must both be -1", t.Name)
		}
		if err := r.checkCount(t.Name, len(t.Assignments), len(t.Assignments)); err != nil {
			return nil, err
		}
		if err := r.checkNewTopic(t, len(t.Assignments), len(t.Assignments[0].Nodes)); err != nil {
			return nil, err
		}
		made.Partitions = t.Assignments
		if err := r.assigned(t.Name, t.Assignments, 0); err != nil {
			return nil, err
		}
		return made, r.checkCapacity(t.Name, made.Partitions)
	}
	count, factor := t.Partitions, t.ReplicationFactor
	defCount, defFactor := r.c.cfg.Defaults()
	if count == -1 {
		count = defCount
	}
	if factor == -1 {
		factor = int32(defFactor)
	}
	if count < 1 {
		return nil, refuse(ErrInvalidPartitions, "topic %q: %d partitions; at least 1 is needed, or -1 for the default", t.Name, count)
	}
	if err := r.checkCount(t.Name, int(count), int(count)); err != nil {
		return nil, err
	}
	if err := r.checkNewTopic(t, int(count), int(factor)); err != nil {
		return nil, err
	}
	var err *Error
	if made.Partitions, err = r.placer().spread(d.id, t.Name, 0, int(count), int(factor)); err != nil {
		return nil, err
	}
	return made, r.checkCapacity(t.Name, made.Partitions)
}

// checkCount checks the limits on partitions for a topic that will have total partitions, of which
// added are new. The cluster's limit does not refuse the topics that consumer groups and
// transactions need.
func (r *round) checkCount(topic string, total, added int) *Error {
	l := &r.c.cfg.Limits
	if total > l.PartitionsPerTopic {
		return refuse(ErrInvalidPartitions, "topic %q: %d partitions, at most %d are allowed", topic, total, l.PartitionsPerTopic)
	}
	if r.partitions+added > l.Partitions && !metadata.IsInternal(topic) {
		return refuse(ErrPolicy, "topic %q: %d more partitions; the cluster has %d and its limit is %d", topic, added, r.partitions, l.Partitions)
	}
	return nil
}

// assigned checks an assignment that the client has given. factor is the replication factor that every partition must
// have, or 0 to use the replica count of the first partition. A majority of each partition's nodes must be reachable,
// as when the cluster chooses the nodes: the partition would have no leader otherwise.
func (r *round) assigned(topic string, ps []*controllerpb.Placement, factor int) *Error {
	places := r.placer()
	for i, p := range ps {
		if factor == 0 {
			factor = len(p.Nodes)
		}
		if len(p.Nodes) == 0 {
			return refuse(ErrInvalidAssignment, "topic %q: the assignment leaves partition %d without a replica", topic, i)
		}
		if err := r.checkReplicas(p.Nodes, factor); err != nil {
			return err
		}
		if live := places.liveOf(p.Nodes); live < factor/2+1 {
			return refuse(ErrInvalidAssignment,
				"topic %q: of the brokers %v, to which partition %d of the assignment goes, %d can be reached, and %d are needed",
				topic, p.Nodes, i, live, factor/2+1)
		}
	}
	places.count(ps, 1)
	return nil
}

// checkReplicas checks that an assignment gives a partition factor distinct, registered nodes. The messages and the order
// of the checks are Kafka's.
func (r *round) checkReplicas(nodes []int32, factor int) *Error {
	const includes = "The manual partition assignment includes "
	for i, node := range nodes {
		if r.b.Node(node) == nil {
			return refuse(ErrInvalidAssignment, includes+"broker %d, but no such broker is registered.", node)
		}
		if slices.Contains(nodes[:i], node) {
			return refuse(ErrInvalidAssignment, includes+"the broker %d more than once.", node)
		}
	}

	if len(nodes) != factor {
		return refuse(ErrInvalidAssignment, includes+"a partition with %d replica(s), but this is not consistent with "+
			"previous partitions, which have %d replica(s).", len(nodes), factor)
	}
	return nil
}

func (r *round) deleteTopics(d *decision, asked []*controllerpb.AskDeleteTopics_Key, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.DeleteTopics{}
	taken := map[uuid.UUID]bool{} // a request may name the same topic by name and by id
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		k := asked[i]
		if already {
			return &controllerpb.Item{Name: k.Name, Id: k.Id}, 0, nil
		}
		var t *metadata.Topic
		if len(k.Id) > 0 {
			id, err := uuid.FromBytes(k.Id)
			if err == nil {
				t = r.b.TopicByID(id)
			}
			if t == nil {
				return &controllerpb.Item{Name: k.Name, Id: k.Id}, 0, refuse(ErrUnknownTopicID, "there is no topic with this id")
			}
		} else if t = r.b.Topic(k.Name); t == nil {
			return itemf(k.Name), 0, refuse(ErrUnknownTopic, "there is no topic %q", k.Name)
		}
		if d.dups[deleteKey(k)] || taken[t.ID] {
			return itemf(k.Name), 0, refuse(ErrInvalidRequest, "topic %q is in the request twice", t.Name)
		}
		if t.OfRegistry() {
			return itemf(t.Name), 0, refuseForRegistry("be deleted")
		}
		if err := r.checkDeletion(t); err != nil {
			return itemf(t.Name), 0, err
		}
		taken[t.ID] = true
		r.partitions -= len(t.Partitions)
		op.Ids = append(op.Ids, t.ID[:])
		return describe(t), 20, nil
	})
	if len(op.Ids) == 0 {
		return nil
	}
	r.places = nil // the cached placer still counts the deleted topics
	return &controllerpb.Command{Op: &controllerpb.Command_DeleteTopics{DeleteTopics: op}}
}

func (r *round) createPartitions(d *decision, asked []*controllerpb.AskCreatePartitions_Topic, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	before := r.partitions
	op := &controllerpb.CreatePartitions{FirstGroup: r.b.NextGroup(), FirstReplica: r.b.NextReplica()}
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		t := asked[i]
		have := r.b.Topic(t.Name)
		if already {
			if have == nil {
				return itemf(t.Name), 0, nil
			}
			return describe(have), 0, nil
		}
		more, err := r.morePartitions(d, t, have)
		if err != nil {
			return itemf(t.Name), 0, err
		}
		r.partitions += len(more.Partitions)
		r.policies().Accept(grown(have, t.Count))
		op.Topics = append(op.Topics, more)
		if len(t.Assignments) > 0 {
			r.pin(d, have.ID)
		}
		item := describe(have)
		item.Partitions = t.Count
		return item, proto.Size(more) + 4, nil
	})
	if len(op.Topics) == 0 {
		return nil
	}
	if d.ask.ValidateOnly {
		r.places, r.partitions = nil, before
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_CreatePartitions{CreatePartitions: op}}
}

func (r *round) morePartitions(d *decision, t *controllerpb.AskCreatePartitions_Topic, have *metadata.Topic) (*controllerpb.MorePartitions, *Error) {
	if have == nil {
		return nil, refuse(ErrUnknownTopic, "This server does not host this topic-partition.")
	}
	if d.dups[t.Name] {
		return nil, refuse(ErrInvalidRequest, "topic %q is in the request twice", t.Name)
	}
	if metadata.IsInternal(have.Name) {
		return nil, refuse(ErrPolicy, "the number of partitions of %s can't change: it decides where each group finds its offsets", have.Name)
	}
	if t.ForLink && !have.Mirror.Follows() || !t.ForLink && have.Mirror.ReadOnly() {
		return nil, refuse(ErrPolicy, "topic %q has the partitions of its source for as long as it is a mirror: add them there", t.Name)
	}
	if have.OfRegistry() {
		return nil, refuseForRegistry("get more partitions")
	}
	n := len(have.Partitions)
	if int(t.Count) == n { // Applications match Kafka's text to tell this case from the next.
		return nil, refuse(ErrInvalidPartitions, "Topic already has %d partition(s).", n)
	}
	if int(t.Count) < n {
		return nil, refuse(ErrInvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Name, n, t.Count)
	}
	more := &controllerpb.MorePartitions{Id: have.ID[:], Have: int32(n)}
	added := int(t.Count) - n
	if err := r.checkCount(t.Name, int(t.Count), added); err != nil {
		return nil, err
	}
	if err := r.checkImageSize(); err != nil {
		return nil, err
	}
	if err := violates(r.policies().Check(grown(have, t.Count))); err != nil && !t.ForLink {
		return nil, err
	}
	factor := len(have.Partitions[0].Target())
	if len(t.Assignments) > 0 {
		if len(t.Assignments) != added {
			return nil, refuse(ErrInvalidAssignment, "topic %q gets %d new partitions, the assignment has %d", t.Name, added, len(t.Assignments))
		}
		more.Partitions = t.Assignments
		if err := r.assigned(t.Name, t.Assignments, factor); err != nil {
			return nil, err
		}
		return more, r.checkCapacity(t.Name, more.Partitions)
	}
	var err *Error
	if more.Partitions, err = r.placer().spread(d.id, t.Name, n, added, factor); err != nil {
		return nil, err
	}
	return more, r.checkCapacity(t.Name, more.Partitions)
}
