package streams

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// States of a member, with Kafka's numbers.
const (
	stable     = 1
	unrevoked  = 2 // it must give up tasks
	unreleased = 3 // it waits for tasks that others have
)

// current is the assignment last sent to a member. An active task that becomes a standby on the same
// member is in both assigned and revoking.
type current struct {
	epoch, previous    int32
	state              int8
	assigned, revoking tasks
	since              map[task]int32 // the epoch in which the member got each active task
	warming            bool           // assigned has warm-ups; Replay sets it
}

// role returns the role in which the member may still run a task. A role that is being revoked takes precedence.
func (c current) role(t task) role { return cmp.Or(c.revoking[t], c.assigned[t]) }

// revoked reports whether a member's owned tasks show that it has completed its revocation. owned is
// nil if the member has not reported them.
func (c current) revoked(owned tasks) bool {
	stillOwned := func(t task, _ role) bool {
		// A task that changes from active to standby is revoked when the member has it in any role but active.
		return owned == nil || owned[t] == active || (owned[t] != none && c.assigned[t] == none)
	}
	return !c.revoking.some(stillOwned)
}

// reconcile moves the sender of a heartbeat towards its target. The member gets the target's epoch at once, unlike in
// Kafka. Then it revokes tasks, and gets its new tasks as they become free. The result is false if the member has
// nothing to do, or has yet to revoke tasks.
func (g *Group) reconcile(ch *consumer.Change, hb *Heartbeat) bool {
	id := hb.MemberID
	epoch := max(g.targetEpoch, firstEpoch)
	c := g.current[id]
	target := g.target[id]
	atTarget := c.state == stable && c.epoch == epoch
	if atTarget || !g.released(c, hb) {
		return false
	}

	// The member revokes the tasks that are not in its target, and the active ones that get another role.
	next := current{epoch: epoch, previous: hb.MemberEpoch, state: unrevoked, assigned: tasks{}, revoking: tasks{}, since: c.since}
	for t, has := range c.assigned {
		wants := target[t]
		if wants == none || (has == active && wants != active) {
			next.revoking[t] = has
		}
		if wants == active {
			next.assigned[t] = has // Revoking a standby would discard its state in memory.
		} else if wants != none {
			next.assigned[t] = wants
		}
	}

	// If it has nothing left to revoke, it gets those of its new tasks that are available.
	if g.released(next, hb) {
		next.state = stable
		next.revoking = nil
		next.since = map[task]int32{}
		for t, wants := range target {
			switch {
			case next.assigned[t] == wants:
				next.since[t] = c.since[t]
			case g.isAvailable(id, t, wants):
				next.assigned[t] = wants
				next.since[t] = epoch
			default:
				next.state = unreleased
			}
		}
	}

	g.put(ch, kindCurrent, id, next.encode())
	return true
}

// released reports whether a heartbeat proves that its sender has revoked the tasks that c requires.
// It must carry the epoch of that revocation. Any other heartbeat may be a delayed duplicate from
// before the member received these tasks.
func (g *Group) released(c current, hb *Heartbeat) bool {
	if !c.revoked(hb.owned) {
		return false
	}

	r := g.reports[hb.MemberID]
	r.early = len(c.revoking) > 0 && hb.MemberEpoch != c.epoch && g.current[hb.MemberID].epoch != away
	g.reports[hb.MemberID] = r
	return !r.early
}

// mustResendTasks reports whether a member must list its tasks again, because it listed them before it knew of a
// revocation. It returns true only once for such a list. The Java client repeats unchanged lists only after an error.
func (g *Group) mustResendTasks(hb *Heartbeat) bool {
	r := g.reports[hb.MemberID]
	if !r.early || hb.owned != nil {
		return false
	}

	r.early = false
	g.reports[hb.MemberID] = r
	return true
}

// isAvailable reports whether a member can have a task in a role. A task is active at one member at most, and a process
// has at most one copy of it.
func (g *Group) isAvailable(id string, t task, r role) bool {
	return !slices.ContainsFunc(g.holders[t], func(other string) bool {
		bothActive := r == active && g.current[other].role(t) == active
		return other != id && (bothActive || g.members[other].process == g.members[id].process)
	})
}

// Revoking reports whether a member must give up tasks, and how long it may take.
func (g *Group) Revoking(id string) (timeout time.Duration, must bool) {
	return time.Duration(g.members[id].rebalanceTimeout) * time.Millisecond, len(g.current[id].revoking) > 0
}

// CheckCommit returns nil if a member may commit the offset of a partition: it has had the
// partition's task since the given epoch. A topic that belongs to no task needs the present epoch.
func (g *Group) CheckCommit(id string, epoch int32, topic string, partition int32) error {
	c := g.current[id]
	since := c.epoch
	has := true
	if sub, ok := g.readers[topic]; ok {
		since, has = c.since[task{sub, partition}]
	}

	if !has || epoch < since || epoch > c.epoch {
		return fmt.Errorf("%w: it has not had the task of %s-%d since epoch %d", consumer.ErrStaleMemberEpoch, topic, partition, epoch)
	}
	return nil
}

// Owners returns the members that have the active task of a source partition, or have yet to revoke it.
func (g *Group) Owners(topic string, partition int32) (ids []string) {
	sub, read := g.readers[topic]
	if !read {
		return nil
	}

	for _, id := range g.Members() {
		if _, has := g.current[id].since[task{sub, partition}]; has {
			ids = append(ids, id)
		}
	}
	return ids
}
