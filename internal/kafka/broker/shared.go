package broker

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
)

// This file has the code that many APIs use.

// findTopic returns a topic by its id, or by its name in versions without topic ids.
func findTopic(img *metadata.Image, byID bool, name string, id [16]byte) (*metadata.Topic, *kerr.Error) {
	if byID {
		if t := img.TopicsByID.At(id); t != nil {
			return t, nil
		}
		return nil, kerr.UnknownTopicID
	}
	if t := img.Topics.At(name); t != nil {
		return t, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

// nameOf returns the name of a topic that a request names by its name or, with byID, by its id.
// known is false for an id that no topic has.
func nameOf(img *metadata.Image, byID bool, name string, id [16]byte) (_ string, known bool) {
	if !byID {
		return name, true
	}
	if t := img.TopicsByID.At(id); t != nil {
		return t.Name, true
	}
	return "", false
}

// findPartition returns a partition of a topic.
func findPartition(t *metadata.Topic, index int32) (*metadata.Partition, *kerr.Error) {
	if index < 0 || int(index) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	return t.Partitions[index], nil
}

// otherLeader names the leader of a Raft group if it is another node that clients can be sent to.
// In one-address mode they are sent to none.
func (b *Broker) otherLeader(img *metadata.Image, mode ListenerConfig, raftGroup uint64) proxy.Leader {
	node, epoch := b.cfg.Cluster.Leader(raftGroup)
	if mode.OneAddress || node < 0 || epoch < 0 || node == b.cfg.Cluster.NodeID() || img.Nodes[node] == nil || !b.cfg.Cluster.Live(node) {
		return proxy.NoLeader
	}
	return proxy.Leader{Node: node, Epoch: epoch}
}

// endpoint returns the address at which the clients of a listener reach a node, false if the node
// does not exist or has no such listener.
func (m ListenerConfig) endpoint(n *metadata.Node) (metadata.Endpoint, bool) {
	if n == nil {
		return metadata.Endpoint{}, false
	}
	if m.name == ConsoleListener || m.name == olderListener {
		return consoleEndpoint(n), true
	}
	return n.Endpoint(cmp.Or(m.name, metadata.PlaintextListener))
}

// nodeSet collects the nodes that an answer names as leaders, in the order of their first mention.
type nodeSet struct {
	img  *metadata.Image
	mode ListenerConfig
	list []*metadata.Node
}

// add adds a node, and returns false if the client can't reach it.
func (s *nodeSet) add(id int32) bool {
	n := s.img.Nodes[id]
	if _, ok := s.mode.endpoint(n); !ok {
		return false
	}
	for _, have := range s.list {
		if have.ID == id {
			return true
		}
	}
	s.list = append(s.list, n)
	return true
}

// at returns the address of a node that was added.
func (s *nodeSet) at(n *metadata.Node) metadata.Endpoint {
	e, _ := s.mode.endpoint(n)
	return e
}

// rackOf returns the rack of a node, nil if it has none.
func rackOf(n *metadata.Node) *string {
	if n.Rack == "" {
		return nil
	}
	return &n.Rack
}

// liveLeader returns the leader of a Raft group if clients can be sent to it, otherwise -1. epoch
// is the last one known in either case.
func (b *Broker) liveLeader(img *metadata.Image, raftGroup uint64) (node, epoch int32) {
	return gossip.LeaderOf(b.cfg.Cluster, img, raftGroup)
}

// replicaLists sets the nodes of a partition's replicas.
func (b *Broker) replicaLists(img *metadata.Image, p *metadata.Partition, replicas, isr, offline *[]int32) {
	r := gossip.ReplicasOf(b.cfg.Cluster, img, p)
	*replicas, *isr, *offline = r.All, r.InSync, r.Offline
}

// Kafka's operations (AclOperation), as bits of authorized_operations (KIP-430).
const (
	opRead = 1 << (iota + 3)
	opWrite
	opCreate
	opDelete
	opAlter
	opDescribe
	opClusterAction
	opDescribeConfigs
	opAlterConfigs
	opIdempotentWrite
)

// Values of authorized_operations. Without an authorizer all operations that apply are allowed.
const (
	topicOperations   = opRead | opWrite | opCreate | opDelete | opAlter | opDescribe | opDescribeConfigs | opAlterConfigs
	clusterOperations = opCreate | opAlter | opDescribe | opClusterAction | opDescribeConfigs | opAlterConfigs | opIdempotentWrite
	groupOperations   = opRead | opDelete | opDescribe | opDescribeConfigs | opAlterConfigs
	// operationsNotAsked answers a request that did not ask for the operations.
	operationsNotAsked = math.MinInt32
)

// topicKey identifies a topic as a request names it, to find topics that are named twice.
type topicKey struct {
	name string
	id   [16]byte
	null bool // without a name
}

func keyOfTopic(name *string, id [16]byte) topicKey {
	if name == nil {
		return topicKey{id: id, null: true}
	}
	return topicKey{name: *name, id: id}
}

// inParallel runs the functions of work, n at a time, and waits for all of them.
func inParallel(clk clock.Clock, work []func(), n int) {
	if len(work) == 1 {
		work[0]()
		return
	}
	var next atomic.Int64
	g := clock.Group{Clock: clk}
	for range min(n, len(work)) {
		g.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(work)); i = next.Add(1) - 1 {
				work[i]()
			}
		})
	}
	g.Wait()
}

// parallelLookups bounds how many partitions or groups one request asks at a time. Each may wait
// for a quorum.
const parallelLookups = 32

// fetchError maps the error of a partition to one that the poll method of Kafka's Java consumer
// handles. It would throw any other at the application. Errors without a counterpart become
// NOT_LEADER_OR_FOLLOWER: the client looks the leader up and tries again.
func fetchError(err error) *kerr.Error {
	k := errorOf(err)
	switch k {
	case kerr.UnknownServerError, kerr.OffsetOutOfRange, kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition,
		kerr.ReplicaNotAvailable, kerr.TopicAuthorizationFailed, kerr.KafkaStorageError, kerr.FencedLeaderEpoch,
		kerr.UnknownLeaderEpoch, kerr.OffsetNotAvailable, kerr.UnknownTopicID, kerr.InconsistentTopicID:
		return k
	}
	return kerr.NotLeaderForPartition
}

// knownError returns k, or NOT_LEADER_OR_FOLLOWER if k is newer than the version of a client's
// Produce or Fetch request. Clients do not retry after an error that they do not know (KIP-112).
// After NOT_LEADER_OR_FOLLOWER they look for the leader again.
func knownError(k *kerr.Error, rc *RequestContext) *kerr.Error {
	produce := rc.Key == 0
	switch {
	case k == kerr.KafkaStorageError && (produce && rc.Version < 4 || !produce && rc.Version < 6),
		k == kerr.OffsetNotAvailable && rc.Version < 11: // which came with reads from followers (KIP-392)
		return kerr.NotLeaderForPartition
	}
	return k
}

// refusal returns the code and the message of an error, and counts it. It returns 0 and nil for
// nil.
func (b *Broker) refusal(rc *RequestContext, err error) (code int16, message *string) {
	if err == nil {
		return 0, nil
	}
	b.leaveUnanswered(rc, err)
	b.metrics.refusal(rc.Key, errorOf(err))
	return codeOf(err), messageOf(err)
}

// perImage caches a value computed from a metadata image. A request with another image replaces it.
type perImage[T any] struct{ last atomic.Pointer[found[T]] }

type found[T any] struct {
	img   *metadata.Image
	value T
}

// of returns the cached value for img, or computes it with find.
func (p *perImage[T]) of(img *metadata.Image, find func() T) T {
	last := p.last.Load()
	if last == nil || last.img != img {
		last = &found[T]{img, find()}
		p.last.Store(last)
	}
	return last.value
}

// sortedTopics returns the names of all topics. The slice is read-only.
func (b *Broker) sortedTopics(img *metadata.Image) []string {
	return b.topicNames.of(img, func() []string { return slices.Sorted(img.Topics.Keys()) })
}

// sortedNodes returns the registered nodes by id, so that answers always have the same order.
func sortedNodes(img *metadata.Image) []*metadata.Node {
	return slices.SortedFunc(maps.Values(img.Nodes), func(a, b *metadata.Node) int { return cmp.Compare(a.ID, b.ID) })
}

// adminController returns the node that clients should send admin requests to. Every node takes
// them, but the leader of the metadata group has no need to forward them. It returns this node if
// that leader is not live.
func (b *Broker) adminController(img *metadata.Image, mode ListenerConfig) int32 {
	if mode.OneAddress {
		return frontID(img)
	}
	leader, _ := b.cfg.Cluster.Leader(metadata.MetadataGroup)
	if _, ok := mode.endpoint(img.Nodes[leader]); ok && b.cfg.Cluster.Live(leader) {
		return leader
	}
	if self := b.cfg.Cluster.NodeID(); img.Nodes[self] != nil {
		return self
	}
	return -1
}

// unique returns ids without repetitions: an id that is named twice is answered once.
func unique(ids []string) []string {
	seen := make(map[string]bool, len(ids))
	out := make([]string, 0, len(ids))
	for _, id := range ids {
		if !seen[id] {
			seen[id] = true
			out = append(out, id)
		}
	}
	return out
}

// partKey identifies a partition as the version of its request does: by topic name, or by topic id.
type partKey struct {
	topic string
	id    [16]byte
	index int32
}
