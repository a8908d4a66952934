package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestStreamsGroupsFromTheCommandLine(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "in", "-p", "2")
	must(t, "", "topic", "create", "small", "-p", "1")
	must(t, "a\nb\nc\n", "produce", "in", "-p", "1")
	must(t, "", "group", "seek", "app", "-t", "in,small", "--to", "start", "--execute")
	must(t, "", "config", "alter", "group:app", "--set", "streams.initial.rebalance.delay.ms=0", "--set", "streams.rack.aware.assignment.tags=zone")
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, id := range []string{"a", "b"} {
		req := kmsg.StreamsGroupHeartbeatRequest{Group: "app", MemberID: id, ProcessID: &id, ActiveTasks: []kmsg.TaskIDs{},
			StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
			Topology: &streams.Topology{Subtopologies: []streams.Subtopology{{SubtopologyID: "0",
				SourceTopics: []string{"in", "small"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "in"}}}}},
			TaskOffsets:    []kmsg.TaskOffset{{SubtopologyID: "0", Partition: 1, Offset: 1}},
			TaskEndOffsets: []kmsg.TaskOffset{{SubtopologyID: "0", Partition: 1, Offset: 1<<63 - 1}}}
		if resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0]); err != nil || resp.ErrorCode != 0 {
			t.Fatal(resp, err)
		}
	}
	_, out, errs := chronik(t, "", "group", "describe", "app")
	for _, want := range []string{"streams group app:", "2 members, lag 3 status:", "tags: zone.",
		"0_0 active 0 kgo a 0_1 active 3 kgo a 0_1 warm-up 2 kgo b"} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%q is missing:\n%s%s", want, out, errs)
		}
	}
}
