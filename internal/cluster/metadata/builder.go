package metadata

import (
	"maps"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/cow"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// Builder builds the next Image from a base, which readers may be using. Lookups see the changes,
// and the base stays as it is. The caller must not change values that it has given to the builder.
//
// A Builder is not safe for concurrent use.
type Builder struct {
	base *Image

	clusterID              string
	index                  uint64
	nextGroup, nextReplica uint64
	nextProducerID         int64
	requests               []RequestMark
	requestsOwned          bool
	retired                []uuid.UUID
	users                  *auth.Users
	acls                   *auth.ACLs
	quotas                 *quota.Set
	policies               *policy.Set
	revocations            certs.RevocationList
	bucket                 Bucket
	links                  map[string]*Link
	hasFirstUsers          bool
	minVersion             uint32
	schemaFloor            int32
	pendingRecoveries      int

	nodes        map[int32]*Node // nil value: removed
	brokers      map[int32]map[string]string
	topics       *cow.Editor[string, *Topic]
	topicsByID   *cow.Editor[uuid.UUID, *Topic]
	groups       *cow.Editor[uint64, PartitionRef]
	groupConfigs *cow.Editor[string, map[string]string]
	dotted       *cow.Editor[string, string]
	loads        map[int32]Load // nil while the loads of base are unchanged
	changed      bool
}

// NewBuilder returns a builder that starts from base.
func NewBuilder(base *Image) *Builder {
	return &Builder{
		base: base, clusterID: base.ClusterID, index: base.Index, bucket: base.Bucket, links: base.Links, policies: base.Policies,
		nextGroup: base.NextGroup, nextReplica: base.NextReplica, nextProducerID: base.NextProducerID, minVersion: base.MinVersion,
		requests: base.Requests, retired: base.Retired, users: base.Users, acls: base.ACLs, quotas: base.Quotas, hasFirstUsers: base.HasFirstUsers,
		nodes: map[int32]*Node{}, brokers: map[int32]map[string]string{},
		topics: base.Topics.Edit(), topicsByID: base.TopicsByID.Edit(), groups: base.Groups.Edit(), groupConfigs: base.GroupConfigs.Edit(),
		revocations: base.Revocations,
		dotted:      base.dotted.Edit(), schemaFloor: base.SchemaFloor, pendingRecoveries: base.PendingRecoveries,
	}
}

// Index returns the index of the last command that was applied.
func (b *Builder) Index() uint64 { return b.index }

// SetIndex records that the command at index was applied.
func (b *Builder) SetIndex(index uint64) { b.index, b.changed = index, true }

// ClusterID returns the cluster's id.
func (b *Builder) ClusterID() string { return b.clusterID }

// NextGroup returns the lowest id of a Raft group that was never used.
func (b *Builder) NextGroup() uint64 { return b.nextGroup }

// NextReplica returns the lowest replica id that was never used.
func (b *Builder) NextReplica() uint64 { return b.nextReplica }

// NextProducerID returns the lowest producer id that was never used.
func (b *Builder) NextProducerID() int64 { return b.nextProducerID }

// TakeGroup allocates the id of a Raft group.
func (b *Builder) TakeGroup() uint64 {
	id := b.nextGroup
	b.nextGroup, b.changed = id+1, true
	return id
}

// TakeReplica allocates a replica id.
func (b *Builder) TakeReplica() uint64 {
	id := b.nextReplica
	b.nextReplica, b.changed = id+1, true
	return id
}

// TakeProducerIDs allocates n producer ids and returns the first one.
func (b *Builder) TakeProducerIDs(n int64) int64 {
	id := b.nextProducerID
	b.nextProducerID, b.changed = id+n, true
	return id
}

// Node returns a node, or nil.
func (b *Builder) Node(id int32) *Node {
	if n, ok := b.nodes[id]; ok {
		return n
	}
	return b.base.Nodes[id]
}

// EachNode calls fn for every node, in no particular order.
func (b *Builder) EachNode(fn func(*Node)) {
	for id, n := range b.base.Nodes {
		if _, ok := b.nodes[id]; !ok {
			fn(n)
		}
	}
	for _, n := range b.nodes {
		if n != nil {
			fn(n)
		}
	}
}

// PutNode adds or replaces a node.
func (b *Builder) PutNode(n *Node) { b.nodes[n.ID], b.changed = n, true }

// RemoveNode removes a node and its configs. Its data directory counts as Retired from then on.
func (b *Builder) RemoveNode(n *Node) {
	b.nodes[n.ID], b.changed = nil, true
	b.Retire(n.Dir)
	if b.BrokerConfigs(n.ID) != nil {
		b.PutBrokerConfigs(n.ID, nil)
	}
}

// Retire makes the cluster refuse a data directory permanently.
func (b *Builder) Retire(dir uuid.UUID) {
	b.retired, b.changed = append(slices.Clip(b.retired), dir), true
}

// Retired reports whether a data directory was replaced, or its node removed.
func (b *Builder) Retired(dir uuid.UUID) bool { return slices.Contains(b.retired, dir) }

// Topic returns a topic by name, or nil.
func (b *Builder) Topic(name string) *Topic { return b.topics.At(name) }

// TopicByID returns a topic by id, or nil.
func (b *Builder) TopicByID(id uuid.UUID) *Topic { return b.topicsByID.At(id) }

// Group returns a partition and its topic by the partition's Raft group, or nil.
func (b *Builder) Group(group uint64) (*Topic, *Partition) {
	ref := b.groups.At(group)
	return ref.Topic, ref.Partition
}

// EachTopic calls fn for every topic, in no particular order. fn must not change topics.
func (b *Builder) EachTopic(fn func(*Topic)) {
	for _, t := range b.topics.All() {
		fn(t)
	}
}

// Folded returns the name of the topic for which Fold returns folded, or "".
func (b *Builder) Folded(folded string) string {
	if b.Topic(folded) != nil {
		return folded
	}
	return b.dotted.At(folded)
}

// Load returns the load of a node.
func (b *Builder) Load(node int32) Load {
	if b.loads == nil {
		return b.base.loads[node]
	}
	return b.loads[node]
}

// addLoad adds n to the load of a node for each replica of a topic, and to the count of pending recoveries for each
// partition whose recovery is unsettled. n is 1 or -1.
func (b *Builder) addLoad(t *Topic, n int) {
	if b.loads == nil {
		b.loads = cloned(b.base.loads)
	}
	for _, p := range t.Partitions {
		if p.Recovery.Unsettled() {
			b.pendingRecoveries += n
		}
		for i, r := range p.Target() {
			l := b.loads[r.Node]
			l.Replicas += n
			if i == 0 {
				l.Leaders += n
			}
			b.loads[r.Node] = l
		}
	}
}

// PutTopic adds a topic, or replaces the one of that name.
func (b *Builder) PutTopic(t *Topic) {
	if old := b.Topic(t.Name); old != nil {
		b.DeleteTopic(old)
	}
	b.topics.Put(t.Name, t)
	b.topicsByID.Put(t.ID, t)
	if folded := Fold(t.Name); folded != t.Name {
		b.dotted.Put(folded, t.Name)
	}
	b.addLoad(t, 1)
	for _, p := range t.Partitions {
		b.groups.Put(p.Group, PartitionRef{Topic: t, Partition: p})
	}
	b.changed = true
}

// DeleteTopic removes a topic. The ids of its Raft groups are never used again.
func (b *Builder) DeleteTopic(t *Topic) {
	if b.Topic(t.Name) == nil {
		return // A command may name a topic twice.
	}
	b.topics.Delete(t.Name)
	b.topicsByID.Delete(t.ID)
	b.dotted.Delete(Fold(t.Name))
	b.addLoad(t, -1)
	for _, p := range t.Partitions {
		b.groups.Delete(p.Group)
	}
	b.changed = true
}

// BrokerConfigs returns the configs set for a node, or for all nodes (node -1). The caller must not
// change them.
func (b *Builder) BrokerConfigs(node int32) map[string]string {
	if c, ok := b.brokers[node]; ok {
		return c
	}
	return b.base.BrokerConfigs[node]
}

// PutBrokerConfigs replaces the configs set for a node, or for all nodes (node -1). An empty map
// removes them.
func (b *Builder) PutBrokerConfigs(node int32, configs map[string]string) {
	b.brokers[node], b.changed = configs, true
}

// GroupConfigs returns the configs set for a consumer group. The caller must not change them.
func (b *Builder) GroupConfigs(group string) map[string]string { return b.groupConfigs.At(group) }

// PutGroupConfigs replaces the configs set for a consumer group. An empty map removes them.
func (b *Builder) PutGroupConfigs(group string, configs map[string]string) {
	b.changed = true
	if len(configs) == 0 {
		b.groupConfigs.Delete(group)
		return
	}
	b.groupConfigs.Put(group, configs)
}

// ConfiguredGroups returns the number of consumer groups that have configs of their own.
func (b *Builder) ConfiguredGroups() int { return b.groupConfigs.Len() }

// Users returns the users, nil if there never were any.
func (b *Builder) Users() *auth.Users { return b.users }

// PutUsers replaces the users. first says that they include the cluster's first administrators.
func (b *Builder) PutUsers(u *auth.Users, first bool) {
	b.users, b.hasFirstUsers, b.changed = u, b.hasFirstUsers || first, true
}

// HasFirstUsers reports whether the cluster's first administrators were created.
func (b *Builder) HasFirstUsers() bool { return b.hasFirstUsers }

// MinVersion returns Image.MinVersion.
func (b *Builder) MinVersion() uint32 { return b.minVersion }

// RequireVersion raises MinVersion.
func (b *Builder) RequireVersion(v uint32) { b.minVersion = max(b.minVersion, v) }

// ACLs returns the ACLs, nil if there never were any.
func (b *Builder) ACLs() *auth.ACLs { return b.acls }

// PutACLs replaces the ACLs.
func (b *Builder) PutACLs(acls *auth.ACLs) { b.acls, b.changed = acls, true }

// Quotas returns the quotas of clients, nil if there never were any.
func (b *Builder) Quotas() *quota.Set { return b.quotas }

// PutQuotas replaces the quotas.
func (b *Builder) PutQuotas(s *quota.Set) { b.quotas, b.changed = s, true }

// Build returns the image with all changes. It becomes the builder's new base.
func (b *Builder) Build() *Image {
	if !b.changed {
		return b.base
	}
	img := &Image{
		ClusterID: b.clusterID, Index: b.index, Bucket: b.bucket, Links: b.links, Policies: b.policies,
		Nodes: b.base.Nodes, Topics: b.topics.Map(), TopicsByID: b.topicsByID.Map(), Groups: b.groups.Map(),
		BrokerConfigs: b.base.BrokerConfigs, GroupConfigs: b.groupConfigs.Map(),
		NextGroup: b.nextGroup, NextReplica: b.nextReplica, NextProducerID: b.nextProducerID, MinVersion: b.minVersion,
		Requests: b.requests, Retired: b.retired, Users: b.users, ACLs: b.acls, Quotas: b.quotas, HasFirstUsers: b.hasFirstUsers,
		dotted: b.dotted.Map(), loads: b.base.loads, Revocations: b.revocations,
		Incarnation: b.base.Incarnation, Ancestors: b.base.Ancestors, SchemaFloor: b.schemaFloor, PendingRecoveries: b.pendingRecoveries,
	}
	if b.loads != nil {
		maps.DeleteFunc(b.loads, func(_ int32, l Load) bool { return l == Load{} })
		if img.loads = b.loads; len(b.loads) == 0 {
			img.loads = nil
		}
	}
	if len(b.nodes) > 0 {
		img.Nodes = cloned(b.base.Nodes)
		for id, n := range b.nodes {
			if n == nil {
				delete(img.Nodes, id)
			} else {
				img.Nodes[id] = n
			}
		}
	}
	if len(b.brokers) > 0 {
		img.BrokerConfigs = cloned(b.base.BrokerConfigs)
		for node, c := range b.brokers {
			if len(c) == 0 {
				delete(img.BrokerConfigs, node)
			} else {
				img.BrokerConfigs[node] = c
			}
		}
	}
	*b = *NewBuilder(img)
	return img
}

// cloned returns a copy of a map, which is never nil.
func cloned[K comparable, V any](m map[K]V) map[K]V {
	if len(m) == 0 {
		return map[K]V{}
	}
	return maps.Clone(m)
}

// Empty returns an image without content. A node has it until it receives metadata.
func Empty() *Image {
	return &Image{
		Nodes: map[int32]*Node{}, BrokerConfigs: map[int32]map[string]string{},
		NextGroup: MetadataGroup + 1, NextReplica: 1,
	}
}
