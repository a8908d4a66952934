package conformance

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareAPIs tests share groups (KIP-932). This file has the requests to their coordinators, and
// script_share_records.go those to the leaders of partitions.
func shareAPIs() []api {
	return []api{
		{key: 76, min: 1, max: 1, cases: shareHeartbeatCases()},
		{key: 77, min: 1, max: 1, cases: shareDescribeCases()},
		{key: 78, min: 1, max: 2, cases: slices.Concat(shareSessionCases(), deliveryCases(), ackCases((*worker).emptyFetch))},
		{key: 79, min: 1, max: 2, cases: slices.Concat(shareAcknowledgeCases(), ackCases((*worker).shareAcknowledge))},
		{key: 90, min: 0, max: 1, cases: describeStartsCases()},
		{key: 91, min: 0, max: 0, cases: alterStartsCases()},
		{key: 92, min: 0, max: 0, cases: deleteStartsCases()},
	}
}

// queue is a topic of one partition, and a share group that reads it from its first record on. The
// group has the member "one".
type queue struct {
	*scene
	jobs, id   string // the topic and the group
	node, lead int32  // the coordinator and the leader
	epoch      int32  // of the member
}

// withQueue plays a case with a new queue, whose group has these pairs of configs and values.
func withQueue(play func(q *queue), configs ...string) func(*scene) {
	return func(s *scene) {
		s.topic(s.name("t"), 1)
		play(s.queue(s.name("t"), s.name("g"), configs...))
	}
}

func (s *scene) queue(topic, group string, configs ...string) *queue {
	q := &queue{scene: s, jobs: topic, id: group, node: s.coordinator(group)}
	q.lead, _ = s.leader(topic, 0)
	for c := range slices.Chunk(slices.Concat(configs, []string{"share.auto.offset.reset", "earliest"}), 2) {
		s.setGroup(group, c[0], &c[1])
	}
	time.Sleep(s.waits.propagation)
	until(func() bool {
		resp := s.must(q.node, shareBeat(group, "one", q.epoch, topic)).(*kmsg.ShareGroupHeartbeatResponse)
		q.epoch = resp.MemberEpoch
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})
	return q
}

func (q *queue) leave() { q.must(q.node, shareBeat(q.id, "one", -1)) }

func shareBeat(group, member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

// show is ask for a request of another API, which keeps its version.
func (s *scene) show(step string, node int32, req kmsg.Request) {
	s.record(step, s.normalize(s.must(node, req)))
}

// misdirected sends a request about groups that are no share groups, and to a wrong broker.
func (q *queue) misdirected(of func(group string) kmsg.Request) {
	q.ask("at another broker", q.node%3+1, of(q.id))
	q.ask("an unknown group", q.coordinator(q.name("unknown")), of(q.name("unknown")))
	q.ask("a group without a name", q.coordinator(""), of(""))
	q.ask("a classic group", q.join(q.name("classic"), nil).node, of(q.name("classic")))
	q.ask("a consumer group", q.enter(q.name("consumer"), "one", q.jobs).node, of(q.name("consumer")))
}

func shareHeartbeatCases() []testCase {
	return []testCase{
		{name: "members", play: withQueue(func(q *queue) {
			beat := func(step, member string, epoch int32, topics ...string) {
				q.ask(step, q.node, shareBeat(q.id, member, epoch, topics...))
			}
			beat("beats", "one", q.epoch)
			beat("tells everything", "one", q.epoch, q.jobs)
			beat("beats with the epoch before", "one", q.epoch-1)
			beat("beats with a later epoch", "one", q.epoch+5)
			beat("joins again", "one", 0, q.jobs)
			beat("somebody unknown", "nobody", q.epoch)
			beat("somebody unknown leaves", "nobody", -1)
			time.Sleep(q.waits.assignment) // Kafka assigns once a second
			beat("a second member", "two", 0, q.jobs)
			beat("the first hears of it", "one", q.epoch)
			time.Sleep(q.waits.assignment)
			beat("a topic that does not exist", "three", 0, q.name("missing"))
			beat("leaves", "one", -1)
			beat("leaves again", "one", -1)
			beat("beats after it has left", "one", q.epoch)
		})},
		{name: "refused", play: withQueue(func(q *queue) {
			q.ask("no member", q.node, shareBeat(q.id, "", 0, q.jobs))
			q.ask("null topics", q.node, shareBeat(q.id, "two", 0))
			q.ask("no topics", q.node, shareBeat(q.id, "two", 0, []string{}...))
			q.ask("epoch -2", q.node, shareBeat(q.id, "one", -2))
			req := shareBeat(q.id, "two", 0, q.jobs)
			req.RackID = ptr("")
			q.ask("an empty rack", q.node, req)
			none := q.name("none")
			q.ask("beats in an unknown group", q.coordinator(none), shareBeat(none, "one", 3))
			q.ask("leaves an unknown group", q.coordinator(none), shareBeat(none, "one", -1))
			q.misdirected(func(group string) kmsg.Request { return shareBeat(group, "two", 0, q.jobs) })
		})},
		{name: "full", play: withQueue(func(q *queue) {
			for i := range 199 {
				q.must(q.node, shareBeat(q.id, fmt.Sprint(i), 0, q.name("missing")))
			}
			q.ask("member 201", q.node, shareBeat(q.id, "two", 0, q.jobs))
		})},
		{name: "requests of other types of groups", play: withQueue(func(q *queue) {
			deletion := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{q.id}}
			q.show("DeleteGroups with a member", q.node, deletion)
			q.leave()
			for _, req := range []kmsg.Request{
				at(joinOf(q.id, "", nil), 9), at(enterOf(consumer{group: q.id, id: "two"}, q.jobs), 1),
				&kmsg.HeartbeatRequest{Version: 4, Group: q.id, MemberID: "one"},
				&kmsg.SyncGroupRequest{Version: 4, Group: q.id, MemberID: "one"},
				&kmsg.LeaveGroupRequest{Version: 2, Group: q.id, MemberID: "one"},
				&kmsg.OffsetCommitRequest{Version: 9, Group: q.id, Generation: -1,
					Topics: []kmsg.OffsetCommitRequestTopic{{Topic: q.jobs, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}}},
				&kmsg.OffsetFetchRequest{Version: 7, Group: q.id}, &kmsg.OffsetDeleteRequest{Group: q.id},
				&kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{q.id}},
				&kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{q.id}}, deletion, startsOf(q.id),
			} {
				q.show(kmsg.NameForKey(req.Key()), q.node, req)
			}
		})},
	}
}

func shareDescribeOf(group string) kmsg.Request {
	return &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{group}, IncludeAuthorizedOperations: true}
}

func shareDescribeCases() []testCase {
	return []testCase{{name: "groups", play: withQueue(func(q *queue) {
		q.ask("with a member", q.node, shareDescribeOf(q.id))
		q.ask("no groups", q.node, &kmsg.ShareGroupDescribeRequest{})
		listed := q.must(q.node, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"Share"}}).(*kmsg.ListGroupsResponse)
		listed.Groups = slices.DeleteFunc(listed.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group != q.id })
		q.record("listed", q.normalize(listed))
		q.leave()
		q.ask("empty", q.node, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{q.id}})
		q.misdirected(shareDescribeOf)
	})}}
}

// startsOf asks for a group's start in partition 0 of some topics, or for all its starts.
func startsOf(group string, topics ...string) *kmsg.DescribeShareGroupOffsetsRequest {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, t := range topics {
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

func describeStartsCases() []testCase {
	return []testCase{{name: "starts", play: withQueue(func(q *queue) {
		q.ask("before the first fetch", q.node, startsOf(q.id))
		w := q.holding(5)
		w.send(w.shareAcknowledge(acked(0, 0, accept), acked(2, 2, reject), acked(3, 3, release)))
		q.ask("all topics", q.node, startsOf(q.id))
		q.ask("one topic", q.node, startsOf(q.id, q.jobs))
		q.ask("a topic that does not exist", q.node, startsOf(q.id, q.name("missing")))
		q.topic(q.name("unread"), 1)
		time.Sleep(q.waits.newTopic)
		q.ask("a topic that it does not read", q.node, startsOf(q.id, q.name("unread")))
		req := startsOf(q.id, q.jobs)
		req.Groups[0].Topics[0].Partitions[0] = 7
		q.ask("a partition that does not exist", q.node, req)
		req.Groups[0].Topics = req.Groups[0].Topics[:0]
		q.ask("no topics", q.node, req)
		q.ask("no groups", q.node, &kmsg.DescribeShareGroupOffsetsRequest{})
		q.misdirected(func(group string) kmsg.Request { return startsOf(group) })
	})}}
}

func alterStart(group, topic string, partition int32, start int64) kmsg.Request {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic,
		Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: start}}}}}
}

func alterStartsCases() []testCase {
	return []testCase{{name: "starts", play: withQueue(func(q *queue) {
		q.add(5)
		q.ask("with a member", q.node, alterStart(q.id, q.jobs, 0, 2))
		q.leave()
		for _, start := range []int64{4, 100, 2} {
			q.ask(fmt.Sprint("to ", start), q.node, alterStart(q.id, q.jobs, 0, start))
			q.show(fmt.Sprint("described at ", start), q.node, startsOf(q.id))
		}
		q.show("fetched", q.lead, q.worker("one").waitingFetch())
		q.ask("to -1", q.node, alterStart(q.id, q.jobs, 0, -1))
		q.ask("a topic that does not exist", q.node, alterStart(q.id, q.name("missing"), 0, 0))
		q.ask("a partition that does not exist", q.node, alterStart(q.id, q.jobs, 7, 0))
		q.ask("no topics", q.node, &kmsg.AlterShareGroupOffsetsRequest{GroupID: q.id})
		q.misdirected(func(group string) kmsg.Request { return alterStart(group, q.jobs, 0, 1) })
	})}}
}

func deleteStarts(group, topic string) kmsg.Request {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
}

func deleteStartsCases() []testCase {
	return []testCase{{name: "starts", play: withQueue(func(q *queue) {
		q.ask("with a member", q.node, deleteStarts(q.id, q.jobs))
		q.leave()
		q.ask("a topic that does not exist", q.node, deleteStarts(q.id, q.name("missing")))
		q.ask("no topics", q.node, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: q.id})
		q.ask("deleted", q.node, deleteStarts(q.id, q.jobs))
		q.ask("again", q.node, deleteStarts(q.id, q.jobs))
		q.show("described", q.node, startsOf(q.id))
		q.misdirected(func(group string) kmsg.Request { return deleteStarts(group, q.jobs) })
	})}}
}

// shareProbes has the requests about share groups for the script of permissions.
func shareProbes() []probe {
	grants := []grant{
		{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}, {op: mayDelete, on: onGroup},
		{op: mayDescribe, on: onTopic}, {op: mayRead, on: onTopic},
	}
	of := func(key, min, max int16, at place3, prepare func(*queue), request func(*queue) kmsg.Request) probe {
		var q *queue
		return probe{key: key, min: min, max: max, at: at, grants: grants, request: func(s *scene, topic, group string) kmsg.Request {
			if q == nil || q.scene != s {
				q = s.queue(topic, group)
				prepare(q)
			}
			return request(q)
		}}
	}
	nothing := func(*queue) {}
	started := func(q *queue) {
		q.leave()
		q.must(q.node, alterStart(q.id, q.jobs, 0, 0))
	}
	return []probe{
		of(76, 1, 1, coordinatorOf, nothing, func(q *queue) kmsg.Request { return shareBeat(q.id, "one", q.epoch, q.jobs) }),
		of(77, 1, 1, coordinatorOf, nothing, func(q *queue) kmsg.Request { return shareDescribeOf(q.id) }),
		of(78, 1, 2, leaderOf, nothing, func(q *queue) kmsg.Request { return q.worker("one").waitingFetch() }),
		of(79, 1, 2, leaderOf, func(q *queue) { q.must(q.lead, q.worker("one").waitingFetch()) }, func(q *queue) kmsg.Request {
			w := q.worker("two")
			w.send(w.emptyFetch())
			return w.shareAcknowledge(acked(0, 0, accept))
		}),
		of(90, 0, 1, coordinatorOf, started, func(q *queue) kmsg.Request { return startsOf(q.id, q.jobs) }),
		of(90, 0, 1, coordinatorOf, started, func(q *queue) kmsg.Request { return startsOf(q.id) }),
		of(91, 0, 0, coordinatorOf, started, func(q *queue) kmsg.Request { return alterStart(q.id, q.jobs, 0, 1) }),
		of(92, 0, 0, coordinatorOf, started, func(q *queue) kmsg.Request { return deleteStarts(q.id, q.jobs) }),
	}
}
