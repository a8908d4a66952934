package audit

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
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
