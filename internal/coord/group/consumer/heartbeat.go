package consumer

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Env has the inputs of a group's decisions besides the group.
type Env struct {
	Topics *Topics
	Now    int64 // ms since 1970
	// MaxSize is group.consumer.max.size.
	MaxSize int
	// MaxBytes limits the size of the members' subscriptions in a group.
	MaxBytes int
	// FreeBytes is how much memory the node has left for new members. ReserveBytes is the same for
	// the growth of present members.
	FreeBytes, ReserveBytes int
	// Assignors are the names of group.consumer.assignors; the first is the default.
	Assignors []string
	// NewID returns the id of a new member that sends none (v0).
	NewID func() string
	// Sees reports whether the member is authorized to see a topic that its regular expression
	// matches. If it is nil, all topics are visible.
	Sees func(topic string) bool
	// NoNewTopics is set when ACLs may hide topics and there is no requesting member to authorize.
	// Regular expressions then match no additional topics until the next heartbeat.
	NoNewTopics bool
	// RegexRefresh is how often the permissions for the topics of a regular expression are checked again
	// (group.consumer.regex.refresh.interval.ms). 0 means never.
	RegexRefresh time.Duration
}

// Heartbeat is a heartbeat of a member. It also has the fields that have changed since the last
// one.
type Heartbeat struct {
	Version int16
	Group   string
	Member  string
	// Epoch is the member epoch. 0 joins, -1 leaves, and -2 is sent by a static member that leaves
	// and will return.
	Epoch                int32
	Instance, Rack       *string // nil: unchanged
	ClientID, ClientHost string
	RebalanceTimeout     int32    // ms; -1: unchanged
	Topics               []string // nil: unchanged
	Regex                *string  // nil: unchanged
	Assignor             *string  // nil: unchanged
	// Owned has the partitions that the member has, if HasOwned is set. Otherwise the heartbeat
	// does not say.
	Owned    Assignment
	HasOwned bool
	// Sees is Env.Sees.
	Sees func(topic string) bool
	// Classic is set for a join by the classic protocol. Such a join has no epoch.
	Classic *Classic
}

// Answer is the answer to a heartbeat.
type Answer struct {
	Member string
	Epoch  int32
	// Assignment has the partitions that the member may use. It is sent only if Changed is set,
	// because otherwise the member knows it.
	Assignment Assignment
	Changed    bool
	// Left says that the member has left the group.
	Left bool
}

// Check returns an error if a heartbeat is invalid for every group.
func (hb *Heartbeat) Check(env *Env) error {
	empty := func(s *string) bool { return s != nil && *s == "" }
	leaves := hb.Epoch == leaveEpoch || hb.Epoch == staticLeaveEpoch
	needsID := hb.Version >= 1 || hb.Epoch > 0 || leaves // In version 0 the coordinator chooses a new member's id.

	switch {
	case needsID && hb.Member == "":
		return EmptyField("MemberId")
	case hb.Group == "":
		return EmptyField("GroupId")
	case empty(hb.Instance):
		return EmptyField("InstanceId")
	case empty(hb.Rack):
		return EmptyField("RackId")
	case hb.Epoch < staticLeaveEpoch:
		return Invalid("MemberEpoch is invalid.")
	case hb.Epoch == staticLeaveEpoch && hb.Instance == nil:
		return Invalid("InstanceId can't be null.")
	case hb.Epoch == 0 && hb.RebalanceTimeout == -1:
		return Invalid("RebalanceTimeoutMs must be provided in first request.")
	case hb.Epoch == 0 && (!hb.HasOwned || len(hb.Owned) > 0):
		return Invalid("TopicPartitions must be empty when (re-)joining.")
	case hb.Epoch == 0 && hb.Topics == nil && hb.Regex == nil:
		return Invalid("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
	case hb.Assignor != nil && !slices.Contains(env.Assignors, *hb.Assignor):
		return Errorf(ErrUnsupportedAssignor, "ServerAssignor %s is not supported. Supported assignors: %s.",
			*hb.Assignor, strings.Join(env.Assignors, ", "))
	}
	return nil
}

// Heartbeat handles a heartbeat, for which Check returned no error:
//
//  1. Begin finds or adds the member, and updates its subscription and the other data that it
//     sends.
//  2. Settle begins a new epoch and computes its target, if subscriptions or topics have changed.
//  3. The function that Begin has returned moves the member towards the target.
//
// If many members join at a time, Settle is called once for all of them. If Heartbeat returns an
// error, nothing has changed.
func (g *Group) Heartbeat(ch *Change, env *Env, hb *Heartbeat) (a Answer, err error) {
	err = ch.Try(func() error {
		finish, err := g.Begin(ch, env, hb)
		if err != nil {
			return err
		}
		g.Settle(ch, env, hb.Epoch >= 0)
		a, err = finish(ch)
		return err
	})
	return a, err
}

// Begin is the first step of Heartbeat. finish is the last one. If Begin returns an error, the
// caller undoes its changes.
func (g *Group) Begin(ch *Change, env *Env, hb *Heartbeat) (finish func(ch *Change) (Answer, error), err error) {
	if hb.Epoch < 0 {
		a, err := g.leave(ch, hb)
		return func(*Change) (Answer, error) { return a, nil }, err
	}

	id := hb.Member
	if id == "" {
		id = env.NewID()
	}

	bytesBefore := g.Bytes()
	sizeBefore := g.Size()
	old, cur, err := g.admit(ch, hb, id)
	if err != nil {
		return nil, err
	}
	if err := g.update(ch, env, hb, old); err != nil {
		return nil, err
	}
	if err := g.checkGrowth(env, bytesBefore, sizeBefore); err != nil {
		return nil, err
	}

	ch.match(g, env, g.members[id].Regex)
	ch.review(g, env, id)
	resubscribed := !g.members[id].sameSubscription(old)

	return func(ch *Change) (Answer, error) {
		if g.members[id] == nil { // Another request has removed it since.
			return Answer{}, UnknownMember(g.ID, id)
		}

		next, err := g.reconcile(id, hb.Owned, hb.HasOwned)
		if err != nil {
			return Answer{}, err
		}
		if resubscribed {
			next = g.revokeUnsubscribed(env.Topics, id, next)
		}
		if next != g.Current(id) {
			ch.current(g, id, next)
		}

		// A member that joins, or that repeats all fields after an error, may not know its assignment.
		changed := hb.Epoch == 0 || hb.hasAllFields() || !next.Assigned.Equal(cur.Assigned)
		return Answer{Member: id, Epoch: next.Epoch, Assignment: next.Assigned, Changed: changed}, nil
	}, nil
}

// hasAllFields reports whether the heartbeat has the member's rebalance timeout, subscription and partitions.
func (hb *Heartbeat) hasAllFields() bool {
	hasSubscription := hb.Topics != nil || hb.Regex != nil
	return hb.RebalanceTimeout != -1 && hasSubscription && hb.HasOwned
}

// admit returns the member of a heartbeat, or a new one that is not in the group yet. cur is the
// member's previous assignment.
func (g *Group) admit(ch *Change, hb *Heartbeat, id string) (m *Member, cur *Current, err error) {
	joins := hb.Epoch == 0
	if hb.Instance != nil {
		old := g.statics[*hb.Instance]
		switch {
		case joins && old == "":
			// It is a new member.
		case joins && old == id && g.Current(old).Epoch != staticLeaveEpoch:
			// The member repeats its join, because the response was lost.
		case joins:
			// The static member was restarted. The new incarnation inherits the state of the old one.
			hasLeft := g.Current(old).Epoch == staticLeaveEpoch
			if !hasLeft && g.members[old].Classic == nil {
				return nil, nil, UnreleasedInstance(id, *hb.Instance, old)
			}
			return g.replace(ch, old, id), justJoined, nil
		case old == "":
			return nil, nil, UnknownInstance(*hb.Instance)
		case old != id:
			return nil, nil, FencedInstance(id, *hb.Instance, old)
		}
	}

	m = g.members[id]
	if m == nil {
		if !joins {
			return nil, nil, UnknownMember(g.ID, id)
		}
		return &Member{ID: id, RebalanceTimeout: -1}, justJoined, nil
	}

	cur = g.Current(id)
	if joins && m.Classic == nil {
		// The member has lost its connection or the answer, and joins again without any partitions
		// (Check). This answer gives it its assigned partitions again.
		return m, cur, nil
	}

	// If the answer with the present epoch was lost, the member still sends the epoch before. That
	// is accepted if the member has no other partitions than those that it may use.
	missedAnswer := hb.Epoch == cur.Previous && hb.Epoch < cur.Epoch && hb.HasOwned && len(hb.Owned.minus(cur.Assigned)) == 0
	if hb.Epoch != cur.Epoch && !missedAnswer {
		return nil, nil, FencedEpoch("consumer", hb.Epoch, cur.Epoch)
	}
	return m, cur, nil
}

// largeSubscription is the size in bytes above which a member's record may start a new batch. With a smaller
// subscription, the record shares its batch with the few records before it.
const largeSubscription = 64 << 10

// replace replaces a static member's old incarnation by the new one, which has another id.
func (g *Group) replace(ch *Change, old, id string) *Member {
	m := *g.members[old]
	m.ID = id
	target := g.target[old]
	cur := *g.Current(old)
	cur.Epoch = 0
	cur.Previous = 0

	if id != old && g.members[id] != nil {
		ch.needEpoch(g) // The client chose the id of another member, whose target is replaced.
	}
	if len(g.members) == 1 && m.size() > largeSubscription {
		// The batch that removes the old member may be the only one that reaches the log. Without a new epoch the group
		// would then seem to have been empty since its last target (EmptySince).
		ch.needEpoch(g)
	}

	ch.remove(g, old)
	ch.member(g, id, &m)
	ch.target(g, id, target, true)
	ch.current(g, id, &cur)
	return &m
}

// update updates a member from its heartbeat. A change of its subscription, or of the group's assignor, begins a new
// epoch.
func (g *Group) update(ch *Change, env *Env, hb *Heartbeat, old *Member) error {
	m := old.updated(hb)
	if m.Regex != "" && g.resolved[m.Regex] == nil {
		if _, err := CompileRegex(m.Regex); err != nil {
			return err
		}
	}

	known := g.members[m.ID] != nil
	if known && m.same(old) {
		return nil
	}

	growth := m.size()
	if known {
		growth -= old.size()
	}
	if growth > 0 && growth > env.MaxBytes-g.subscriptionBytes {
		return fmt.Errorf("%w: its members' subscriptions are too large", ErrGroupFull)
	}

	sameSubscription := m.sameSubscription(old)
	var assignor string // Counting the votes reads all members, so it is done only if the result matters.
	if sameSubscription && !equalOptional(m.Assignor, old.Assignor) {
		assignor = g.Assignor(env.Assignors)
	}

	ch.member(g, m.ID, &m)
	assignorChanged := assignor != "" && assignor != g.Assignor(env.Assignors)
	if !sameSubscription || assignorChanged {
		ch.needEpoch(g)
	}
	return nil
}

// updated returns a copy of the member with the fields that a heartbeat has.
func (m *Member) updated(hb *Heartbeat) Member {
	next := *m
	next.ClientID = hb.ClientID
	next.ClientHost = hb.ClientHost
	next.Classic = hb.Classic
	if hb.Epoch == 0 { // A join has all fields that the client uses.
		next.Topics = nil
		next.Regex = ""
		next.Assignor = nil
		next.Rack = nil
	}

	if hb.Instance != nil {
		next.Instance = hb.Instance
	}
	if hb.Rack != nil {
		next.Rack = hb.Rack
	}
	if hb.RebalanceTimeout != -1 {
		next.RebalanceTimeout = hb.RebalanceTimeout
	}
	if hb.Assignor != nil {
		next.Assignor = hb.Assignor
	}
	if hb.Topics != nil {
		topics := slices.Clone(hb.Topics)
		slices.Sort(topics)
		next.Topics = slices.Clone(slices.Compact(topics)) // Drop the spare capacity, which memory accounting would miss.
	}
	if hb.Regex != nil {
		next.Regex = *hb.Regex
	}
	return next
}

// Remove removes a member. The group needs a new epoch then (Settle).
func (g *Group) Remove(ch *Change, id string) {
	ch.remove(g, id)
	ch.needEpoch(g)
}

// leave handles the last heartbeat of a member.
func (g *Group) leave(ch *Change, hb *Heartbeat) (Answer, error) {
	id := hb.Member
	if hb.Instance != nil {
		old := g.statics[*hb.Instance]
		switch {
		case old == "":
			return Answer{}, UnknownInstance(*hb.Instance)
		case old != id:
			return Answer{}, FencedInstance(id, *hb.Instance, old)
		}
	}
	if g.members[id] == nil {
		return Answer{}, UnknownMember(g.ID, id)
	}

	if hb.Epoch == staticLeaveEpoch {
		// The member keeps its partitions until its session ends.
		c := *g.Current(id)
		c.Epoch = staticLeaveEpoch
		c.Revoking = nil
		c.RevokingSince = nil
		ch.current(g, id, &c)
		return Answer{Member: id, Epoch: staticLeaveEpoch}, nil
	}

	g.Remove(ch, id)
	return Answer{Member: id, Epoch: leaveEpoch, Left: true}, nil
}
