package audit

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// ask sends a request to a node's single endpoint. It returns the error whose code the function finds in the response.
func ask[R kmsg.Response](c *cluster, m *member, req kmsg.Request, code func(R) int16) error {
	resp, err := m.client.SeedBrokers()[0].Request(c.t.Context(), req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(code(resp.(R)))
}

// firstError returns the error of a request, or that of one of its items.
func firstError[R interface{ Error() error }](results R, err error) error {
	if err != nil {
		return err
	}
	return results.Error()
}

func (c *cluster) changeTopics(m *member) {
	ctx, topic := c.t.Context(), c.newName("t")
	c.expect("CreateTopics", audit.TopicsCreated, "topics="+topic, func() error {
		return firstError(m.admin.CreateTopics(ctx, 1, 1, nil, topic))
	})
	c.expect("CreatePartitions", audit.TopicsGrown, "topics="+topic, func() error {
		return firstError(m.admin.UpdatePartitions(ctx, 2, topic))
	})
	c.expect("IncrementalAlterConfigs", audit.ConfigChanged, "name="+topic+" config=retention.ms new=5000", func() error {
		_, err := m.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("5000")}}, topic)
		return err
	})
	c.expect("AlterConfigs", audit.ConfigChanged, "name="+topic+" config=retention.ms old=5000", func() error {
		_, err := m.admin.AlterTopicConfigsState(ctx, nil, topic)
		return err
	})
	c.expect("AlterPartitionAssignments", audit.ReplicasReassigned, "topic="+topic+" partitions=1 new=[2]", func() error {
		return firstError(m.admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{topic: {1: {2}}}))
	})
	c.expectNone("a dry run", func() error { return firstError(m.admin.ValidateCreateTopics(ctx, 1, 1, nil, "dry")) })
	c.expect("DeleteTopics", audit.TopicsDeleted, "topics="+topic, func() error { return firstError(m.admin.DeleteTopics(ctx, topic)) })

	auto := c.newName("t")
	c.expect("Metadata", audit.TopicsAutoCreated, "topics="+auto, func() error {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &auto}}, AllowAutoTopicCreation: true}
		return ask(c, m, req, func(r *kmsg.MetadataResponse) int16 { return r.Topics[0].ErrorCode })
	})

	for _, via := range c.nodes {
		full := c.newTopic()
		c.expect("DeleteRecords", audit.RecordsDeleted, "topic="+full+" new=0:10", func() error { return c.trim(via, full, -1) })
	}
}

func (c *cluster) trim(m *member, topic string, before int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	return firstError(m.admin.DeleteRecords(c.t.Context(), offsets))
}

func (c *cluster) changeGroups(m *member) {
	ctx, topic, group := c.t.Context(), c.newTopic(), c.newName("g")
	both := "group=" + group + " topic=" + topic
	c.expect("OffsetCommit", audit.OffsetsSet, both+" new=0:7", func() error { return m.commit(ctx, group, topic, 7) })
	c.expect("OffsetCommit", audit.OffsetsSet, both+" old=0:7 new=0:2 rewind=true", func() error { return m.commit(ctx, group, topic, 2) })
	check(c.t, m.commit(ctx, group, c.newTopic(), 1))
	c.expect("OffsetDelete", audit.OffsetsDeleted, both+" partitions=0", func() error {
		return firstError(m.admin.DeleteOffsets(ctx, group, kadm.TopicsSet{topic: {0: {}}}))
	})
	c.expect("DeleteGroups", audit.GroupDeleted, "group="+group, func() error { return firstError(m.admin.DeleteGroups(ctx, group)) })
	c.expectNone("deleting a missing group", func() error {
		err := firstError(m.admin.DeleteGroups(ctx, group))
		if errors.Is(err, kerr.GroupIDNotFound) {
			return nil
		}
		return cmp.Or(err, errors.New("it has succeeded"))
	})

	c.removeMember(m, topic)
	c.changeShareGroup(m, topic)
	c.startStreams(m, topic)
}

func (c *cluster) removeMember(m *member, topic string) {
	ctx, group := c.t.Context(), c.newName("g")
	c.expectNone("a member that consumes and commits", func() error {
		consumer := c.connect(m.endpoint, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.InstanceID("pod-0"), kgo.DisableAutoCommit())
		defer consumer.Close() // A static member stays in its group.
		records := consumer.PollFetches(ctx).Records()
		return cmp.Or(consumer.CommitRecords(ctx, records[len(records)-1]), consumer.CommitRecords(ctx, records[0]))
	})
	c.expect("LeaveGroup", audit.MemberRemoved, "group="+group+" instance=pod-0", func() error {
		_, err := m.admin.LeaveGroup(ctx, kadm.LeaveGroup(group).InstanceIDs("pod-0"))
		return err
	})
	c.skipRecord(m, topic)
}

func (c *cluster) changeShareGroup(m *member, topic string) {
	group := c.newName("g")
	both := "group=" + group + " topic=" + topic
	c.expect("AlterShareGroupOffsets", audit.OffsetsSet, both+" new=0:4", func() error {
		req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 4}}},
		}}
		return ask(c, m, req, func(r *kmsg.AlterShareGroupOffsetsResponse) int16 { return r.ErrorCode })
	})
	c.expect("DeleteShareGroupOffsets", audit.OffsetsDeleted, both, func() error {
		req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
		return ask(c, m, req, func(r *kmsg.DeleteShareGroupOffsetsResponse) int16 { return r.ErrorCode })
	})
}

func (c *cluster) startStreams(m *member, topic string) {
	group, none := c.newName("g"), []kmsg.TaskIDs{}
	changelog := group + "-changelog"
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Group: group, MemberID: "m", RebalanceTimeoutMillis: 60_000, ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{topic}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: changelog}}},
		}},
	}
	c.expect("StreamsGroupHeartbeat", audit.TopicsCreated, "topics="+changelog, func() error {
		return ask(c, m, req, func(r *kmsg.StreamsGroupHeartbeatResponse) int16 { return r.ErrorCode })
	})
}

// openTransaction leaves a transaction open, and returns its producer.
func (c *cluster) openTransaction(m *member, id, topic string) (producer int64, epoch int16) {
	cl := c.connect(m.endpoint, kgo.TransactionalID(id))
	check(c.t, cl.BeginTransaction())
	check(c.t, cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic}).FirstErr())

	producer, epoch, err := cl.ProducerID(c.t.Context())
	check(c.t, err)
	return producer, epoch
}

func (c *cluster) abortTransactions(m *member) {
	topic, id, group := c.newTopic(), c.newName("x"), c.newName("g")
	restart := func() error {
		req := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
		return ask(c, m, req, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	}
	producer, epoch := c.openTransaction(m, id, topic)

	poll.NoError(c.t, bound, func() error { return m.commit(c.t.Context(), group, topic, 9) })
	c.expect("TxnOffsetCommit", audit.OffsetsSet, "group="+group+" transactional=true old=0:9 new=0:3 rewind=true", func() error {
		t, err := m.admin.ListTopics(c.t.Context(), topic)
		req := &kmsg.TxnOffsetCommitRequest{
			TransactionalID: id, Group: group, ProducerID: producer, ProducerEpoch: epoch, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{
				{Topic: topic, TopicID: t[topic].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 3, LeaderEpoch: -1}}},
			},
		}
		return cmp.Or(err, ask(c, m, req, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }))
	})
	c.expect("InitProducerID", audit.TransactionFenced, "transactional_id="+id, restart)
	c.expectNone("a producer that aborts nothing", restart)

	producer, epoch = c.openTransaction(m, c.newName("x"), topic)
	c.expect("WriteTxnMarkers", audit.TransactionEnded, fmt.Sprintf("producer=%v topic=%s committed=false", float64(producer), topic), func() error {
		req := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: producer, ProducerEpoch: epoch, CoordinatorEpoch: 100,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}},
		}}}
		return ask(c, m, req, func(r *kmsg.WriteTxnMarkersResponse) int16 { return r.Markers[0].Topics[0].Partitions[0].ErrorCode })
	})
}

func (c *cluster) changeAccess(m *member) {
	ctx := c.t.Context()
	acls := kadm.NewACLs().Allow("User:bob").AllowHosts("*").Topics("orders").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	c.expect("CreateACLs", audit.ACLCreated, "", func() error {
		_, err := m.admin.CreateACLs(ctx, acls)
		return err
	})
	c.expect("DeleteACLs", audit.ACLDeleted, "", func() error {
		_, err := m.admin.DeleteACLs(ctx, acls)
		return err
	})
	c.expect("AlterClientQuotas", audit.QuotasChanged, "", func() error {
		_, err := m.admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("bob")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}},
		}})
		return err
	})
	c.expect("AlterUserSCRAMCredentials", audit.CredentialChanged, "user=bob", func() error {
		bob := kadm.UpsertSCRAM{User: "bob", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "a long password"}
		return firstError(m.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{bob}))
	})
}
