package streams

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

var (
	// ErrUnconfirmed means that topics seem missing or wrong, which would stop the application. The
	// caller brings its metadata up to date, and repeats the heartbeat with Confirmed.
	ErrUnconfirmed = errors.New("the metadata may be out of date")
	// ErrOffsetsWanted makes a member repeat its offsets and tasks (COORDINATOR_LOAD_IN_PROGRESS).
	ErrOffsetsWanted = errors.New("the coordinator does not know the member's offsets or tasks yet")
)

// away is the epoch of a static member that has left temporarily and keeps its membership.
const away = -2

// Heartbeat is a member's request. Epoch 0 joins, and a negative epoch leaves. A null field is unchanged.
type Heartbeat struct {
	*kmsg.StreamsGroupHeartbeatRequest
	ClientID, ClientHost string
	// Confirmed says that Env.Topics has every change from before the request.
	Confirmed bool

	// Check sets these.
	owned    tasks
	topology []byte
	shape    uint64
}

// Check returns an error for a heartbeat that no group would accept. It needs no lock.
func (hb *Heartbeat) Check() error {
	if err := cmp.Or(hb.checkIDs(), hb.checkFields(), hb.checkSizes()); err != nil {
		return err
	}

	joins := hb.MemberEpoch == 0
	if hb.owned = ownedBy(hb); !joins {
		return nil
	}
	if hb.topology = encodeTopology(hb.Topology); len(hb.topology) > maxTopology {
		return fmt.Errorf("%w: it has %d bytes, and %d are allowed", ErrInvalidTopology, len(hb.topology), maxTopology)
	}
	if err := checkTopology(hb.Topology); err != nil {
		return err
	}
	hb.shape = shape(hb.Topology)
	return nil
}

// checkIDs returns an error if an id is blank.
func (hb *Heartbeat) checkIDs() error {
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	switch {
	case blank(&hb.MemberID):
		return consumer.EmptyField("MemberId")
	case blank(&hb.Group):
		return consumer.EmptyField("GroupId")
	case blank(hb.InstanceID):
		return consumer.EmptyField("InstanceId")
	case blank(hb.RackID):
		return consumer.EmptyField("RackId")
	}
	return nil
}

// checkFields returns an error if the heartbeat's fields do not fit its epoch, or each other.
func (hb *Heartbeat) checkFields() error {
	joins := hb.MemberEpoch == 0
	emptyList := func(list []kmsg.TaskIDs) bool { return list != nil && len(list) == 0 }
	switch {
	case hb.MemberEpoch < away:
		return consumer.Invalid("MemberEpoch is %d, but must be greater than or equal to -2.", hb.MemberEpoch)
	case hb.MemberEpoch == away && hb.InstanceID == nil:
		return consumer.Invalid("InstanceId can't be null.")
	case joins && hb.RebalanceTimeoutMillis < 0:
		return consumer.Invalid("RebalanceTimeoutMs must be provided in first request.")
	case joins && !emptyList(hb.ActiveTasks):
		return consumer.Invalid("ActiveTasks must be empty when (re-)joining.")
	case joins && !emptyList(hb.StandbyTasks):
		return consumer.Invalid("StandbyTasks must be empty when (re-)joining.")
	case joins && !emptyList(hb.WarmupTasks):
		return consumer.Invalid("WarmupTasks must be empty when (re-)joining.")
	case joins && hb.Topology == nil:
		return consumer.Invalid("Topology must be non-null when (re-)joining.")
	case (hb.ActiveTasks == nil) != (hb.StandbyTasks == nil) || (hb.ActiveTasks == nil) != (hb.WarmupTasks == nil):
		return consumer.Invalid("If one task-type is non-null, all must be non-null.")
	case !joins && hb.Topology != nil:
		return consumer.Invalid("Topology can only be provided when (re-)joining.")
	}
	return nil
}

// checkSizes returns an error if the heartbeat exceeds a limit.
func (hb *Heartbeat) checkSizes() error {
	var listed, longest int
	for _, ids := range slices.Concat(hb.ActiveTasks, hb.StandbyTasks, hb.WarmupTasks) {
		listed += len(ids.Partitions)
		longest = max(longest, len(ids.SubtopologyID))
	}

	long := func(s *string) bool { return s != nil && len(*s) > consumer.MaxName }
	switch {
	case len(hb.Group) > math.MaxInt16 || long(&hb.MemberID) || long(hb.InstanceID) || long(hb.RackID):
		return consumer.Invalid("GroupId, MemberId, InstanceId or RackId is too long.")
	case hb.oversized():
		return consumer.Invalid("ProcessId, UserEndpoint or ClientTags are too long.")
	case max(listed, len(hb.TaskOffsets), len(hb.TaskEndOffsets)) > maxTasks || longest > consumer.MaxName:
		return consumer.Invalid("The heartbeat lists tasks that no group can have.")
	}
	return nil
}

// oversized reports whether the process id, endpoint and tags are too large. The limit bounds the member's record,
// which is encoded again for each of its heartbeats.
func (hb *Heartbeat) oversized() bool {
	n := len(*cmp.Or(hb.ProcessID, new(string)))
	if hb.UserEndpoint != nil {
		n += len(hb.UserEndpoint.Host)
	}
	for _, t := range hb.ClientTags {
		n += 32 + len(t.Key) + len(t.Value)
	}
	return n > 4<<10
}

// maxTopology is the largest record of a topology, in bytes.
const maxTopology = 4 << 20

// Begin handles a heartbeat that has passed Check. Unless it fails, Settle follows, and then
// Answer if the member stays.
func (g *Group) Begin(ch *consumer.Change, env *Env, hb *Heartbeat) error {
	id, joins := hb.MemberID, hb.MemberEpoch == 0
	if err := g.identify(hb); err != nil {
		return err
	}
	wasEmpty, first := len(g.members) == 0, joins && g.allAway("")
	if hb.MemberEpoch < 0 {
		g.leave(ch, hb)
	} else if err := ch.Try(func() error { return g.admit(ch, env, hb) }); err != nil {
		return err
	} else if g.note(env, hb); g.mustAsk(id) || g.mustRepeat(hb) {
		return ErrOffsetsWanted
	}
	if wasEmpty {
		g.delayUntil = env.Now + env.InitialDelay
	}
	if first {
		g.shutdownBy = ""
	}
	if hb.ShutdownApplication {
		g.shutdownBy = cmp.Or(g.shutdownBy, id)
	}
	return nil
}

// allAway reports whether all members, except the one whose id is but, are static members that have left temporarily.
func (g *Group) allAway(but string) bool {
	for id := range g.members {
		if id != but && g.current[id].epoch != away {
			return false
		}
	}
	return true
}

// identify checks the ids and the epoch of a heartbeat.
func (g *Group) identify(hb *Heartbeat) error {
	id, joins := hb.MemberID, hb.MemberEpoch == 0
	if hb.InstanceID != nil {
		switch holder := g.statics[*hb.InstanceID]; {
		case holder == id, joins && (holder == "" || g.current[holder].epoch == away):
		case joins:
			return consumer.UnreleasedInstance(id, *hb.InstanceID, holder)
		case holder == "":
			return consumer.UnknownInstance(*hb.InstanceID)
		default:
			return consumer.FencedInstance(id, *hb.InstanceID, holder)
		}
	}
	if !joins && !g.Has(id) {
		return consumer.UnknownMember(g.id, id)
	}
	c := g.current[id]
	if hb.MemberEpoch <= 0 || hb.MemberEpoch == c.epoch {
		return nil
	}
	// The member may have missed the answer with its epoch.
	beyond := func(t task, r role) bool { return c.role(t) == none || r == active && c.role(t) != active }
	if hb.MemberEpoch != c.previous || c.epoch == away || hb.owned == nil || hb.owned.some(beyond) {
		return consumer.FencedEpoch("streams", hb.MemberEpoch, c.epoch)
	}
	return nil
}

func (g *Group) leave(ch *consumer.Change, hb *Heartbeat) {
	if hb.MemberEpoch != away {
		g.Remove(ch, hb.MemberID)
		return
	}
	c := g.current[hb.MemberID]
	c.epoch, c.state, c.revoking = away, stable, nil
	g.put(ch, kindCurrent, hb.MemberID, c.encode())
}

// admit adds or updates a member, and checks its tasks against the layout.
func (g *Group) admit(ch *consumer.Change, env *Env, hb *Heartbeat) error {
	id, size, bytes, described := hb.MemberID, len(g.members), g.Bytes(), g.described
	switch m := g.members[id]; {
	case hb.MemberEpoch == 0:
		if err := g.adopt(ch, hb); err != nil {
			return err
		}
		g.join(ch, hb)
	case hb.ProcessID != nil && *hb.ProcessID != m.process:
		return fmt.Errorf("%w: a member can't change its process id without joining again", consumer.ErrInvalidRequest)
	default:
		g.put(ch, kindMember, id, m.updated(hb).encode())
	}
	l := g.refresh(env.Topics)
	if g.described > described && g.described > env.MaxDescribed {
		return fmt.Errorf("%w: its topology and members are too large", consumer.ErrGroupFull)
	}
	if g.described > described && g.Bytes() > max(bytes, env.MaxBytes) {
		return consumer.ErrNoMemory
	}
	if len(g.members) > max(size, env.MaxSize) {
		return consumer.GroupFull("streams", env.MaxSize)
	}
	if most := maxPairs / max(l.total, 1); len(g.members) > max(size, most) {
		return fmt.Errorf("%w: with %d tasks it takes %d members", consumer.ErrGroupFull, l.total, most)
	}
	if (l.problem != nil || l.shrunk) && !hb.Confirmed {
		return ErrUnconfirmed
	}
	l.shrunk = false
	if c := g.current[id]; l.problem == nil && hb.owned.some(func(t task, _ role) bool { return !l.has(t) && c.role(t) == none }) {
		return fmt.Errorf("%w: the member owns a task that the topology does not have", consumer.ErrInvalidRequest)
	}
	return nil
}

// adopt makes a joining member's topology the group's topology, unless other members run a topology of another shape.
// So the member that joined last decides the configs of missing internal topics. A member whose topology differs only
// by an earlier epoch may join running members, and gets StatusStaleTopology.
func (g *Group) adopt(ch *consumer.Change, hb *Heartbeat) error {
	if hb.shape != g.shape {
		othersRun := !g.allAway(hb.MemberID)
		sameTasks := hb.shape-uint64(hb.Topology.Epoch) == g.shape-uint64(g.topology.Epoch) // A shape includes the epoch.
		if othersRun && sameTasks && hb.Topology.Epoch < g.topology.Epoch {
			return nil
		}
		if othersRun {
			return consumer.Invalid("Topology updates are not supported yet. " +
				"The group's members run another topology; stop them all first.")
		}
		for _, id := range g.Members() {
			g.Remove(ch, id)
		}
	}
	g.put(ch, kindTopology, "", hb.topology)
	return nil
}

// join adds a member. It inherits the tasks of its predecessor in the same process, which is the
// member itself or the static member with its instance id.
func (g *Group) join(ch *consumer.Change, hb *Heartbeat) {
	id, old := hb.MemberID, hb.MemberID
	if hb.InstanceID != nil {
		old = cmp.Or(g.statics[*hb.InstanceID], id)
	}
	m := member{instance: hb.InstanceID, process: *cmp.Or(hb.ProcessID, new(string)), topologyEpoch: hb.Topology.Epoch}.updated(hb)
	target, assigned := g.values[Key{kindTarget, old}], g.values[Key{kindCurrent, old}]
	if g.members[old].process != m.process {
		target, assigned = nil, nil
	}
	if old != id {
		g.Remove(ch, old)
	}
	g.put(ch, kindMember, id, m.encode())
	g.put(ch, kindTarget, id, target)
	g.put(ch, kindCurrent, id, assigned)
}

// updated returns the member with the fields that a heartbeat has.
func (m member) updated(hb *Heartbeat) member {
	m.clientID, m.clientHost, m.warmsUp = hb.ClientID, hb.ClientHost, hb.Version >= 1
	m.rack, m.endpoint = cmp.Or(hb.RackID, m.rack), cmp.Or((*kmsg.Endpoint)(hb.UserEndpoint), m.endpoint)
	if hb.RebalanceTimeoutMillis >= 0 {
		m.rebalanceTimeout = hb.RebalanceTimeoutMillis
	}
	if hb.ClientTags != nil {
		m.tags = map[string]string{}
		for _, t := range hb.ClientTags {
			m.tags[t.Key] = t.Value
		}
	}
	return m
}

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
	a.Create, a.Stepped = g.layout.create, g.reconcile(ch, hb)
	c := g.current[id]
	a.MemberID, a.MemberEpoch, a.Status = id, c.epoch, g.statuses(env)
	if s := g.members[id].staleTopology(g.topology.Epoch); s != nil {
		a.Status = slices.Insert(a.Status, 0, *s)
	}
	a.HeartbeatIntervalMillis = int32(g.interval(env, c).Milliseconds())
	a.TaskOffsetIntervalMillis, a.AcceptableRecoveryLag = int32(env.OffsetInterval.Milliseconds()), env.AcceptableLag
	if c.warming {
		a.Measure, a.TaskOffsetIntervalMillis = g.unmeasured(id), min(a.TaskOffsetIntervalMillis, a.HeartbeatIntervalMillis)
	}
	// A member that owns other tasks than it should may have missed an answer.
	if hb.MemberEpoch == 0 || a.Stepped && !maps.Equal(old.assigned, c.assigned) || hb.owned != nil && !maps.Equal(hb.owned, c.assigned) {
		a.ActiveTasks, a.StandbyTasks, a.WarmupTasks = c.assigned.list(active), c.assigned.list(standby), c.assigned.list(warmup)
	}
	if s := g.members[id].missingTags(env); s != nil && hb.Version >= 1 {
		a.Status = append(a.Status, *s)
	}
	if e := g.endpoints; e == nil || e.stale && !e.recent {
		g.endpoints = listEndpoints(g)
	}
	if a.EndpointInformationEpoch = g.endpoints.epoch; a.EndpointInformationEpoch != hb.EndpointInformationEpoch {
		a.PartitionsByUserEndpoint = g.endpoints.list
	}
	return a, nil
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

func (m member) missingTags(env *Env) *Status {
	missing := slices.DeleteFunc(slices.Clone(env.Tags), func(key string) bool { _, has := m.tags[key]; return has })
	if len(missing) == 0 {
		return nil
	}
	return status(StatusMissingTags, "Client %.200q lacks tags of streams.rack.aware.assignment.tags: %s.", m.clientID, few(missing))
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
	case g.layout.problem != nil: // The Java client waits two intervals for source topics to appear.
	case env.Now < g.delayUntil:
		wait = min(eager, g.delayUntil-env.Now+time.Millisecond)
	case c.state == unreleased: // Its task may be stalled already.
		wait = min(max(urgent, paced), eager)
	case c.warming:
		wait = eager
	case g.several: // Another process may leave.
		wait = max(wait/5, eager, paced)
	}
	return min(wait, env.HeartbeatInterval)
}
