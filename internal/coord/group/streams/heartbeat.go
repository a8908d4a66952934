package streams

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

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

	hb.owned = ownedBy(hb)
	if hb.MemberEpoch != 0 {
		return nil // Only a join has a topology.
	}

	hb.topology = encodeTopology(hb.Topology)
	if len(hb.topology) > maxTopology {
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
	const (
		maxBytes    = 4 << 10
		tagOverhead = 32 // the bytes that a tag counts besides its key and value
	)

	n := len(orEmpty(hb.ProcessID))
	if hb.UserEndpoint != nil {
		n += len(hb.UserEndpoint.Host)
	}
	for _, t := range hb.ClientTags {
		n += tagOverhead + len(t.Key) + len(t.Value)
	}
	return n > maxBytes
}

// maxTopology is the largest record of a topology, in bytes.
const maxTopology = 4 << 20

// Begin handles a heartbeat that has passed Check. Unless it fails, Settle follows, and then
// Answer if the member stays.
func (g *Group) Begin(ch *consumer.Change, env *Env, hb *Heartbeat) error {
	if err := g.identify(hb); err != nil {
		return err
	}

	wasEmpty := len(g.members) == 0
	restartsApplication := hb.MemberEpoch == 0 && g.allAway("")
	if hb.MemberEpoch < 0 {
		g.leave(ch, hb)
	} else {
		err := ch.Try(func() error { return g.admit(ch, env, hb) })
		if err != nil {
			return err
		}

		g.storeOffsets(env, hb)
		if g.mustResendOffsets(hb.MemberID) || g.mustResendTasks(hb) {
			return ErrOffsetsWanted
		}
	}

	if wasEmpty {
		g.delayUntil = env.Now + env.InitialDelay
	}
	if restartsApplication {
		g.shutdownBy = ""
	}
	if hb.ShutdownApplication {
		g.shutdownBy = cmp.Or(g.shutdownBy, hb.MemberID)
	}
	return nil
}

// allAway reports whether all members but the one with the id except are static members that have left temporarily.
func (g *Group) allAway(except string) bool {
	for id := range g.members {
		if id != except && g.current[id].epoch != away {
			return false
		}
	}
	return true
}

// identify checks the ids and the epoch of a heartbeat.
func (g *Group) identify(hb *Heartbeat) error {
	id := hb.MemberID
	joins := hb.MemberEpoch == 0
	if hb.InstanceID != nil {
		holder := g.statics[*hb.InstanceID]
		switch {
		case holder == id:
			// The member has the instance id already.
		case joins && (holder == "" || g.current[holder].epoch == away):
			// The instance id is free, or its holder has left temporarily.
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

	// A member that has missed the response with its epoch still sends the previous one. That is accepted if the member
	// lists its tasks, and may run all of them.
	notAllowed := func(t task, r role) bool { return c.role(t) == none || (r == active && c.role(t) != active) }
	if hb.MemberEpoch != c.previous || c.epoch == away || hb.owned == nil || hb.owned.some(notAllowed) {
		return consumer.FencedEpoch("streams", hb.MemberEpoch, c.epoch)
	}
	return nil
}

// leave handles a member's last heartbeat. A static member that leaves temporarily keeps its assigned tasks.
func (g *Group) leave(ch *consumer.Change, hb *Heartbeat) {
	if hb.MemberEpoch != away {
		g.Remove(ch, hb.MemberID)
		return
	}

	c := g.current[hb.MemberID]
	c.epoch = away
	c.state = stable
	c.revoking = nil
	g.put(ch, kindCurrent, hb.MemberID, c.encode())
}

// admit adds or updates a member, and checks its tasks against the layout.
func (g *Group) admit(ch *consumer.Change, env *Env, hb *Heartbeat) error {
	id := hb.MemberID
	sizeBefore := len(g.members)
	bytesBefore := g.Bytes()
	describedBefore := g.described

	m := g.members[id]
	switch {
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

	// The limits reject only growth, so a group that is above one keeps its members.
	grew := g.described > describedBefore
	if grew && g.described > env.MaxDescribed {
		return fmt.Errorf("%w: its topology and members are too large", consumer.ErrGroupFull)
	}
	if grew && g.Bytes() > max(bytesBefore, env.MaxBytes) {
		return consumer.ErrNoMemory
	}
	if len(g.members) > max(sizeBefore, env.MaxSize) {
		return consumer.GroupFull("streams", env.MaxSize)
	}
	maxMembers := maxPairs / max(l.total, 1)
	if len(g.members) > max(sizeBefore, maxMembers) {
		return fmt.Errorf("%w: with %d tasks it takes %d members", consumer.ErrGroupFull, l.total, maxMembers)
	}

	if (l.problem != nil || l.shrunk) && !hb.Confirmed {
		return ErrUnconfirmed
	}
	l.shrunk = false

	c := g.current[id]
	unknownTask := func(t task, _ role) bool { return !l.has(t) && c.role(t) == none }
	if l.problem == nil && hb.owned.some(unknownTask) {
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
	id := hb.MemberID
	predecessor := id
	if hb.InstanceID != nil {
		predecessor = cmp.Or(g.statics[*hb.InstanceID], id)
	}

	m := member{instance: hb.InstanceID, process: orEmpty(hb.ProcessID), topologyEpoch: hb.Topology.Epoch}
	m = m.updated(hb)

	var target, assigned []byte // the values of the records that the member inherits
	if g.members[predecessor].process == m.process {
		target = g.values[Key{kindTarget, predecessor}]
		assigned = g.values[Key{kindCurrent, predecessor}]
	}

	if predecessor != id {
		g.Remove(ch, predecessor)
	}
	g.put(ch, kindMember, id, m.encode())
	g.put(ch, kindTarget, id, target)
	g.put(ch, kindCurrent, id, assigned)
}

// updated returns the member with the fields that a heartbeat has.
func (m member) updated(hb *Heartbeat) member {
	m.clientID = hb.ClientID
	m.clientHost = hb.ClientHost
	m.warmsUp = hb.Version >= 1
	m.rack = cmp.Or(hb.RackID, m.rack)
	m.endpoint = cmp.Or((*kmsg.Endpoint)(hb.UserEndpoint), m.endpoint)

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
