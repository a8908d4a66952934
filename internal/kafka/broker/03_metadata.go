package broker

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Metadata (key 3), 0–13.
//
// v0 no topics means all, for which later versions have null; replicas that can't be reached are
// left out, with error 9 v1 controller, rack, internal v2 cluster id v4 the client says whether
// topics may be created; before, they may v5 offline replicas v6 error 72 if the leader does not
// have the client's listener; before, it is 5 v7 leader epochs (KIP-320) v8 authorized operations
// (KIP-430), up to v10 those of the cluster too v9 flexible v10 topic ids (KIP-516); requests can
// name topics by id from v12 v13 an error for the whole request (KIP-1102)
//
// Every leader that the answer names is in its list of brokers. A partition without a leader has leader -1 and
// LEADER_NOT_AVAILABLE. In proxy mode every node names the same single broker, as the leader of every partition
// (proxy_mode.go).
//
// The request waits a little until topics that it creates have leaders. It also waits for the leaders of topics that
// are new, or whose leaders have just died (missing_leaders.go). Kafka answers such requests at once, with
// UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE or the dead leader, and its clients have to ask again.

func init() {
	serve(api{
		key: 3, min: 0, max: 13, handle: handleMetadata,
		access: []need{{auth.Describe, auth.Topic}},
		audit:  audit.Logs(audit.TopicsAutoCreated),
	})
}

func handleMetadata(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.MetadataRequest)
	all := req.Topics == nil || rc.Version == 0 && len(req.Topics) == 0
	checked := b.env.Cluster.Image()
	refused := b.refuseMetadata(rc, checked, req, all)
	created := map[string]error{}
	if b.cfg.AutoCreateTopics && !all && (rc.Version < 4 || req.AllowAutoTopicCreation) {
		created = b.autoCreate(ctx, rc, checked, req)
	}

	img := b.env.Cluster.Image()
	asked, size := askedOnce(img, req, all)
	if err := b.env.Reserve(ctx, rc, size); err != nil {
		return nil, err
	}
	if len(created) == 0 {
		b.missing.awaitLeaders(ctx, rc, slices.DeleteFunc(b.topicsWanted(img, req, all, asked), func(t *metadata.Topic) bool {
			return !b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, t.Name)
		}))
	}
	resp := kmsg.NewPtrMetadataResponse()
	resp.AuthorizedOperations = operationsNotAsked
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = b.authorizer.clusterOperationBits(rc)
	}
	if img.ClusterID != "" {
		resp.ClusterID = &img.ClusterID
	}
	resp.ControllerID = b.view.adminController(img, rc)
	resp.Topics = []kmsg.MetadataResponseTopic{}
	if all {
		for _, name := range b.view.sortedTopics(img) {
			if name != metadata.MetadataTopic && b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name) {
				resp.Topics = append(resp.Topics, b.metadataTopic(img, rc, img.Topics.At(name), req.IncludeTopicAuthorizedOperations))
			}
		}
	}
	for _, i := range asked {
		t, missing := b.askedTopic(img, &req.Topics[i], created)
		if t != nil && !b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, t.Name) { // the checked image lacked its id
			t, missing.ErrorCode = nil, kerr.TopicAuthorizationFailed.Code
		}
		if t == nil {
			b.env.CountRefusal(rc, kerr.ErrorForCode(missing.ErrorCode).(*kerr.Error))
			resp.Topics = append(resp.Topics, missing)
			continue
		}
		resp.Topics = append(resp.Topics, b.metadataTopic(img, rc, t, req.IncludeTopicAuthorizedOperations))
	}
	resp.Topics = append(resp.Topics, refused...)
	// The brokers are listed after the topics, so that a leader that has just died is among them.
	resp.Brokers = b.brokers(img, rc, leadersIn(resp.Topics))
	return resp, nil
}

// refuseMetadata removes from a request the topics that the client may not describe, and missing topics
// that it may not create, and returns their error entries. It runs before anything slow, so that the
// response time does not reveal whether a topic exists.
func (b *Broker) refuseMetadata(rc *request.Context, img *metadata.Image, req *kmsg.MetadataRequest, all bool) (refused []kmsg.MetadataResponseTopic) {
	if rc.Policy == nil || all {
		return nil
	}
	creates := b.cfg.AutoCreateTopics && (rc.Version < 4 || req.AllowAutoTopicCreation)
	answered := map[topicKey]bool{}
	req.Topics = slices.DeleteFunc(slices.Clone(req.Topics), func(rt kmsg.MetadataRequestTopic) bool {
		out := kmsg.NewMetadataResponseTopic()
		out.Topic, out.ErrorCode, out.AuthorizedOperations = rt.Topic, kerr.TopicAuthorizationFailed.Code, operationsNotAsked
		out.Partitions = []kmsg.MetadataResponseTopicPartition{}
		name := ""
		if byID := img.TopicsByID.At(rt.TopicID); byID != nil {
			// The error has the id but not the name. A client that knows the id learned it while it had permission, but
			// the name may be new to the client.
			name, out.Topic, out.TopicID = byID.Name, nil, rt.TopicID
		} else if rt.Topic == nil || rt.TopicID != ([16]byte{}) {
			return false
		} else {
			name = *rt.Topic
		}
		missing := img.Topics.At(name) == nil
		if b.guard.May(rc.Subject, auth.Describe, auth.Topic, name) && !(missing && creates && !b.authorizer.mayCreate(rc, name)) {
			return false
		}
		if k := keyOfTopic(rt.Topic, rt.TopicID); !answered[k] {
			answered[k] = true
			b.env.CountRefusal(rc, kerr.TopicAuthorizationFailed)
			refused = append(refused, out)
		}
		return true
	})
	return refused
}

// The memory that a topic and a partition with its replicas take in an answer, decoded and encoded.
const (
	topicBytes     = 250
	partitionBytes = 250
)

// askedOnce lists the topics of a request without repetitions, and estimates the memory of the
// answer.
func askedOnce(img *metadata.Image, req *kmsg.MetadataRequest, all bool) (asked []int, size int64) {
	count := func(t *metadata.Topic) {
		size += topicBytes
		if t != nil {
			size += partitionBytes * int64(len(t.Partitions))
		}
	}
	if all {
		for _, t := range img.Topics.All() {
			count(t)
		}
		return nil, size
	}
	seen := make(map[topicKey]bool, len(req.Topics))
	for i := range req.Topics {
		rt := &req.Topics[i]
		k := keyOfTopic(rt.Topic, rt.TopicID)
		t := img.TopicsByID.At(rt.TopicID)
		if t != nil {
			k = keyOfTopic(nil, rt.TopicID) // the answer ignores a name beside the id
		} else {
			t = img.Topics.At(k.name)
		}
		if seen[k] {
			continue // a topic that is named twice is answered once
		}
		seen[k] = true
		asked = append(asked, i)
		count(t)
	}
	return asked, size
}

// topicsWanted returns the topics of a request that exist, sorted by name if the request is for
// all.
func (b *Broker) topicsWanted(img *metadata.Image, req *kmsg.MetadataRequest, all bool, asked []int) []*metadata.Topic {
	var out []*metadata.Topic
	if all {
		for _, name := range b.view.sortedTopics(img) {
			out = append(out, img.Topics.At(name))
		}
	}
	for _, i := range asked {
		rt := &req.Topics[i]
		t := img.TopicsByID.At(rt.TopicID)
		if t == nil && rt.Topic != nil {
			t = img.Topics.At(*rt.Topic)
		}
		if t != nil {
			out = append(out, t)
		}
	}
	return slices.DeleteFunc(out, func(t *metadata.Topic) bool { return t.Name == metadata.MetadataTopic })
}

// askedTopic returns a topic of the request. If it does not exist, it returns nil and the answer
// that says so.
func (b *Broker) askedTopic(img *metadata.Image, rt *kmsg.MetadataRequestTopic, created map[string]error) (*metadata.Topic, kmsg.MetadataResponseTopic) {
	missing := kmsg.NewMetadataResponseTopic()
	missing.Topic, missing.TopicID = rt.Topic, rt.TopicID
	missing.Partitions = []kmsg.MetadataResponseTopicPartition{}
	missing.AuthorizedOperations = operationsNotAsked
	if rt.TopicID != ([16]byte{}) {
		if t := img.TopicsByID.At(rt.TopicID); t != nil && t.Name != metadata.MetadataTopic {
			return t, missing
		}
		missing.ErrorCode = kerr.UnknownTopicID.Code
		return nil, missing
	}
	if rt.Topic == nil {
		missing.Topic = kmsg.StringPtr("")
		missing.ErrorCode = kerr.InvalidRequest.Code
		return nil, missing
	}
	if t := img.Topics.At(*rt.Topic); t != nil && t.Name != metadata.MetadataTopic {
		return t, missing
	}
	err, tried := created[*rt.Topic]
	switch {
	case !tried && controller.CheckTopicName(*rt.Topic) != nil:
		missing.ErrorCode = kerr.InvalidTopicException.Code
	case !tried:
		missing.ErrorCode = kerr.UnknownTopicOrPartition.Code
	case errors.Is(err, controller.ErrInvalidTopic), errors.Is(err, controller.ErrInvalidReplicationFactor), errors.Is(err, controller.ErrPolicy),
		errors.Is(err, controller.ErrInvalidPartitions), errors.Is(err, controller.ErrInvalidConfig), errors.Is(err, controller.ErrInvalidRequest):
		missing.ErrorCode = request.CodeOf(err) // a retry would fail too
	default:
		missing.ErrorCode = kerr.LeaderNotAvailable.Code // it will exist soon
	}
	return nil, missing
}

// autoCreate creates the topics that are named and do not exist, all in one call to the controller, and waits a little
// for their leaders. It returns an error or nil for each. An internal topic gets its coordinator's settings, as in
// Kafka. img must be the image that was passed to refuseMetadata, which checks the permission to create a topic only if
// that image lacks the topic.
func (b *Broker) autoCreate(ctx context.Context, rc *request.Context, img *metadata.Image, req *kmsg.MetadataRequest) map[string]error {
	tried := map[string]error{}
	var topics []controller.NewTopic
	var internal []string
	reserved := img.Reserved()
	for i := range req.Topics {
		rt := &req.Topics[i]
		if rt.TopicID != ([16]byte{}) || rt.Topic == nil || img.Topics.At(*rt.Topic) != nil || *rt.Topic == metadata.MetadataTopic {
			continue
		}
		if _, twice := tried[*rt.Topic]; twice {
			continue
		}
		tried[*rt.Topic] = nil
		if metadata.IsInternal(*rt.Topic) {
			internal = append(internal, *rt.Topic)
			continue
		}
		if reserved(*rt.Topic) {
			tried[*rt.Topic] = kerr.UnknownTopicOrPartition
			b.env.WarnRateLimited("topic not auto-created, because a link may copy one of that name", "topic", request.ShortName(*rt.Topic))
			continue
		}
		topics = append(topics, controller.NewTopic{Name: *rt.Topic, Partitions: -1, ReplicationFactor: -1})
	}
	if len(tried) == 0 {
		return tried
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.cfg.AutoCreateWait)
	defer cancel()
	var await, made []string
	for _, name := range internal {
		ensure := b.coordinators.ensureOffsetsTopic
		if name == metadata.TransactionTopic {
			ensure = b.coordinators.ensureTransactionsTopic
		}
		if tried[name] = ensure(ctx); tried[name] == nil {
			await = append(await, name)
		}
	}
	for _, r := range b.env.Controller.CreateTopics(ctx, topics, false) {
		tried[r.Name] = r.Err
		if r.Err == nil {
			rc.Quota.Spend(quota.MutationRate, float64(r.Partitions))
			made = append(made, r.Name)
		}
		if r.Err == nil || errors.Is(r.Err, controller.ErrTopicExists) {
			await = append(await, r.Name)
		} else {
			b.env.WarnRateLimited("topic not auto-created", "topic", request.ShortName(r.Name), "error", r.Err)
		}
	}
	b.changedTopics(rc, audit.TopicsAutoCreated, made)
	// If the time runs out, the answer has LEADER_NOT_AVAILABLE for the partitions without a leader.
	_ = b.env.Cluster.Await(ctx, func() bool { return b.view.haveLeaders(await) })
	return tried
}

// leadersIn returns the leaders that the topics of an answer name.
func leadersIn(topics []kmsg.MetadataResponseTopic) map[int32]bool {
	out := map[int32]bool{}
	last := int32(-1)
	for i := range topics {
		for j := range topics[i].Partitions {
			if l := topics[i].Partitions[j].Leader; l != last {
				out[l], last = true, l
			}
		}
	}
	return out
}

// brokers lists the nodes that clients should use and those that the answer names as leaders, by id, if
// they have the client's listener. In proxy mode it lists the one broker that clients see.
func (b *Broker) brokers(img *metadata.Image, rc *request.Context, named map[int32]bool) []kmsg.MetadataResponseBroker {
	mode := rc.Mode
	out := []kmsg.MetadataResponseBroker{}
	add := func(id int32, host string, port int32, rack *string) {
		n := kmsg.NewMetadataResponseBroker()
		n.NodeID, n.Host, n.Port, n.Rack = id, host, port, rack
		out = append(out, n)
	}
	if mode.ProxyMode {
		add(frontID(img), mode.Host, mode.Port, nil)
		return out
	}
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		n := img.Nodes[id]
		if at, ok := mode.Endpoint(n); ok && (named[id] || b.view.inBrokerList(rc, id)) {
			add(id, at.Host, at.Port, request.RackOf(n))
		}
	}
	return out
}

func (b *Broker) metadataTopic(img *metadata.Image, rc *request.Context, t *metadata.Topic, operations bool) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID, out.IsInternal = &t.Name, t.ID, t.Internal
	out.AuthorizedOperations = operationsNotAsked
	if operations {
		out.AuthorizedOperations = b.guard.OperationBits(rc.Subject, topicOperations, auth.Topic, t.Name)
	}
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i, p := range t.Partitions {
		b.metadataPartition(img, rc, p, &out.Partitions[i])
	}
	return out
}

func (b *Broker) metadataPartition(img *metadata.Image, rc *request.Context, p *metadata.Partition, out *kmsg.MetadataResponseTopicPartition) {
	out.Default()
	out.Partition = p.Index
	node, epoch := b.view.liveLeader(img, p.Group)
	out.LeaderEpoch = epoch
	out.ISR, out.OfflineReplicas = []int32{}, []int32{}
	if rc.Mode.ProxyMode && rc.Mode.Name != request.HTTPListener {
		// During an election the epoch is the last one known. Any node will forward requests to the
		// next leader.
		front := frontID(img)
		out.Leader, out.Replicas, out.ISR = front, []int32{front}, []int32{front}
		return
	}
	out.Leader = node
	if _, ok := rc.Mode.Endpoint(img.Nodes[node]); !ok {
		out.Leader, out.ErrorCode = -1, kerr.LeaderNotAvailable.Code
		if node >= 0 && rc.Version >= 6 {
			out.ErrorCode = kerr.ListenerNotFound.Code
		}
	}
	b.view.replicaLists(img, p, &out.Replicas, &out.ISR, &out.OfflineReplicas)
	if rc.Version == 0 && len(out.OfflineReplicas) > 0 { // version 0 has no list of offline replicas
		out.Replicas = slices.DeleteFunc(out.Replicas, func(r int32) bool { return slices.Contains(out.OfflineReplicas, r) })
		if out.Leader >= 0 {
			out.ErrorCode = kerr.ReplicaNotAvailable.Code
		}
	}
}
