package controller

import (
	"context"
	"fmt"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// NewTopic asks for a topic.
type NewTopic struct {
	Name string
	// Partitions and ReplicationFactor may be -1 for the cluster's default. With Assignments both
	// must be -1.
	Partitions        int32
	ReplicationFactor int16
	// Assignments, if any, names the nodes of each partition by index, the preferred leader first.
	Assignments [][]int32
	// Configs holds the topic configs, with Kafka's names and value formats.
	Configs map[string]string
	// Origin is set for a topic that is restored. With KeepID it gets the origin's id.
	Origin *metadata.Origin
	KeepID bool
	// Provisional says that a ReplicationFactor of 1 is not the user's choice (metadata.Partition.Provisional).
	Provisional bool
	// Mirror is set for a topic that a link creates.
	Mirror *metadata.Mirror
}

// TopicKey names a topic by id, or by name where ID is the zero UUID.
type TopicKey struct {
	Name string
	ID   uuid.UUID
}

// NewPartitions asks for more partitions of a topic, so that it has Count in all.
type NewPartitions struct {
	Name  string
	Count int32
	// ForLink must be set for a mirror, and for no other topic.
	ForLink bool
	// Assignments, if any, names the nodes of each added partition, in order.
	Assignments [][]int32
}

// TopicResult is the result for one topic of a request. Results are in the order of the request.
type TopicResult struct {
	Name string
	ID   uuid.UUID
	// Partitions and ReplicationFactor are those of the topic after the change.
	Partitions        int32
	ReplicationFactor int16
	// Index is the log index of the first image with the change. A node shows the change once its Image().Index is at
	// least as high.
	Index uint64
	// Err is nil, an *Error if the topic was rejected, or the reason why the request was not
	// decided. If it matches multiraft.ErrUnknownOutcome, the request may have been carried out.
	Err error
}

// ResourceType is the kind of resource that a configuration belongs to, numbered as in Kafka's
// protocol.
type ResourceType int8

// The resources that have configurations.
const (
	ResourceTopic  ResourceType = 2
	ResourceBroker ResourceType = 4
	ResourceGroup  ResourceType = 32
)

// Resource is a topic or consumer group, by name, or a broker, by its id in decimal. The empty name
// stands for all brokers.
type Resource struct {
	Type ResourceType
	Name string
}

// String names the resource for messages.
func (r Resource) String() string {
	switch {
	case r.Type == ResourceTopic:
		return fmt.Sprintf("topic %q", r.Name)
	case r.Type == ResourceGroup:
		return fmt.Sprintf("group %q", r.Name)
	case r.Type == ResourceBroker && r.Name == "":
		return "all brokers"
	case r.Type == ResourceBroker:
		return "broker " + r.Name
	}
	return fmt.Sprintf("resource %q of type %d", r.Name, r.Type)
}

// ConfigChange is the change requested for one resource.
type ConfigChange struct {
	Resource Resource
	Ops      []config.Op
	// Replace removes everything that Ops do not name, as the older AlterConfigs request does.
	Replace bool
	// KeepOnly, if not empty, removes every config of the broker that is named in neither KeepOnly nor Ops.
	KeepOnly []string
	// Director, unless it is the zero value, becomes the user whose ACLs authorize the group's dead-letter writes.
	// The controller fills in its Topic.
	Director metadata.Director
	// ForLink says that a cluster link copies the change from its source, so that no topic policy applies to it.
	ForLink bool
}

// ConfigResult is the result of a ConfigChange. Results are in the order of the request.
type ConfigResult struct {
	Resource Resource
	// Index is the log index of the first image with the change.
	Index uint64
	Err   error
}

// Registered is the answer to a node that registers.
type Registered struct {
	// Node is the node as the cluster knows it, with its replica id in the metadata group.
	Node      metadata.Node
	ClusterID string
	// Members are all nodes with a replica of the metadata group, in order of id. A node that joins
	// gets the metadata log from them.
	Members []metadata.Node
	// Index is the log index of the first image with the registration.
	Index uint64
}

// CreateTopics creates topics. Each topic is created completely or not at all. It may be called on
// any node.
func (c *Controller) CreateTopics(ctx context.Context, topics []NewTopic, validateOnly bool) []TopicResult {
	ask := &controllerpb.AskCreateTopics{Topics: make([]*controllerpb.AskCreateTopics_Topic, len(topics))}
	for i, t := range topics {
		ask.Topics[i] = &controllerpb.AskCreateTopics_Topic{
			Name:              t.Name,
			Partitions:        t.Partitions,
			ReplicationFactor: int32(t.ReplicationFactor),
			Assignments:       placementsProto(t.Assignments),
			Configs:           configsProto(t.Configs),
			Origin:            originProto(t.Origin),
			Provisional:       t.Provisional,
			KeepId:            t.KeepID,
			Mirror:            encodeJSON(t.Mirror),
		}
	}

	what := &controllerpb.Ask_CreateTopics{CreateTopics: ask}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, len(topics))
	return topicResults(len(topics), ans, err, func(i int) (string, uuid.UUID) { return topics[i].Name, uuid.Nil() })
}

// DeleteTopics deletes topics by id or name. It may be called on any node.
func (c *Controller) DeleteTopics(ctx context.Context, keys []TopicKey) []TopicResult {
	ask := &controllerpb.AskDeleteTopics{Topics: make([]*controllerpb.AskDeleteTopics_Key, len(keys))}
	for i, k := range keys {
		ask.Topics[i] = &controllerpb.AskDeleteTopics_Key{Name: k.Name}
		if k.ID != uuid.Nil() {
			ask.Topics[i].Id = k.ID[:]
		}
	}

	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_DeleteTopics{DeleteTopics: ask}}, len(keys))
	return topicResults(len(keys), ans, err, func(i int) (string, uuid.UUID) { return keys[i].Name, keys[i].ID })
}

// CreatePartitions adds partitions to topics. It may be called on any node.
func (c *Controller) CreatePartitions(ctx context.Context, topics []NewPartitions, validateOnly bool) []TopicResult {
	ask := &controllerpb.AskCreatePartitions{Topics: make([]*controllerpb.AskCreatePartitions_Topic, len(topics))}
	for i, t := range topics {
		ask.Topics[i] = &controllerpb.AskCreatePartitions_Topic{
			Name:        t.Name,
			Count:       t.Count,
			ForLink:     t.ForLink,
			Assignments: placementsProto(t.Assignments),
		}
	}

	what := &controllerpb.Ask_CreatePartitions{CreatePartitions: ask}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, len(topics))
	return topicResults(len(topics), ans, err, func(i int) (string, uuid.UUID) { return topics[i].Name, uuid.Nil() })
}

// AlterConfigs changes configurations. Each resource gets all of its changes or none. It may be
// called on any node.
func (c *Controller) AlterConfigs(ctx context.Context, changes []ConfigChange, validateOnly bool) []ConfigResult {
	ask := &controllerpb.AskAlterConfigs{Changes: make([]*controllerpb.AskAlterConfigs_Change, len(changes))}
	for i, ch := range changes {
		ask.Changes[i] = configChangeProto(ch)
	}

	what := &controllerpb.Ask_AlterConfigs{AlterConfigs: ask}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, len(changes))

	out := make([]ConfigResult, len(changes))
	for i := range out {
		out[i] = ConfigResult{Resource: changes[i].Resource, Err: err}
		if err == nil {
			out[i].Index = ans.Index
			out[i].Err = fromProto(ans.Items[i].Error)
		}
	}
	return out
}

func configChangeProto(ch ConfigChange) *controllerpb.AskAlterConfigs_Change {
	out := &controllerpb.AskAlterConfigs_Change{
		Type:              int32(ch.Resource.Type),
		Resource:          ch.Resource.Name,
		Replace:           ch.Replace,
		KeepOnly:          ch.KeepOnly,
		DirectorPrincipal: []byte(ch.Director.Principal),
		DirectorHost:      ch.Director.Host,
		ForLink:           ch.ForLink,
	}
	for _, group := range ch.Director.Groups {
		out.DirectorGroups = append(out.DirectorGroups, string(group))
	}
	for _, op := range ch.Ops {
		out.Ops = append(out.Ops, &controllerpb.AskAlterConfigs_Op{Kind: int32(op.Kind), Name: op.Name, Value: op.Value})
	}
	return out
}

// AllocateProducerIDs reserves n producer ids for the caller, permanently, and returns the first
// one. It may be called on any node.
func (c *Controller) AllocateProducerIDs(ctx context.Context, n int64) (first int64, err error) {
	ask := &controllerpb.AskProducerIDs{Count: n}
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ProducerIds{ProducerIds: ask}}, 1)
	if err != nil {
		return 0, err
	}
	return ans.FirstProducerId, fromProto(ans.Items[0].Error)
}

// RegisterNode is Register without the answer.
func (c *Controller) RegisterNode(ctx context.Context, n metadata.Node) error {
	_, err := c.Register(ctx, n)
	return err
}

// Register tells the cluster the addresses of a node. Call it at every start of the node, and when its addresses
// change; it may be repeated.
//
// A node with a new id joins the cluster: it gets a replica id in the metadata group and becomes a learner there
// before Register returns. A known id with a new data directory replaces the old directory (directories.go); the
// error matches ErrNodeInUse until the old directory can be retired. A retired directory, and the id of a running
// node, are rejected with ErrNodeIdentity. Register ignores MetadataReplica, Voter and Version of n.
func (c *Controller) Register(ctx context.Context, n metadata.Node) (Registered, error) {
	n.Version = c.cfg.Version
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_RegisterNode{RegisterNode: nodeProto(&n)}}, 1)
	if err == nil {
		err = fromProto(ans.Items[0].Error)
	}
	if err != nil {
		return Registered{}, fmt.Errorf("registering node %d: %w", n.ID, err)
	}

	node, err := nodeFromProto(ans.Node)
	if err != nil {
		return Registered{}, &CorruptError{What: "call", Reason: "answer to a registration", Err: err}
	}
	r := Registered{Node: *node, ClusterID: ans.ClusterId, Index: ans.Index}
	for _, m := range ans.Members {
		member, err := nodeFromProto(m)
		if err != nil {
			return Registered{}, &CorruptError{What: "call", Reason: "answer to a registration", Err: err}
		}
		r.Members = append(r.Members, *member)
	}
	return r, nil
}

// Read returns an image that contains everything that was decided before the call, on any node (rule 17 of
// docs/internals/raft.md). It waits until this node has applied those changes.
func (c *Controller) Read(ctx context.Context) (*metadata.Image, error) {
	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()

	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_Barrier{Barrier: &controllerpb.Barrier{}}}, 0)
	if err != nil {
		return nil, fmt.Errorf("reading current metadata: %w", err)
	}
	return c.machine.Await(ctx, ans.Index)
}

// topicResults returns the results for the n topics of a request, from its answer or its error. key returns the name
// and the id by which the request names a topic. They stay in the result unless the answer has its own.
func topicResults(n int, ans *controllerpb.Answer, err error, key func(i int) (string, uuid.UUID)) []TopicResult {
	out := make([]TopicResult, n)
	for i := range out {
		result := &out[i]
		result.Name, result.ID = key(i)
		if err != nil {
			result.Err = err
			continue
		}

		item := ans.Items[i]
		result.Index = ans.Index
		result.Err = fromProto(item.Error)
		result.Partitions = item.Partitions
		result.ReplicationFactor = int16(item.ReplicationFactor)
		if item.Name != "" {
			result.Name = item.Name
		}
		if id, err := uuids.FromBytes(item.Id); err == nil {
			result.ID = id
		}
	}
	return out
}

func placementsProto(as [][]int32) []*controllerpb.Placement {
	var out []*controllerpb.Placement
	for _, nodes := range as {
		out = append(out, &controllerpb.Placement{Nodes: nodes})
	}
	return out
}
