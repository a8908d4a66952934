package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A removed node keeps its vote for a moment. DescribeQuorum then lists it as removedNode.
const (
	removedNode  = -1
	removedVoter = "a removed node is still a voter in the metadata quorum"
)

// Overview is the state of a cluster, as its nodes describe it by Kafka's protocol.
type Overview struct {
	cluster string
	nodes   []*Node                      // by id
	topics  []kmsg.MetadataResponseTopic // by name, with their partitions in order
	// quorum has the voters of the metadata quorum, or nil if they are unknown. lagging has the voters that are behind.
	quorum, lagging []int32
	unlisted        bool                            // a metadata voter or observer is missing from nodes
	headless        bool                            // the metadata has no leader
	undecided       map[int32]string                // metadata changes that may still take place, by node (listUndecided)
	bytes           map[record.TopicPartition]int64 // the size of a partition's largest replica
	Moving          []client.Move
	changing        map[record.TopicPartition][]int32 // the nodes that get a replica
	// held has the replicas on the disk of each node, also those of topics that are hidden.
	held          map[int32][]kmsg.DescribeLogDirsResponseDirTopic
	replicaFaults replicaFaults
	// silent has the nodes that are up and have failed to describe their disks.
	silent []int32
	// noConfigs has the nodes that are up and have failed to describe their configs.
	noConfigs []int32
	agreement agreement
	claims    claims
	placement adminapi.Placement
	health    adminapi.Health
	bucket    *client.Bucket // nil if there is none, or it is unknown
	links     []client.Link
	queues    []Finding // the notes on share groups, which only Status looks for
	// Partial says that the cluster has topics that the user may not describe.
	Partial bool
	Paused  bool // automatic partition balancing is paused

	careless []adminapi.Client // the clients with a mistake, which CheckClients looks for
}

// Node is a node of the cluster.
type Node struct {
	ID       int32  `json:"node"`
	Up       bool   `json:"up"`
	Address  string `json:"address"`
	Rack     string `json:"rack"`
	Version  string `json:"version"`
	Votes    bool   `json:"votes"`
	Leads    int    `json:"leads"`
	Replicas int    `json:"replicas"`
	Draining bool   `json:"draining"`
	// Degraded is nil unless the node is degraded. CutOff means that it is network-partitioned: it is not Up,
	// but responds to clients (see Status).
	Degraded *adminapi.Degradation `json:"sick,omitempty"`
	CutOff   bool                  `json:"cut_off,omitempty"`
	// CertificateExpired is about any of the node's certificates. unusable says that this client would reject the node for it.
	CertificateExpired bool `json:"certificate_expired,omitempty"`
	unusable           bool
	// DiskSize and DiskFree are in bytes, 0 if unknown.
	DiskSize int64  `json:"disk_size_bytes"`
	DiskFree int64  `json:"disk_free_bytes"`
	dir      string // its data directory, empty if unknown

	signingKeys []adminapi.SigningKeys
	containment adminapi.Containment
	notes       []adminapi.Note
}

// State is up, down, cut-off, sick, recovering, draining, empty or expired. An empty node can be
// stopped and removed.
func (n *Node) State() string {
	switch {
	case n.CutOff:
		return "cut-off"
	case !n.Up:
		return "down"
	case n.Degraded != nil && n.Degraded.ProbationMillis > 0:
		return "recovering"
	case n.Degraded != nil:
		return "sick"
	case n.Draining && n.Replicas == 0:
		return "empty"
	case n.Draining:
		return "draining"
	case n.CertificateExpired:
		return "expired"
	}
	return "up"
}

// Disk says how full the disk is.
func (n *Node) Disk() string {
	if n.DiskSize <= 0 {
		return "-"
	}
	return fmt.Sprintf("%d%% of %s", (n.DiskSize-n.DiskFree)*100/n.DiskSize, client.Size(n.DiskSize))
}

// Topics returns how many topics and partitions there are beside internal ones.
func (o *Overview) Topics() (topics, partitions int) {
	for i := range o.topics {
		if !o.topics[i].IsInternal {
			topics = topics + 1
			partitions = partitions + len(o.topics[i].Partitions)
		}
	}
	return topics, partitions
}

func (o *Overview) node(id int32) *Node {
	if i := slices.IndexFunc(o.nodes, func(n *Node) bool { return n.ID == id }); i >= 0 {
		return o.nodes[i]
	}
	return nil
}

// ReadOverview asks the cluster for its state. It leaves out missing answers of nodes, and facts that
// the user may not see.
func ReadOverview(ctx context.Context, s *client.Cluster) (*Overview, error) {
	o := &Overview{bytes: map[record.TopicPartition]int64{}}
	if err := ListNodes(ctx, s, o); err != nil {
		return nil, err
	}
	// A replica that is being added is not in sync. So reassignments are listed both before and after the
	// topics, which ensures that every relevant one is in one of the lists.
	before, err := s.Moving(ctx, nil)
	if err != nil {
		return nil, err
	}
	// kadm is bypassed, because its maps cost seven times as much with 10,000 topics.
	all, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	o.Moving, err = s.Moving(ctx, nil)
	if err != nil {
		return nil, err
	}
	o.changing = map[record.TopicPartition][]int32{}
	for _, m := range append(before, o.Moving...) {
		of := record.TopicPartition{Topic: m.Topic, Partition: m.Partition}
		o.changing[of] = append(o.changing[of], m.Adding...)
	}
	o.topics = slices.DeleteFunc(all.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil })
	slices.SortFunc(o.topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	for i := range o.topics {
		parts := o.topics[i].Partitions
		slices.SortFunc(parts, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
		for j := range parts {
			if n := o.node(parts[j].Leader); n != nil {
				n.Leads++
			}
			for _, id := range parts[j].Replicas {
				if n := o.node(id); n != nil {
					n.Replicas++
				}
			}
		}
	}
	if err := listVoters(ctx, s, o); err != nil {
		return nil, err
	}
	listDisks(ctx, s, o)
	o.countAbandoned()
	listNodeConfigs(ctx, s, o)
	o.bucket, _ = s.DescribeBucket(ctx)
	o.links, _ = s.DescribeLinks(ctx, "")
	if err := o.findHidden(ctx, s.Client); err != nil {
		return nil, err
	}
	return o, nil
}

// ErrPartial is returned by a check that depends on all topics if some are hidden from the user.
var ErrPartial = errors.New("the answer depends on topics that you may not describe. " +
	"An administrator can allow that: chronik acl allow USER describe --topic '*'")

// topic returns a topic that the user may describe, nil if there is none of that name.
func (o *Overview) topic(name string) *kmsg.MetadataResponseTopic {
	i, ok := slices.BinarySearchFunc(o.topics, name, func(t kmsg.MetadataResponseTopic, name string) int {
		return strings.Compare(*t.Topic, name)
	})
	if !ok {
		return nil
	}
	return &o.topics[i]
}

// countAbandoned adds to Node.Replicas the replicas that belonged only to a reassignment target that has since been
// replaced. Only DescribeLogDirs shows them, and their partitions may need them until the reassignment ends. A
// cancelled reassignment is not listed, but it stays unfinished only while a replica is out of sync.
func (o *Overview) countAbandoned() {
	for _, n := range o.nodes {
		for _, held := range o.held[n.ID] {
			t := o.topic(held.Topic)
			for _, h := range held.Partitions {
				if t == nil || h.Partition < 0 || int(h.Partition) >= len(t.Partitions) {
					continue
				}
				p := &t.Partitions[h.Partition]
				_, moves := o.changing[record.TopicPartition{Topic: held.Topic, Partition: h.Partition}]
				if !slices.Contains(p.Replicas, n.ID) && (moves || len(o.missing(t, p)) > 0) {
					n.Replicas++
				}
			}
		}
	}
}

// Holds says whether a node has replicas.
func (o *Overview) Holds(node int32) bool {
	n := o.node(node)
	return n != nil && n.Replicas > 0
}

// ErrProxyMode is returned by a check that depends on replica placement, which single-endpoint mode
// hides.
var ErrProxyMode = errors.New("this address shows the cluster as one node (single-endpoint mode), so the other nodes " +
	"and their replicas are not checked. Users who may describe the cluster see them; " +
	"otherwise use the console, or a listener without that mode")

// ProxyMode reports whether the listener presents several nodes as one (single-endpoint mode). A real single node
// always leads its metadata, so a missing leader also reveals this mode.
func (o *Overview) ProxyMode() bool { return len(o.nodes) == 1 && (o.unlisted || o.headless) }

// findHidden finds out whether the disks hold topics that the user may not describe, and counts their replicas. A topic
// that is missing from o.topics may also have been created or deleted meanwhile.
func (o *Overview) findHidden(ctx context.Context, cl *kgo.Client) error {
	replicas := map[int32]int{}
	unlisted := map[string]int32{}
	for id, topics := range o.held {
		for _, t := range topics {
			if o.topic(t.Topic) == nil {
				replicas[id] += len(t.Partitions)
				unlisted[t.Topic] = id
			}
		}
	}
	for name, holder := range unlisted { // one at a time, because the node logs each refusal
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
		resp, err := req.RequestWith(ctx, cl.Broker(int(holder))) // the client would remember a refusal
		if err != nil {
			return err
		}
		if len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code {
			o.Partial = true
			for _, n := range o.nodes {
				n.Replicas += replicas[n.ID]
			}
			break
		}
	}
	return nil
}

// Nodes lists the nodes with their addresses, and nothing else of them.
func Nodes(ctx context.Context, s *client.Cluster) ([]*Node, error) {
	o := &Overview{}
	err := ListNodes(ctx, s, o)
	return o.nodes, err
}

// ListNodes fills in the cluster id, the nodes, their health and their listener gaps in o.
func ListNodes(ctx context.Context, s *client.Cluster, o *Overview) error {
	resp, err := describeCluster().RequestWith(ctx, s.Client)
	if err == nil {
		err = client.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return err
	}
	resp = fromHealthyNode(ctx, s, resp)
	o.cluster = resp.ClusterID
	o.agreement.addGaps(resp)
	for _, b := range resp.Brokers {
		host := b.Host
		if _, at, ok := strings.Cut(host, "@"); ok { // the console's connections see nodes as ID@HOST
			host = at
		}
		n := &Node{ID: b.NodeID, Up: !b.IsFenced, Address: net.JoinHostPort(host, fmt.Sprint(b.Port))}
		if b.Rack != nil {
			n.Rack = *b.Rack
		}
		o.nodes = append(o.nodes, n)
	}
	slices.SortFunc(o.nodes, func(a, b *Node) int { return cmp.Compare(a.ID, b.ID) })
	o.addHealth(resp)
	o.addExpiries()
	return nil
}

func listVoters(ctx context.Context, s *client.Cluster, o *Overview) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}}}
	req.UnknownTags.Set(adminapi.ClaimsTag, nil)
	req.UnknownTags.Set(adminapi.UndecidedTag, nil)
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		o.claims = claimsIn(resp)
		err = client.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil
	}
	if errors.Is(err, kerr.NotLeaderForPartition) {
		listUndecided(ctx, s, o, req)
		return nil
	}
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := client.ResponseError(p.ErrorCode, p.ErrorMessage); err != nil {
				return fmt.Errorf("the cluster's metadata has no leader: %w", err)
			}
			for _, v := range slices.Concat(p.CurrentVoters, p.Observers) {
				// A removed node stays a member for a moment, without a directory.
				registered := v.ReplicaDirectoryID != [16]byte{}
				o.unlisted = o.unlisted || registered && o.node(v.ReplicaID) == nil
			}
			for _, v := range p.CurrentVoters {
				o.quorum = append(o.quorum, v.ReplicaID)
				if n := o.node(v.ReplicaID); n != nil {
					n.Votes = true
				}
				if v.LogEndOffset+quorumLag < p.HighWatermark {
					o.lagging = append(o.lagging, v.ReplicaID)
				}
			}
		}
	}
	return nil
}

// listUndecided asks each node for the metadata changes in its log that it does not know to be
// committed. It is used while the metadata has no leader.
func listUndecided(ctx context.Context, s *client.Cluster, o *Overview, req *kmsg.DescribeQuorumRequest) {
	o.headless = true
	o.undecided = map[int32]string{}
	for _, n := range o.nodes {
		if !n.Up {
			continue
		}
		resp, err := req.RequestWith(ctx, s.Client.Broker(int(n.ID)))
		if err == nil {
			o.undecided[n.ID] = undecidedOf(resp)
		}
	}
}

// undecidedOf lists the undecided changes in a response, for display.
func undecidedOf(resp *kmsg.DescribeQuorumResponse) string {
	changes, _ := adminapi.Get[[]string](&resp.UnknownTags, adminapi.UndecidedTag) // Kafka sends none.
	return strings.Join(changes, ", ")
}

// quorumLag is how many metadata log entries a voter may lack without counting as lagging. Some are always in flight.
const quorumLag = 10

func listDisks(ctx context.Context, s *client.Cluster, o *Overview) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(adminapi.PlacementTag, nil)
	req.UnknownTags.Set(adminapi.ContainmentTag, nil)
	req.UnknownTags.Set(adminapi.NotesTag, nil)
	req.UnknownTags.Set(adminapi.DamagedTag, nil)
	req.UnknownTags.Set(adminapi.TroublesTag, nil)
	req.UnknownTags.Set(adminapi.SigningKeysTag, nil)
	o.addDisks(s.Client.RequestSharded(ctx, req))
}

// addDisks stores the nodes' responses to DescribeLogDirs.
func (o *Overview) addDisks(shards []kgo.ResponseShard) {
	o.held = map[int32][]kmsg.DescribeLogDirsResponseDirTopic{}
	for _, shard := range shards {
		resp, ok := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		n := o.node(shard.Meta.NodeID)
		if n == nil {
			continue
		}
		if shard.Err != nil || !ok || resp.ErrorCode != 0 {
			if n.Up {
				o.silent = append(o.silent, n.ID)
			}
			continue
		}
		o.addPlacement(resp)
		n.addContainment(resp)
		n.addNotes(resp)
		o.replicaFaults.add(n.ID, resp)
		n.addSigningKeys(resp)
		for _, d := range resp.Dirs {
			n.dir = d.Dir
			n.DiskSize = n.DiskSize + max(0, d.TotalBytes)
			n.DiskFree = n.DiskFree + max(0, d.UsableBytes)
			o.held[n.ID] = append(o.held[n.ID], d.Topics...)
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					key := record.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					o.bytes[key] = max(o.bytes[key], p.Size)
				}
			}
		}
	}
	slices.Sort(o.silent)
}

// Silent says whether a node is up and has failed to describe its disk. The disk may hold topics
// that the user may not describe.
func (o *Overview) Silent(node int32) bool { return slices.Contains(o.silent, node) }

// FullDisks returns an error that names the nodes whose disks are full, nil if there are none. It
// takes a few seconds at most.
func FullDisks(ctx context.Context, s *client.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	o := &Overview{bytes: map[record.TopicPartition]int64{}}
	if err := ListNodes(ctx, s, o); err != nil {
		return nil
	}
	listDisks(ctx, s, o)
	var full []string
	for _, n := range o.nodes {
		if what := n.full(); what != "" {
			full = append(full, what)
		}
	}
	if len(full) == 0 {
		return nil
	}
	return fmt.Errorf("%s. %s", strings.Join(full, "; "), freeSpace)
}

// listNodeConfigs reads facts about the nodes from their configs.
func listNodeConfigs(ctx context.Context, s *client.Cluster, o *Overview) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, n := range o.nodes {
		if n.Healthy() {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(n.ID),
					ConfigNames: append([]string{config.Drain, config.PartitionBalance, config.NodeVersion, config.AuthorizerClass,
						config.PartitionAbsence, config.LeaderThrottledRate, config.FollowerThrottledRate}, compared...)})
		}
	}
	o.addNodeConfigs(s.Client.RequestSharded(ctx, req))
}

// addNodeConfigs stores the nodes' responses to DescribeConfigs.
func (o *Overview) addNodeConfigs(shards []kgo.ResponseShard) {
	answered := map[string]bool{}
	for _, shard := range shards {
		resp, ok := shard.Resp.(*kmsg.DescribeConfigsResponse)
		if shard.Err != nil || !ok {
			continue
		}
		for _, r := range resp.Resources {
			answered[r.ResourceName] = !kerr.IsRetriable(kerr.ErrorForCode(r.ErrorCode))
			if id, err := strconv.ParseInt(r.ResourceName, 10, 32); err == nil {
				o.agreement.addConfigs(int32(id), r.Configs)
			}
			for _, c := range r.Configs {
				if c.Value == nil {
					continue
				}
				for _, n := range o.nodes {
					if fmt.Sprint(n.ID) != r.ResourceName {
						continue
					}
					switch c.Name {
					case config.Drain:
						n.Draining = strings.EqualFold(*c.Value, "true")
					case config.NodeVersion:
						n.Version = *c.Value
					case config.PartitionBalance:
						o.Paused = o.Paused || strings.EqualFold(*c.Value, "false")
					}
				}
			}
		}
	}
	for _, n := range o.nodes {
		if n.Healthy() && !answered[fmt.Sprint(n.ID)] {
			o.noConfigs = append(o.noConfigs, n.ID)
		}
	}
}
