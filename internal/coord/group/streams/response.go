package streams

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Answer is the outcome of a heartbeat. Apart from Status, its lists must not be changed.
type Answer struct {
	kmsg.StreamsGroupHeartbeatResponse
	// Create has the missing internal topics, which the caller creates if the member is authorized to create them.
	Create []kmsg.TopicInfo
	// Measure has warm-ups whose end offsets the caller looks up for Group.Measured.
	Measure []Changelogs
	// Stepped says that the member has made a reconciliation step, so any earlier revocation has ended.
	Stepped bool
}

// Answer moves the sender of a heartbeat towards its target, and returns the heartbeat's response.
func (g *Group) Answer(ch *consumer.Change, env *Env, hb *Heartbeat) (a Answer, err error) {
	id := hb.MemberID
	if !g.Has(id) { // Another heartbeat of the change has replaced it.
		return a, consumer.UnknownMember(g.id, id)
	}

	old := g.current[id]
	a.Stepped = g.reconcile(ch, hb)
	c := g.current[id]
	a.MemberID = id
	a.MemberEpoch = c.epoch
	a.Create = g.layout.create
	a.Status = g.memberStatuses(env, hb)

	a.HeartbeatIntervalMillis = int32(g.interval(env, c).Milliseconds())
	a.TaskOffsetIntervalMillis = int32(env.OffsetInterval.Milliseconds())
	a.AcceptableRecoveryLag = env.AcceptableLag
	if c.warming {
		a.Measure = g.unmeasured(id)
		a.TaskOffsetIntervalMillis = min(a.TaskOffsetIntervalMillis, a.HeartbeatIntervalMillis)
	}

	// A member that owns other tasks than it should may have missed a response, and gets its tasks again.
	sendTasks := hb.MemberEpoch == 0 ||
		(a.Stepped && !maps.Equal(old.assigned, c.assigned)) ||
		(hb.owned != nil && !maps.Equal(hb.owned, c.assigned))
	if sendTasks {
		a.ActiveTasks = c.assigned.list(active)
		a.StandbyTasks = c.assigned.list(standby)
		a.WarmupTasks = c.assigned.list(warmup)
	}

	if e := g.endpoints; e == nil || (e.stale && !e.recent) {
		g.endpoints = listEndpoints(g)
	}
	a.EndpointInformationEpoch = g.endpoints.epoch
	if a.EndpointInformationEpoch != hb.EndpointInformationEpoch {
		a.PartitionsByUserEndpoint = g.endpoints.list
	}
	return a, nil
}

// memberStatuses returns the statuses for the sender of a heartbeat: the group's and its own.
func (g *Group) memberStatuses(env *Env, hb *Heartbeat) []Status {
	m := g.members[hb.MemberID]
	all := g.statuses(env)
	if s := m.staleTopology(g.topology.Epoch); s != nil {
		all = slices.Insert(all, 0, *s)
	}
	if s := m.missingTags(env); s != nil && hb.Version >= 1 {
		all = append(all, *s)
	}
	return all
}

// statuses returns the statuses that apply to all members. The result is never nil, because the Java client would then
// keep its old statuses.
func (g *Group) statuses(env *Env) []Status {
	all := []Status{}
	if env.Now < g.delayUntil {
		all = append(all, *status(StatusDelayed, "Assignment delayed due to the configured initial rebalance delay."))
	}
	if g.layout.problem != nil {
		all = append(all, *g.layout.problem)
	}
	if g.shutdownBy != "" {
		all = append(all, *status(StatusShutdown,
			"Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", g.shutdownBy))
	}
	return all
}

// staleTopology returns the status of a member whose topology is older than the group's, or nil.
func (m member) staleTopology(groupEpoch int32) *Status {
	if m.topologyEpoch >= groupEpoch {
		return nil
	}
	return status(StatusStaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.",
		m.topologyEpoch, groupEpoch)
}

// missingTags returns the status of a member that lacks some of Settings.Tags, or nil.
func (m member) missingTags(env *Env) *Status {
	missing := slices.DeleteFunc(slices.Clone(env.Tags), func(key string) bool {
		_, has := m.tags[key]
		return has
	})
	if len(missing) == 0 {
		return nil
	}
	return status(StatusMissingTags, "Client %.200q lacks tags of streams.rack.aware.assignment.tags: %s.",
		m.clientID, abbreviate(missing))
}

// interval returns the time until a member's next heartbeat. A reassigned task is stalled until its
// new owner's next heartbeat, so the full configured interval applies only to members that expect no
// assignment change.
func (g *Group) interval(env *Env, c current) time.Duration {
	const (
		urgent    = 100 * time.Millisecond
		eager     = 500 * time.Millisecond
		perMember = 10 * time.Millisecond // limits a stable group to 100 heartbeats a second
	)

	wait := env.HeartbeatInterval
	paced := perMember * time.Duration(len(g.members))
	switch {
	case g.layout.problem != nil:
		// The interval stays as configured. The Java client waits two intervals for source topics to appear.
	case env.Now < g.delayUntil:
		wait = min(eager, g.delayUntil-env.Now+time.Millisecond)
	case c.state == unreleased: // Its task may be stalled already.
		wait = min(max(urgent, paced), eager)
	case c.warming:
		wait = eager
	case g.multiProcess: // Another process may leave.
		wait = max(wait/5, eager, paced)
	}
	return min(wait, env.HeartbeatInterval)
}
