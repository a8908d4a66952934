package conformance

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamsAPIs tests streams groups (KIP-1071).
func streamsAPIs() []api {
	return []api{
		{key: 88, min: 0, max: 1, cases: []testCase{
			{name: "members", play: withApp((*app).members)}, {name: "static", play: withApp((*app).static)},
			{name: "refused", play: withApp((*app).refused)}, {name: "topologies", play: withApp((*app).topologies)},
			{name: "offsets", from: 1, play: withApp((*app).offsets)},
		}},
		{key: 89, min: 0, max: 1, cases: []testCase{{name: "described", play: withApp((*app).described)}}},
	}
}

type (
	streamsBeat = kmsg.StreamsGroupHeartbeatRequest
	subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
)

// app is a streams group that assigns at once, and its input topic of two partitions.
type app struct {
	*scene
	in, id string
	node   int32
	epochs map[string]int32 // by member
}

func withApp(play func(a *app)) func(*scene) {
	return func(s *scene) {
		a := &app{s, s.name("in"), s.name("g"), s.coordinator(s.name("g")), map[string]int32{}}
		s.topic(a.in, 2)
		a.set("streams.initial.rebalance.delay.ms", "0")
		a.set("streams.assignment.interval.ms", "0")
		play(a)
	}
}

func (a *app) set(name, value string) {
	a.setGroup(a.id, name, &value)
	time.Sleep(a.waits.propagation)
}

// streamsJoin returns the join of a member that reads a topic.
func streamsJoin(group, member, topic string) *streamsBeat {
	req := owning(&streamsBeat{Group: group, MemberID: member, ProcessID: ptr("process"), RebalanceTimeoutMillis: 60_000})
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []subtopology{{SubtopologyID: "0", SourceTopics: []string{topic}}}}
	return req
}

func owning(req *streamsBeat, partitions ...int32) *streamsBeat {
	none := []kmsg.TaskIDs{}
	if req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = none, none, none; partitions != nil {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: partitions}}
	}
	return req
}

func (a *app) joining(member string) *streamsBeat { return streamsJoin(a.id, member, a.in) }
func (a *app) staying(member string) *streamsBeat { return a.inEpoch(member, a.epochs[member]) }

func (a *app) inEpoch(member string, epoch int32) *streamsBeat {
	return &streamsBeat{Group: a.id, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
}

func (a *app) tell(step string, req *streamsBeat) {
	if resp, ok := a.ask(step, a.coordinator(req.Group), req).(*kmsg.StreamsGroupHeartbeatResponse); ok && resp.ErrorCode == 0 {
		a.epochs[req.MemberID] = resp.MemberEpoch
	}
}

func (a *app) members() {
	a.tell("joins", a.joining("one"))
	a.tell("joins again", a.joining("one"))
	a.tell("confirms", owning(a.staying("one"), 0, 1))
	a.tell("owns an unknown task", owning(a.staying("one"), 0, 1, 2))
	a.tell("a later epoch", a.inEpoch("one", 9))
	a.tell("somebody unknown", a.inEpoch("nobody", 2))
	a.tell("somebody unknown leaves", a.inEpoch("nobody", -1))
	a.tell("a second member", a.joining("two"))
	a.tell("the first keeps one task", a.staying("one"))
	a.tell("the second waits", a.staying("two"))
	fatal := a.inEpoch("one", -1)
	fatal.ShutdownApplication = true
	a.tell("the first leaves with a shutdown", fatal)
	before := a.staying("two")
	a.tell("the second gets all", before)
	a.tell("the epoch before, with tasks", owning(a.inEpoch("two", before.MemberEpoch), 0, 1))
	a.tell("the epoch before, without", before)
	changed := streamsJoin(a.id, "three", a.in)
	changed.Topology.Subtopologies[0].SubtopologyID = "1"
	a.tell("another topology", changed)
	a.tell("the second leaves", a.inEpoch("two", -1))
	a.set("streams.rack.aware.assignment.tags", "zone")
	a.tell("joins without a tag", a.joining("one"))
	a.tell("leaves", a.inEpoch("one", -1))
	a.tell("a new topology in the empty group", changed)
}

func (a *app) static() {
	tell := func(step string, req *streamsBeat) {
		req.InstanceID = ptr("instance")
		a.tell(step, req)
	}
	tell("joins", a.joining("one"))
	tell("the instance is in use", a.joining("two"))
	tell("keeps its place", a.inEpoch("one", -2))
	tell("its successor", a.joining("two"))
	tell("is fenced", a.inEpoch("one", 2))
	tell("leaves for good", a.inEpoch("two", -1))
	tell("is unknown", a.inEpoch("two", 2))
}

func (a *app) refused() {
	for step, change := range map[string]func(r *streamsBeat){
		"no member":            func(r *streamsBeat) { r.MemberID = "" },
		"no group":             func(r *streamsBeat) { r.Group = "" },
		"an empty instance":    func(r *streamsBeat) { r.InstanceID = ptr("") },
		"an empty rack":        func(r *streamsBeat) { r.RackID = ptr("") },
		"no rebalance timeout": func(r *streamsBeat) { r.RebalanceTimeoutMillis = -1 },
		"no topology":          func(r *streamsBeat) { r.Topology = nil },
		"a late topology":      func(r *streamsBeat) { r.MemberEpoch = 2 },
		"a null list":          func(r *streamsBeat) { r.StandbyTasks = nil },
		"joins with tasks":     func(r *streamsBeat) { owning(r, 0) },
		"a classic group":      func(r *streamsBeat) { r.Group = a.name("classic"); a.join(r.Group, nil) },
		"a consumer group":     func(r *streamsBeat) { r.Group = a.name("consumer"); a.enter(r.Group, "one", a.in) },
	} {
		req := a.joining("one")
		change(req)
		a.tell(step, req)
	}
	for _, epoch := range []int32{-3, -2, -1, 2} {
		a.tell(fmt.Sprint("an unknown group in epoch ", epoch), a.inEpoch("one", epoch))
	}
	a.ask("at another broker", a.node%3+1, a.joining("one"))
}

func (a *app) topologies() {
	small, re := a.name("small"), a.name("re")
	a.topic(small, 1)
	for step, s := range map[string]subtopology{
		"a missing source":     {SourceTopics: []string{a.name("missing")}},
		"a reserved source":    {SourceTopics: []string{"__consumer_offsets"}},
		"a bad name":           {SourceTopics: []string{"a b"}},
		"a regular expression": {SourceTopicRegex: []string{".*"}},
		"no input":             {},
		"a cycle":              {RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: re}}, RepartitionSinkTopics: []string{re}},
		"an unwritten input":   {RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: re}}},
		"100,000 partitions":   {RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: a.name("huge"), NumPartitions: 100_000}}},
		"a fixed changelog":    {SourceTopics: []string{small}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: re, NumPartitions: 1}}},
		"a wrong changelog":    {SourceTopics: []string{a.in}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: small}}},
		"an unequal join": {SourceTopics: []string{a.in, small},
			CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{SourceTopics: []int16{0, 1}}}},
	} {
		req := streamsJoin(a.name(step), "one", "")
		req.Topology.Subtopologies[0] = s
		a.tell(step, req)
	}
	req := a.joining("one")
	req.Topology.Subtopologies[0].StateChangelogTopics = []kmsg.TopicInfo{{Topic: a.name("log")}}
	req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "here", Port: 80}
	a.tell("an endpoint and a new changelog", req)
	a.await(a.name("log"), 2)
	time.Sleep(a.waits.newTopic)
	a.tell("an endpoint with tasks", a.staying("one"))
}

func (a *app) offsets() {
	commit := func(step, member string, epoch int32, version int16) {
		a.show("a commit "+step, a.node, &kmsg.OffsetCommitRequest{Version: version, Group: a.id, MemberID: member, Generation: epoch,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: a.in, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5, LeaderEpoch: -1}}}}})
	}
	others := func(when string) {
		for _, req := range []kmsg.Request{
			at(enterOf(consumer{group: a.id, id: "other"}, a.in), 1), &kmsg.HeartbeatRequest{Version: 4, Group: a.id, MemberID: "one"},
			&kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{a.id}}, &kmsg.OffsetFetchRequest{Version: 7, Group: a.id},
			&kmsg.OffsetDeleteRequest{Group: a.id, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: a.in, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}},
			&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{a.id}}, at(joinOf(a.id, "", nil), 9),
		} {
			a.show(kmsg.NameForKey(req.Key())+when, a.node, req)
		}
	}
	commit("before the first member", "", -1, 9)
	a.tell("joins", a.joining("one"))
	a.tell("a second member", a.joining("two"))
	commit("for the task of another", "two", a.epochs["two"], 9)
	a.tell("the second leaves", a.inEpoch("two", -1))
	a.tell("a new epoch", a.staying("one"))
	for epoch := range int32(6) {
		commit(fmt.Sprint("in epoch ", epoch), "one", epoch, 9)
	}
	commit("of an old version", "one", a.epochs["one"], 8)
	commit("of an administrator", "", -1, 9)
	others(" with a member")
	a.tell("leaves", a.inEpoch("one", -1))
	others(" without members")
}

func (a *app) described() {
	describe := func(step, group string) {
		a.ask(step, a.coordinator(group), &kmsg.StreamsGroupDescribeRequest{
			Groups: []string{group}, IncludeAuthorizedOperations: true, IncludeTopologyDescription: true,
		})
	}
	describe("unknown", a.id)
	describe("without a name", "")
	a.join(a.name("classic"), nil)
	describe("a classic group", a.name("classic"))
	a.topic(a.name("log"), 2)
	time.Sleep(a.waits.newTopic)
	req := a.joining("one")
	req.Topology.Subtopologies[0].StateChangelogTopics = []kmsg.TopicInfo{
		{Topic: a.name("log"), Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}},
	}
	req.InstanceID, req.RackID, req.UserEndpoint = ptr("instance"), ptr("rack"), &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "here", Port: 80}
	req.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "a"}}
	req.TaskOffsets, req.TaskEndOffsets = []kmsg.TaskOffset{{SubtopologyID: "0", Offset: 3}}, []kmsg.TaskOffset{{SubtopologyID: "0", Offset: 4}}
	a.must(a.node, at(req, 1))
	describe("stable", a.id)
	a.ask("at another broker", a.node%3+1, &kmsg.StreamsGroupDescribeRequest{Groups: []string{a.id}})
	a.must(a.node, a.inEpoch("one", -1))
	describe("empty", a.id)
	waiting := a.name("waiting")
	a.must(a.coordinator(waiting), streamsJoin(waiting, "one", a.name("missing")))
	describe("not ready", waiting)
}

// streamsProbes ask about a group whose changelog the user may not create.
func streamsProbes() []probe {
	const changelog = "forbidden-changelog"
	join := func(s *scene, topic, group string) kmsg.Request {
		s.setGroup(group, "streams.initial.rebalance.delay.ms", ptr("0"))
		req := streamsJoin(group, "one", topic)
		req.Topology.Subtopologies[0].StateChangelogTopics = []kmsg.TopicInfo{{Topic: changelog}}
		return req
	}
	describe := func(s *scene, topic, group string) kmsg.Request {
		s.setGroup(group, "streams.initial.rebalance.delay.ms", ptr("0"))
		time.Sleep(s.waits.propagation)
		s.must(s.coordinator(group), streamsJoin(group, "one", topic))
		return &kmsg.StreamsGroupDescribeRequest{Groups: []string{group}, IncludeAuthorizedOperations: true}
	}
	grants := []grant{
		{op: mayDescribe, on: onGroup}, {op: mayRead, on: onGroup}, {op: mayDescribe, on: onTopic},
		{mayDescribe, onTopic, changelog}, {op: mayRead, on: onTopic},
	}
	return []probe{
		{key: 88, min: 0, max: 1, at: coordinatorOf, grants: grants, request: join},
		{key: 89, min: 0, max: 1, at: coordinatorOf, grants: grants[:3], request: describe},
	}
}
