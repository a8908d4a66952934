package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
)

func streamsJoin(group string, s streams.Subtopology) *kmsg.StreamsGroupHeartbeatRequest {
	none := []kmsg.TaskIDs{}
	return &kmsg.StreamsGroupHeartbeatRequest{
		Group: group, MemberID: "m", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none, Topology: &streams.Topology{Subtopologies: []streams.Subtopology{s}},
	}
}

func TestInternalTopicsNeedCreateThroughEveryNode(t *testing.T) {
	f := newGroupFleet(t, 3)
	f.topic("in", 1, 2)
	f.loadGroups(t)
	listenerConns := f.connectToListeners(t)
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	needs := []need{{auth.Read, auth.Group}, {auth.Describe, auth.Topic}, {auth.Create, auth.Topic}}
	for i, d := range listenerConns {
		name := fmt.Sprint("changelog-", i)
		for _, granted := range []int{2, 3} {
			f.grant(auth.Wildcard, needs[:granted])
			body, _ := d.ask(1, streamsJoin("g", streams.Subtopology{SourceTopics: []string{"in"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: name}}}))
			resp := kmsg.StreamsGroupHeartbeatResponse{Version: 1}
			if err := resp.ReadFrom(body[1:]); err != nil {
				t.Fatal(err)
			}
			if resp.ErrorCode == kerr.NotCoordinator.Code && !strings.Contains(d.mode, "one address") {
				continue
			}
			refused, exists := strings.Contains(fmt.Sprint(resp.Status), "Unauthorized to CREATE"), d.node.b.env.Cluster.Image().Topics.At(name) != nil
			if may := granted == len(needs); refused == may || exists != may {
				t.Fatalf("%s, with Create: %t: the topic exists: %t: %+v", d, may, exists, resp)
			}
		}
	}
}
