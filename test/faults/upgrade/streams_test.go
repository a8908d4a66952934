package upgrade

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	clicksTopic = "clicks"
	clicksTasks = 4
)

// streamsGroup is an application of Kafka Streams with a store. Its members send heartbeats only
// while the test works with them.
type streamsGroup struct {
	Name    string
	Members []*streamsMember
}

type streamsMember struct {
	ID    string
	Epoch int32
	Tasks []int32 // the active ones, in order
}

// createStreams returns groups of one member. They are several, so that nodes of both releases
// coordinate some.
func (c *cluster) createStreams() (groups []*streamsGroup) {
	c.t.Helper()
	c.create(clicksTopic, clicksTasks)
	for i := range 3 {
		g := &streamsGroup{Name: fmt.Sprint("counter-", i), Members: []*streamsMember{{ID: "member-0"}}}
		c.chronik("", "config", "alter", "group:"+g.Name, "--set", "streams.num.warmup.replicas=0")
		g.settle(c)
		groups = append(groups, g)
	}
	return groups
}

// heartbeat sends a member's heartbeat, and follows the answer. A member that the group does not
// know, or knows with another epoch, ends the test.
func (g *streamsGroup) heartbeat(ctx context.Context, c *cluster, m *streamsMember) error {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.ProcessID = g.Name, m.ID, m.Epoch, &m.ID
	req.RebalanceTimeoutMillis = int32(bound.Milliseconds())
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	req.TaskOffsets, req.TaskEndOffsets = []kmsg.TaskOffset{}, []kmsg.TaskOffset{}
	if len(m.Tasks) > 0 {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: m.Tasks}}
	}
	if m.Epoch == 0 {
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
			SubtopologyID:        "0",
			SourceTopics:         []string{clicksTopic},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: g.Name + "-counts-changelog"}},
		}}}
	}
	coordinator := c.admin.FindGroupCoordinators(ctx, g.Name)[g.Name]
	if coordinator.Err != nil {
		return coordinator.Err
	}
	res, err := req.RequestWith(ctx, c.client.Broker(int(coordinator.NodeID)))
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(res.ErrorCode); kerr.IsRetriable(err) {
		return err
	} else if err != nil {
		c.t.Fatalf("%s: %+v of %s is refused: %v: %s", c.versions(), *m, g.Name, err, deref(res.ErrorMessage))
	}
	m.Epoch = res.MemberEpoch
	if res.ActiveTasks != nil {
		m.Tasks = nil
		for _, ids := range res.ActiveTasks {
			m.Tasks = append(m.Tasks, ids.Partitions...)
		}
		slices.Sort(m.Tasks)
	}
	return nil
}

// settle sends heartbeats until the members have one epoch, and equal shares of all tasks.
func (g *streamsGroup) settle(c *cluster) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%s: the members of %s share the tasks", c.versions(), g.Name), func(ctx context.Context) error {
		for _, m := range g.Members {
			if err := g.heartbeat(ctx, c, m); err != nil {
				return err
			}
		}
		var owned []int32
		for _, m := range g.Members {
			if m.Epoch != g.Members[0].Epoch || len(m.Tasks) != clicksTasks/len(g.Members) {
				return fmt.Errorf("a member is %+v, and the first one %+v", *m, *g.Members[0])
			}
			owned = append(owned, m.Tasks...)
		}
		if slices.Sort(owned); len(slices.Compact(owned)) != clicksTasks {
			c.t.Fatalf("%s: two members of %s have the same task", c.versions(), g.Name)
		}
		return nil
	})
}

// check fails the test unless every member still has its epoch and its tasks.
func (g *streamsGroup) check(c *cluster) {
	c.t.Helper()
	for _, m := range g.Members {
		before := *m
		c.eventually("a heartbeat in "+g.Name, func(ctx context.Context) error { return g.heartbeat(ctx, c, m) })
		if m.Epoch != before.Epoch || !slices.Equal(m.Tasks, before.Tasks) {
			c.t.Fatalf("%s: a member of %s was %+v, and is %+v", c.versions(), g.Name, before, *m)
		}
	}
}

// replaceMember lets the older one of two members leave, and a new one join.
func (g *streamsGroup) replaceMember(c *cluster, step int) {
	c.t.Helper()
	if len(g.Members) == 2 {
		leaving := &streamsMember{ID: g.Members[0].ID, Epoch: -1}
		c.eventually("a member leaves "+g.Name, func(ctx context.Context) error { return g.heartbeat(ctx, c, leaving) })
		g.Members = g.Members[1:]
	}
	g.Members = append(g.Members, &streamsMember{ID: fmt.Sprint("member-", step)})
	g.settle(c)
}
