package nodetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// GroupTypes has all types of groups, as Kafka's protocol names them.
var GroupTypes = []string{"classic", "consumer", "share", "streams"}

// member sends the membership requests of one group member, which reads nothing and commits nothing.
type member struct {
	client       *kgo.Client
	group, topic string
	id           string
	epoch        int32
}

// JoinGroup lets a member join a new group of one of the GroupTypes on a single node, and waits
// until the group is stable and the member has the topic's partition 0. The member sends no further
// heartbeat. It stays until leave is called, or its session ends.
func JoinGroup(t testing.TB, addr, kind, group, topic string, opts ...kgo.Opt) (leave func()) {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	m := &member{client: client, group: group, topic: topic, id: "member"}
	step := map[string]func(context.Context, bool) (bool, error){
		"classic": m.classic, "consumer": m.consumer, "share": m.share, "streams": m.streams,
	}[kind]
	repeat := func(leaves bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := kadm.NewClient(client).FetchOffsets(ctx, "any"); err != nil { // This waits for the coordinators.
			t.Fatal(err)
		}
		for {
			done, err := step(ctx, leaves)
			switch {
			case err == nil && (done || leaves):
				return
			case err != nil && !kerr.IsRetriable(err), ctx.Err() != nil:
				t.Fatalf("member of the %s group %s: %v", kind, group, errors.Join(err, ctx.Err()))
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	repeat(false)
	return func() { repeat(true) }
}

// heartbeat returns the epoch for the next heartbeat.
func (m *member) heartbeat(leaves bool) int32 {
	if leaves {
		return -1
	}
	return m.epoch
}

func (m *member) classic(ctx context.Context, leaves bool) (assigned bool, err error) {
	if leaves {
		req := kmsg.LeaveGroupRequest{Group: m.group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}}
		resp, err := req.RequestWith(ctx, m.client)
		if err != nil {
			return false, err
		}
		return false, kerr.ErrorForCode(resp.ErrorCode)
	}
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{m.topic}}
	// A member with an instance id needs no second request to learn its id.
	join := kmsg.JoinGroupRequest{Group: m.group, InstanceID: new("instance"), SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
	joined, err := join.RequestWith(ctx, m.client)
	if err != nil {
		return false, err
	}
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		return false, err
	}
	m.id = joined.MemberID
	own := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.topic, Partitions: []int32{0}}}}
	sync := kmsg.SyncGroupRequest{Group: m.group, Generation: joined.Generation, MemberID: m.id, InstanceID: join.InstanceID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: own.AppendTo(nil)}}}
	synced, err := sync.RequestWith(ctx, m.client)
	if err != nil {
		return false, err
	}
	return true, kerr.ErrorForCode(synced.ErrorCode)
}

func (m *member) consumer(ctx context.Context, leaves bool) (assigned bool, err error) {
	req := kmsg.ConsumerGroupHeartbeatRequest{Group: m.group, MemberID: m.id, MemberEpoch: m.heartbeat(leaves), RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{m.topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	resp, err := req.RequestWith(ctx, m.client)
	if err != nil {
		return false, err
	}
	m.epoch = resp.MemberEpoch
	return resp.Assignment != nil && len(resp.Assignment.Topics) > 0, kerr.ErrorForCode(resp.ErrorCode)
}

func (m *member) share(ctx context.Context, leaves bool) (assigned bool, err error) {
	req := kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: m.heartbeat(leaves), SubscribedTopicNames: []string{m.topic}}
	resp, err := req.RequestWith(ctx, m.client)
	if err != nil {
		return false, err
	}
	m.epoch = resp.MemberEpoch
	return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0, kerr.ErrorForCode(resp.ErrorCode)
}

func (m *member) streams(ctx context.Context, leaves bool) (assigned bool, err error) {
	req := kmsg.StreamsGroupHeartbeatRequest{Group: m.group, MemberID: m.id, MemberEpoch: m.heartbeat(leaves), RebalanceTimeoutMillis: 60_000}
	if req.MemberEpoch == 0 {
		none := []kmsg.TaskIDs{}
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = none, none, none
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{m.topic}}},
		}
	}
	resp, err := req.RequestWith(ctx, m.client.SeedBrokers()[0]) // franz-go does not route this request.
	if err != nil {
		return false, err
	}
	m.epoch = resp.MemberEpoch
	return len(resp.ActiveTasks) > 0, kerr.ErrorForCode(resp.ErrorCode)
}
