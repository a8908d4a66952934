package audit

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Java's admin client sends this request for a group with one dynamic member. It looks like the member's own.
func TestRemovingOneMemberIsLoggedButLeavingIsNot(t *testing.T) {
	c := start(t, 2)
	topic := c.newTopic()
	for _, m := range c.nodes { // One of the two nodes forwards the request to the coordinator.
		join := func(group string) *kgo.Client {
			consumer := c.connect(m.endpoint, kgo.ClientID("app"), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
			check(t, consumer.PollFetches(t.Context()).Err())
			return consumer
		}

		leaving := join(c.newName("g"))
		c.expectNone("a member that leaves", func() error { return leaving.LeaveGroupContext(t.Context()) })

		group := c.newName("g")
		id, _ := join(group).GroupMetadata()
		c.expect("LeaveGroup", audit.MemberRemoved, "group="+group, func() error {
			req := &kmsg.LeaveGroupRequest{Group: group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: id, Reason: new("it hangs")}}}
			return ask(c, m, req, func(r *kmsg.LeaveGroupResponse) int16 { return r.ErrorCode | r.Members[0].ErrorCode })
		})
	}
}

// skipRecord skips a record while a member has its partition.
func (c *cluster) skipRecord(m *member, topic string) {
	group := c.newName("g")
	consumer := c.connect(m.endpoint, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer consumer.Close()
	check(c.t, consumer.PollFetches(c.t.Context()).Err())

	id, _ := consumer.GroupMetadata()
	c.expect(tagName(adminapi.SkipTag), audit.MemberRemoved, "group="+group+" member="+id, func() error {
		return skipFirst(c, m, group, topic)
	})
}

// skipFirst skips the first record of partition 0 for a group that has no offset there.
func skipFirst(c *cluster, m *member, group, topic string) error {
	topics, err := m.admin.ListTopics(c.t.Context(), topic)
	check(c.t, err)

	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	adminapi.Put(&req.UnknownTags, adminapi.SkipTag, adminapi.Skip{From: -1})
	return ask(c, m, req, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}
