package conformance

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
)

// This file has the script of permissions: each API is asked by a user that has no permissions at
// first, and is then given one permission after another. The cluster has Kafka's
// StandardAuthorizer, the super user User:ANONYMOUS, which makes the preparations, and the user
// "limited" on another listener.

// The user of the script.
const (
	limitedUser     = "limited"
	limitedPassword = "limited-secret"
)

// grant is a permission: an operation on a type of resource, both numbered as in Kafka.
type grant struct {
	op   kmsg.ACLOperation
	on   kmsg.ACLResourceType
	name string // of the resource; empty: the topic or group of the case
}

// probe is one request, which is repeated after each grant.
type probe struct {
	key, min, max int16
	at            place3 // which broker is asked
	request       func(s *scene, topic, group string) kmsg.Request
	grants        []grant
}

// place3 says which of the three brokers is asked.
type place3 int

const (
	anyBroker place3 = iota
	leaderOf         // of partition 0
	coordinatorOf
)

const (
	onTopic, onGroup, onCluster, onTxn = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup,
		kmsg.ACLResourceTypeCluster, kmsg.ACLResourceTypeTransactionalId

	mayRead, mayWrite, mayCreate, mayDelete, mayAlter, mayDescribe,
	mayDescribeConfigs, mayAlterConfigs, mayIdempotentWrite = kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate,
		kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationIdempotentWrite
	clusterName = "kafka-cluster"
)

func cluster1(op kmsg.ACLOperation) grant { return grant{op, onCluster, clusterName} }

// accessAPIs returns the script.
func accessAPIs() []api {
	byKey := map[int16]*api{}
	for _, p := range accessProbes() {
		a := byKey[p.key]
		if a == nil {
			a = &api{key: p.key, min: p.min, max: p.max}
			byKey[p.key] = a
		}
		a.cases = append(a.cases, testCase{name: fmt.Sprintf("limited user, request %d", len(a.cases)+1), from: p.min, play: p.play})
	}
	var all []api
	for _, a := range byKey {
		all = append(all, *a)
	}
	slices.SortFunc(all, func(a, b api) int { return int(a.key) - int(b.key) })
	return all
}

// addLimitedUser creates the user, unless the cluster has it in its configuration, as Kafka has.
func (c *cluster) addLimitedUser() error {
	salt, m := []byte("some salt for the user"), auth.SCRAM256
	salted, err := pbkdf2.Key(sha256.New, limitedPassword, salt, auth.MinIterations, sha256.Size)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: limitedUser, Mechanism: int8(m), Iterations: auth.MinIterations, Salt: salt, SaltedPassword: salted},
	}
	resp, err := c.at(1, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0].ErrorCode)
}

func (p *probe) play(s *scene) {
	topic, group := s.name("topic"), s.name("group")
	s.topic(topic, 1)
	s.fill(topic, batch(nil, "x"))
	node := int32(1)
	switch p.at {
	case leaderOf:
		node, _ = s.leader(topic, 0)
	case coordinatorOf:
		node = s.coordinator(group)
	}
	limited := *s
	limited.cluster = s.limited
	if p.key == 22 { // Kafka refuses until it has a block of ids
		until(func() bool {
			return s.must(node, kmsg.NewPtrInitProducerIDRequest()).(*kmsg.InitProducerIDResponse).ErrorCode == 0
		})
	}
	ask := func(step string) { limited.ask(step, node, p.request(s, topic, group)) }
	ask("nothing is allowed")
	for _, g := range p.grants {
		name := g.name
		if name == "" {
			if name = topic; g.on == onGroup {
				name = group
			}
		}
		s.allow(g, name)
		ask(fmt.Sprintf("then %s on the %s", g.op, g.on))
	}
	s.forbidAll()
}

// allow gives a permission to the limited user, and waits until all brokers know it.
func (s *scene) allow(g grant, name string) {
	c := kmsg.NewCreateACLsRequestCreation()
	c.ResourceType, c.ResourceName, c.ResourcePatternType = g.on, name, kmsg.ACLResourcePatternTypeLiteral
	c.Principal, c.Host, c.Operation, c.PermissionType = "User:"+limitedUser, "*", g.op, kmsg.ACLPermissionTypeAllow
	req := kmsg.NewPtrCreateACLsRequest()
	req.Version, req.Creations = 2, append(req.Creations, c)
	if r := s.must(1, req).(*kmsg.CreateACLsResponse).Results[0]; r.ErrorCode != 0 {
		panic(fmt.Errorf("preparing: an ACL for %s: error %d", name, r.ErrorCode))
	}
	s.awaitACLs(func(n int) bool { return n > 0 }, &g, name)
}

// forbidAll takes all permissions from the limited user.
func (s *scene) forbidAll() {
	f := kmsg.NewDeleteACLsRequestFilter()
	f.ResourceType, f.ResourcePatternType, f.Principal = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny, ptr("User:"+limitedUser)
	f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Version, req.Filters = 2, append(req.Filters, f)
	s.must(1, req)
	s.awaitACLs(func(n int) bool { return n == 0 }, nil, "")
}

// awaitACLs waits until every broker has as many ACLs of the limited user as wanted: for one grant,
// or in all.
func (s *scene) awaitACLs(wanted func(n int) bool, g *grant, name string) {
	for _, node := range s.living() {
		until(func() bool {
			req := kmsg.NewPtrDescribeACLsRequest()
			req.Version, req.Principal = 2, ptr("User:"+limitedUser)
			req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType = 1, 1, 1, 1
			if g != nil {
				req.ResourceType, req.ResourceName, req.Operation = g.on, &name, g.op
			}
			return wanted(len(s.must(node, req).(*kmsg.DescribeACLsResponse).Resources))
		})
	}
}

// accessProbes returns a request for every API that a client may be refused.
func accessProbes() []probe {
	admin := func(key, min, max int16, op kmsg.ACLOperation, request func(s *scene, topic, group string) kmsg.Request) probe {
		return probe{key: key, min: min, max: max, request: request, grants: []grant{cluster1(op)}}
	}
	return slices.Concat(dataProbes(), groupProbes(), shareProbes(), streamsProbes(), []probe{
		{key: 3, min: 0, max: 13, grants: []grant{{op: mayDescribe, on: onTopic}, cluster1(mayDescribe)}, request: func(s *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrMetadataRequest()
			req.AllowAutoTopicCreation, req.IncludeTopicAuthorizedOperations, req.IncludeClusterAuthorizedOperations = false, true, s.v <= 10
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}, {Topic: ptr(topic + "-missing")}}
			return req
		}},
		{key: 3, min: 1, max: 13, grants: []grant{{op: mayRead, on: onTopic}}, request: func(s *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrMetadataRequest()
			req.IncludeTopicAuthorizedOperations = true
			return req // all topics
		}},
		{key: 3, min: 12, max: 13, grants: []grant{{op: mayDescribe, on: onTopic}}, request: func(s *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{{TopicID: s.topics[topic]}, {TopicID: [16]byte{1, 2}}}
			return req
		}},
		{key: 19, min: 2, max: 7, grants: []grant{{mayCreate, onTopic, "made-by-limited"},
			{mayDescribeConfigs, onTopic, "made-by-limited"}, cluster1(mayCreate)}, request: func(*scene, string, string) kmsg.Request {
			req := creates("made-by-limited", 1, 1)
			req.ValidateOnly, req.TimeoutMillis = true, 15_000
			return req
		}},
		{key: 20, min: 1, max: 6, grants: []grant{{op: mayDescribe, on: onTopic}, {op: mayDelete, on: onTopic}},
			request: func(s *scene, topic, _ string) kmsg.Request {
				req := kmsg.NewPtrDeleteTopicsRequest()
				req.TimeoutMillis = 15_000
				req.TopicNames = []string{topic, topic + "-missing"}
				req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: s.topics[topic]}, {Topic: ptr(topic + "-missing")}, {TopicID: [16]byte{1, 2}}}
				return req
			}},
		{key: 37, min: 0, max: 3, grants: []grant{{op: mayDescribe, on: onTopic}, {op: mayAlter, on: onTopic}},
			request: func(s *scene, topic, _ string) kmsg.Request {
				req := kmsg.NewPtrCreatePartitionsRequest()
				req.TimeoutMillis, req.ValidateOnly = 15_000, true
				req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}, {Topic: topic + "-missing", Count: 2}}
				return req
			}},
		{key: 32, min: 1, max: 4, grants: []grant{{op: mayDescribeConfigs, on: onTopic}, {op: mayDescribeConfigs, on: onGroup},
			cluster1(mayDescribeConfigs)}, request: func(s *scene, topic, group string) kmsg.Request {
			req := kmsg.NewPtrDescribeConfigsRequest()
			for kind, name := range map[kmsg.ConfigResourceType]string{
				kmsg.ConfigResourceTypeTopic: topic, kmsg.ConfigResourceTypeBroker: "1",
				kmsg.ConfigResourceTypeGroupConfig: group,
			} {
				req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
					ResourceType: kind, ResourceName: name,
					ConfigNames: []string{"retention.ms", "log.retention.ms", "consumer.session.timeout.ms"},
				})
			}
			slices.SortFunc(req.Resources, func(a, b kmsg.DescribeConfigsRequestResource) int { return int(a.ResourceType) - int(b.ResourceType) })
			return req
		}},
		{key: 33, min: 0, max: 2, grants: []grant{{op: mayAlterConfigs, on: onTopic}}, request: func(s *scene, topic, group string) kmsg.Request {
			req := kmsg.NewPtrAlterConfigsRequest()
			req.ValidateOnly = true
			req.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
			return req
		}},
		{key: 44, min: 0, max: 1, grants: []grant{{op: mayAlterConfigs, on: onTopic}, cluster1(mayAlterConfigs)},
			request: func(s *scene, topic, group string) kmsg.Request {
				req := kmsg.NewPtrIncrementalAlterConfigsRequest()
				req.ValidateOnly = true
				req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
					{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
					{ResourceType: kmsg.ConfigResourceTypeBroker},
				}
				return req
			}},
		admin(29, 1, 3, mayDescribe, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrDescribeACLsRequest()
			req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType = 1, 1, 1, 1
			return req
		}),
		admin(30, 1, 3, mayAlter, func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrCreateACLsRequest()
			good := kmsg.CreateACLsRequestCreation{
				ResourceType: 2, ResourceName: topic, ResourcePatternType: 3, Principal: "User:" + limitedUser,
				Host: "*", Operation: 3, PermissionType: 3,
			}
			for _, edit := range []func(*kmsg.CreateACLsRequestCreation){
				func(*kmsg.CreateACLsRequestCreation) {}, func(c *kmsg.CreateACLsRequestCreation) { c.ResourceName = "" },
				func(c *kmsg.CreateACLsRequestCreation) { c.ResourceType = 4 },
				func(c *kmsg.CreateACLsRequestCreation) { c.ResourceType = 1 }, func(c *kmsg.CreateACLsRequestCreation) { c.ResourcePatternType = 2 },
				func(c *kmsg.CreateACLsRequestCreation) { c.Operation = 1 }, func(c *kmsg.CreateACLsRequestCreation) { c.PermissionType = 1 },
			} {
				c := good
				edit(&c)
				req.Creations = append(req.Creations, c)
			}
			return req
		}),
		admin(31, 1, 3, mayAlter, func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrDeleteACLsRequest()
			req.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 2, ResourceName: &topic, ResourcePatternType: 2, Operation: 1, PermissionType: 1}}
			return req
		}),
		admin(34, 1, 2, mayAlter, func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrAlterReplicaLogDirsRequest()
			req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{
				{Dir: "/no/such/directory", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{0}}}},
			}
			return req
		}),
		admin(35, 1, 5, mayDescribe, func(s *scene, topic, _ string) kmsg.Request {
			s.stored(topic)
			return logDirsOf(topic)
		}),
		admin(43, 0, 2, mayAlter, func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrElectLeadersRequest()
			req.TimeoutMillis, req.Topics = 15_000, []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
			return req
		}),
		admin(45, 0, 1, mayAlter, func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
			req.TimeoutMillis = 15_000
			req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}}}
			return req
		}),
		admin(46, 0, 0, mayDescribe, func(_ *scene, topic, _ string) kmsg.Request { return kmsg.NewPtrListPartitionReassignmentsRequest() }),
		admin(48, 0, 1, mayDescribeConfigs, func(*scene, string, string) kmsg.Request { return kmsg.NewPtrDescribeClientQuotasRequest() }),
		admin(49, 0, 1, mayAlterConfigs, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrAlterClientQuotasRequest()
			nobody := "nobody"
			req.Entries = []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &nobody}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Remove: true}},
			}}
			return req
		}),
		admin(50, 0, 0, mayDescribe, func(*scene, string, string) kmsg.Request { return kmsg.NewPtrDescribeUserSCRAMCredentialsRequest() }),
		admin(51, 0, 0, mayAlter, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "nobody", Mechanism: 1}}
			return req
		}),
		admin(55, 0, 2, mayDescribe, func(*scene, string, string) kmsg.Request { return kmsg.NewPtrDescribeQuorumRequest() }),
		admin(60, 0, 2, mayDescribe, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.EndpointType, req.IncludeClusterAuthorizedOperations = 1, true
			return req
		}),
		admin(64, 0, 0, mayAlter, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrUnregisterBrokerRequest()
			req.BrokerID = 99
			return req
		}),
		{key: 65, min: 0, max: 0, at: anyBroker, grants: []grant{{mayDescribe, onTxn, "txn"}}, request: func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrDescribeTransactionsRequest()
			req.TransactionalIDs = []string{"txn"}
			return req
		}},
		admin(74, 0, 1, mayDescribeConfigs, func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrListConfigResourcesRequest()
			req.ResourceTypes = []int8{4}
			return req
		}),
		{key: 75, min: 0, max: 0, grants: []grant{{op: mayDescribe, on: onTopic}}, request: func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrDescribeTopicPartitionsRequest()
			req.ResponsePartitionLimit, req.Topics = 100, []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}, {Topic: topic + "-missing"}}
			return req
		}},
		{key: 75, min: 0, max: 0, grants: []grant{{op: mayDescribe, on: onTopic}}, request: func(*scene, string, string) kmsg.Request {
			req := kmsg.NewPtrDescribeTopicPartitionsRequest()
			req.ResponsePartitionLimit = 100
			return req
		}},
	})
}

// dataProbes has the requests about records.
func dataProbes() []probe {
	return []probe{
		{key: 0, min: 3, max: 13, at: leaderOf, grants: []grant{{op: mayRead, on: onTopic}, {op: mayWrite, on: onTopic}},
			request: func(s *scene, topic, _ string) kmsg.Request {
				req := s.produceTo(topic, 0, -1, batch(nil, "y"))
				missing := s.produceTo(topic+"-missing", 0, -1, batch(nil, "y"))
				req.Topics = append(req.Topics, missing.Topics...)
				return req
			}},
		{key: 1, min: 4, max: 18, at: leaderOf, grants: []grant{{op: mayDescribe, on: onTopic}, {op: mayRead, on: onTopic}},
			request: func(s *scene, topic, _ string) kmsg.Request {
				req := kmsg.NewPtrFetchRequest()
				req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = 0, 1, 1<<20, -1
				for _, name := range []string{topic, topic + "-missing"} {
					p := kmsg.NewFetchRequestTopicPartition()
					p.PartitionMaxBytes, p.CurrentLeaderEpoch = 1<<20, -1
					req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: s.topics[name], Partitions: []kmsg.FetchRequestTopicPartition{p}})
				}
				return req
			}},
		{key: 2, min: 1, max: 11, at: leaderOf, grants: []grant{{op: mayDescribe, on: onTopic}}, request: func(_ *scene, topic, _ string) kmsg.Request {
			req := kmsg.NewPtrListOffsetsRequest()
			for _, name := range []string{topic, topic + "-missing"} {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
					Topic:      name,
					Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -2, CurrentLeaderEpoch: -1}},
				})
			}
			return req
		}},
		{key: 21, min: 0, max: 2, at: leaderOf, grants: []grant{{op: mayRead, on: onTopic}, {op: mayDelete, on: onTopic}},
			request: func(_ *scene, topic, _ string) kmsg.Request {
				req := kmsg.NewPtrDeleteRecordsRequest()
				req.TimeoutMillis = 15_000
				for _, name := range []string{topic, topic + "-missing"} {
					req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}})
				}
				return req
			}},
		{key: 22, min: 0, max: 5, grants: []grant{{op: mayRead, on: onTopic}, {op: mayWrite, on: onTopic}},
			request: func(*scene, string, string) kmsg.Request { return kmsg.NewPtrInitProducerIDRequest() }},
		{key: 22, min: 0, max: 5, grants: []grant{cluster1(mayIdempotentWrite)}, request: func(*scene, string, string) kmsg.Request {
			return kmsg.NewPtrInitProducerIDRequest()
		}},
		{key: 23, min: 2, max: 4, at: leaderOf, grants: []grant{{op: mayDescribe, on: onTopic}}, request: func(_ *scene, topic, _ string) kmsg.Request {
			req := epochEnds(topic, 0, -1, 1000)
			req.Topics = append(req.Topics, epochEnds(topic+"-missing", 0, -1, 1000).Topics...)
			return req
		}},
		{key: 61, min: 0, max: 0, at: leaderOf, grants: []grant{{op: mayDescribe, on: onTopic}, {op: mayRead, on: onTopic}},
			request: func(_ *scene, topic, _ string) kmsg.Request {
				req := kmsg.NewPtrDescribeProducersRequest()
				req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}, {Topic: topic + "-missing", Partitions: []int32{0}}}
				return req
			}},
	}
}

// groupProbes has the requests about consumer groups.
func groupProbes() []probe {
	topics := func(topic string) []string { return []string{topic, topic + "-missing"} }
	return []probe{
		{key: 8, min: 2, max: 10, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup},
			{op: mayRead, on: onGroup}, {op: mayRead, on: onTopic}}, request: func(s *scene, topic, group string) kmsg.Request {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Group, req.Generation = group, -1
			for _, name := range topics(topic) {
				p := kmsg.NewOffsetCommitRequestTopicPartition()
				p.Offset = 1
				req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{
					Topic: name, TopicID: s.topics[name], Partitions: []kmsg.OffsetCommitRequestTopicPartition{p},
				})
			}
			return req
		}},
		{key: 9, min: 1, max: 10, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup},
			{op: mayDescribe, on: onTopic}}, request: func(s *scene, topic, group string) kmsg.Request {
			req := kmsg.NewPtrOffsetFetchRequest()
			g := kmsg.NewOffsetFetchRequestGroup()
			req.Group, g.Group, g.MemberEpoch = group, group, -1
			for _, name := range topics(topic) {
				req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: name, Partitions: []int32{0}})
				g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: name, TopicID: s.topics[name], Partitions: []int32{0}})
			}
			req.Groups = append(req.Groups, g)
			return req
		}},
		{key: 10, min: 0, max: 6, grants: []grant{{op: mayDescribe, on: onGroup}}, request: func(_ *scene, _, group string) kmsg.Request {
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.CoordinatorKey, req.CoordinatorKeys = group, []string{group}
			return req
		}},
		{key: 11, min: 0, max: 9, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}},
			request: func(_ *scene, _, group string) kmsg.Request { return joinOf(group, "x", nil) }},
		{key: 12, min: 0, max: 4, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}},
			request: func(_ *scene, _, group string) kmsg.Request {
				req := kmsg.NewPtrHeartbeatRequest()
				req.Group, req.MemberID = group, "x"
				return req
			}},
		{key: 13, min: 0, max: 5, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}},
			request: func(_ *scene, _, group string) kmsg.Request {
				req := kmsg.NewPtrLeaveGroupRequest()
				req.Group, req.MemberID, req.Members = group, "x", []kmsg.LeaveGroupRequestMember{{MemberID: "x"}}
				return req
			}},
		{key: 14, min: 0, max: 5, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}},
			request: func(_ *scene, _, group string) kmsg.Request {
				req := kmsg.NewPtrSyncGroupRequest()
				req.Group, req.MemberID, req.ProtocolType, req.Protocol = group, "x", ptr("consumer"), ptr("range")
				return req
			}},
		{key: 15, min: 0, max: 6, at: coordinatorOf, grants: []grant{{op: mayRead, on: onGroup}}, request: func(_ *scene, _, group string) kmsg.Request {
			req := kmsg.NewPtrDescribeGroupsRequest()
			req.Groups, req.IncludeAuthorizedOperations = []string{group}, true
			return req
		}},
		{key: 42, min: 0, max: 3, at: coordinatorOf, grants: []grant{{op: mayRead, on: onGroup}, {op: mayDelete, on: onGroup}},
			request: func(_ *scene, _, group string) kmsg.Request {
				req := kmsg.NewPtrDeleteGroupsRequest()
				req.Groups = []string{group}
				return req
			}},
		{key: 47, min: 0, max: 0, at: coordinatorOf, grants: []grant{{op: mayRead, on: onGroup},
			{op: mayDelete, on: onGroup}, {op: mayRead, on: onTopic}}, request: func(_ *scene, topic, group string) kmsg.Request {
			req := kmsg.NewPtrOffsetDeleteRequest()
			req.Group = group
			for _, name := range topics(topic) {
				req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}})
			}
			return req
		}},
		{key: 68, min: 0, max: 1, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}},
			request: func(_ *scene, topic, group string) kmsg.Request {
				req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
				req.Group, req.MemberID, req.MemberEpoch, req.SubscribedTopicNames = group, "x", 5, []string{topic}
				return req
			}},
		{key: 69, min: 0, max: 1, at: coordinatorOf, grants: []grant{{op: mayDescribe, on: onGroup}}, request: func(_ *scene, _, group string) kmsg.Request {
			req := kmsg.NewPtrConsumerGroupDescribeRequest()
			req.Groups, req.IncludeAuthorizedOperations = []string{group}, true
			return req
		}},
	}
}

func logDirsOf(topic string) *kmsg.DescribeLogDirsRequest {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	return req
}

// stored waits until every broker with a replica of a topic's first partition has records of it,
// because followers get them later.
func (s *scene) stored(topic string) {
	until(func() bool {
		for _, b := range s.living() {
			for _, dir := range s.must(b, at(logDirsOf(topic), 1)).(*kmsg.DescribeLogDirsResponse).Dirs {
				for _, t := range dir.Topics {
					if t.Topic == topic && t.Partitions[0].Size == 0 {
						return false
					}
				}
			}
		}
		return true
	})
}
