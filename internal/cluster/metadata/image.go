// Package metadata defines the cluster image: the nodes, topics and configurations that every node knows.
//
// An Image never changes. The controller's state machine builds the next one with a Builder, and publishes it.
// Readers load the current image once per request and use it to the end.
//
// Terms:
//   - A partition's change is a reassignment or replica replacement in progress. Its target is the replica set that
//     the partition will have afterwards.
//   - Founders are the nodes that bootstrapped the cluster, or the replicas that bootstrapped a Raft group.
//   - A recovery restarts a partition or a cluster that has lost its majority, from the surviving replicas or nodes.
//     Each recovery of a cluster begins a new incarnation, which a random number identifies.
//   - The bucket is the cluster's object storage. A segment list says which objects hold a partition's records.
//   - A link replicates topics from another cluster, its source, into read-only topics called mirrors. Promotion
//     makes a mirror writable, and adoption turns an existing topic into a mirror.
//   - A share group's director is the user who configured its dead-letter topic.
package metadata

import (
	"reflect"
	"slices"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/cow"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// MetadataTopic is the name of the metadata log. It is never listed to clients.
const MetadataTopic = "__cluster_metadata"

// TransactionTopic is the name of the topic that has the state of transactional ids. Once it exists, the cluster has
// transactions, and admits no node of a release that does not know them.
const TransactionTopic = "__transaction_state"

// OffsetsTopic is the name of the topic that has the state of consumer groups.
const OffsetsTopic = "__consumer_offsets"

// IsInternal says whether only coordinators write to a topic.
func IsInternal(topic string) bool { return topic == OffsetsTopic || topic == TransactionTopic }

// KeepCompacted adds cleanup.policy=compact to the configs of an internal topic if they name no
// policy. By the default policy, retention would delete state that a coordinator needs.
func KeepCompacted(topic string, configs map[string]string) {
	if _, named := configs["cleanup.policy"]; !named && configs != nil && IsInternal(topic) {
		configs["cleanup.policy"] = "compact"
	}
}

// Fold returns the same text for all topic names that collide. In the names of Kafka's metrics, '.'
// becomes '_'.
func Fold(name string) string { return strings.ReplaceAll(name, ".", "_") }

// MetadataGroup is the id of the metadata log's Raft group. Those of partitions are higher.
const MetadataGroup uint64 = 1

// Node is a registered broker.
type Node struct {
	ID int32
	// Dir identifies the node's data directory. A disk that was emptied gets another one.
	Dir uuid.UUID
	// KafkaHost and KafkaPort are the address that clients of the node's first listener are told to
	// connect to.
	KafkaHost string
	KafkaPort int32
	// Endpoints are the addresses of all listeners. It is nil for a node with one listener named
	// PLAINTEXT.
	Endpoints []Endpoint
	// RaftAddr is the host:port at which peers reach the node.
	RaftAddr string
	Rack     string // may be empty
	// MetadataReplica is the node's replica id in the metadata group. Voter says whether it votes
	// there.
	MetadataReplica uint64
	Voter           bool
	// Version is the peer protocol version with which the node last registered. It is 0 if it is unknown, because a
	// node of an earlier release has handled the registration.
	Version uint32
}

// Endpoint is the address that clients of a listener are told to connect to.
type Endpoint struct {
	Listener string
	Host     string
	Port     int32
	// Kind is the listener's protocol by Kafka's name, or ProxyMode. It is empty if it is unknown,
	// as for nodes of releases up to ca231d9d.
	Kind string
}

// PlaintextListener is the name of a node's listener if it has only one and gives it no name.
const PlaintextListener = "PLAINTEXT"

// Endpoint returns the address of one of the node's listeners. A founder has none until it has registered.
func (n *Node) Endpoint(listener string) (e Endpoint, ok bool) {
	if len(n.Endpoints) == 0 && n.KafkaHost == "" {
		return e, false
	}
	if len(n.Endpoints) == 0 {
		return Endpoint{Listener: PlaintextListener, Host: n.KafkaHost, Port: n.KafkaPort}, listener == PlaintextListener
	}
	for _, e := range n.Endpoints {
		if e.Listener == listener {
			return e, true
		}
	}
	return e, false
}

// Equal reports whether two nodes have the same fields.
func (n *Node) Equal(o *Node) bool {
	a, b := *n, *o
	a.Endpoints, b.Endpoints = nil, nil
	return reflect.DeepEqual(a, b) && slices.Equal(n.Endpoints, o.Endpoints)
}

// Replica is a copy of a partition. Its id is never used for another replica, in any Raft group.
type Replica struct {
	ID   uint64
	Node int32
	Dir  uuid.UUID
	// Log is the id of the replica's log in its node's write-ahead log. 0 means the id of the Raft
	// group, which the founders of a group use. A replica that was added later has its own id, so
	// that a node never uses the data that an earlier replica of the same group has left there.
	Log uint64
}

// Partition is a partition of a topic. Each partition is a Raft group.
type Partition struct {
	Index int32
	// Group is the id of the Raft group, which is never used for another one.
	Group uint64
	// Replicas are in order of preference: the first one is the preferred leader, and campaigns
	// when the partition is created. During a change they are the replicas from before the change.
	Replicas []Replica
	// Founders are the ids of the replicas that initialise the Raft group, all with the same first state. Every other
	// replica starts empty. Nil means that the replicas have never changed, so Replicas are the founders.
	Founders []uint64
	// Change is the current change of the replicas, or nil. See change.go.
	Change *Change
	// Recovery describes the partition's last recovery from a lost majority.
	Recovery Recovery
	// Wanted is the replication factor to restore after a recovery. It is reset once the replicas are back.
	Wanted int32
	// Provisional says that the partition has one replica only because its cluster had one node. It gets the default
	// replication factor once the cluster has grown. Release 0.8.0 drops the mark.
	Provisional bool
}

// Topic is a topic of the image.
type Topic struct {
	Name       string
	ID         uuid.UUID
	Internal   bool
	Partitions []*Partition // by index
	// Configs holds the configs that are set on the topic, by Kafka's names. Package config has the
	// defaults of the others.
	Configs map[string]string
	// Origin is nil unless the topic was restored.
	Origin *Origin
	// Mirror is nil unless a link copies the topic, or has done so.
	Mirror *Mirror
}

// PartitionRef is a partition and its topic.
type PartitionRef struct {
	Topic     *Topic
	Partition *Partition
}

// Load is how many replicas a node has once all changes of replicas are complete, and how many of
// them are preferred leaders.
type Load struct{ Replicas, Leaders int }

// Image is the cluster's metadata at one index of the metadata log. The maps and the values that
// they point to are read-only.
type Image struct {
	ClusterID string
	// Index is the raft index of the last command that was applied. It only grows.
	Index  uint64
	Nodes  map[int32]*Node
	Topics cow.Map[string, *Topic]
	// TopicsByID and Groups are indexes of the same topics, by id and by Raft group.
	TopicsByID cow.Map[uuid.UUID, *Topic]
	Groups     cow.Map[uint64, PartitionRef]
	// dotted maps Fold(name) to name for each topic whose name contains a '.'. It detects name collisions.
	dotted cow.Map[string, string]
	// loads holds the Load of each node that has replicas. It is nil if there are none.
	loads map[int32]Load
	// BrokerConfigs holds the configs that are set at run time, by node and name. Node -1 stands
	// for all nodes, and also holds the Director of each group with dead letters.
	BrokerConfigs map[int32]map[string]string
	// GroupConfigs holds the configs that are set on consumer groups, by group and name.
	GroupConfigs cow.Map[string, map[string]string]
	// NextGroup, NextReplica and NextProducerID are the lowest ids that were never used. A Raft
	// group below NextGroup that is not in Groups was deleted.
	NextGroup, NextReplica uint64
	NextProducerID         int64
	// Requests says which items of the latest requests were carried out, the oldest request first,
	// so that a request that is repeated after an unknown outcome is not carried out twice.
	// Builder.MarkRequest bounds it.
	Requests []RequestMark
	// Retired are the data directories that were replaced, or whose nodes were removed, the oldest
	// first. They are refused when they come back.
	Retired []uuid.UUID
	// Users and ACLs are nil if there never were any.
	Users *auth.Users
	ACLs  *auth.ACLs
	// Bucket is the zero value for a cluster without object storage.
	Bucket Bucket
	// Links holds the cluster links by name.
	Links map[string]*Link
	// Quotas is nil if there never were any.
	Quotas *quota.Set
	// Policies has the topic policies. It is nil if there are none.
	Policies *policy.Set
	// Revocations has the revoked certificates.
	Revocations certs.RevocationList
	// HasFirstUsers says that the cluster's first administrators were created. They are not created
	// again, even if they were deleted since.
	HasFirstUsers bool
	// MinVersion is the oldest version of the protocol between nodes that knows all features which
	// the cluster has used (controller.RequireVersion). Older nodes are refused. It never falls.
	MinVersion uint32
	// Incarnation identifies the cluster's last disaster recovery. It is 0 if there was none.
	Incarnation uint64
	// Ancestors are the earlier incarnations other than 0, the oldest first.
	Ancestors []uint64
	// SchemaFloor is the id above which the schema registry numbers new schemas. Lower ids may belong to schemas that
	// were lost.
	SchemaFloor int32
	// PendingRecoveries counts the partitions whose Recovery is Unsettled, which includes those that are being
	// restored.
	PendingRecoveries int
}

// Secured reports whether the image has state for access control. Nodes that do not know this state
// must not take part in the cluster any more.
func (img *Image) Secured() bool {
	return img.Users != nil || img.ACLs != nil || img.Quotas != nil || img.HasFirstUsers || img.BrokerConfigs[-1][config.AuthorizerMode] != ""
}

// HoldsReplicas reports whether a node has any replica once all changes of replicas are complete.
func (img *Image) HoldsReplicas(node int32) bool { return img.loads[node].Replicas > 0 }

// GroupsEnabled reports whether ACLs and super.users apply to the groups in tokens.
func (img *Image) GroupsEnabled() bool { return config.EnablesGroups(img.BrokerConfigs[-1]) }

// GroupsClaim returns the groups claim that all nodes have last agreed on, or "".
func (img *Image) GroupsClaim() string { return img.BrokerConfigs[-1][config.AuthorizerGroupsClaim] }

// Source returns the current image, which is never nil.
type Source interface {
	Image() *Image
}
