package group

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// If only a static member is left that does not join, the rebalance continues. It must pause
// between its attempts, even if the member's rebalance timeout is 0.
func TestRebalanceOfAnAbsentStaticMemberIsNotABusyLoop(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.join(request("", static("i"))), w.join(request(""))
	w.clock.Advance(6 * time.Second)
	w.assign(a.ok())
	w.sync(SyncRequest{Group: "g", Generation: 1, Member: b.ok().Member}).ok()
	hurried := func(r *JoinRequest) { r.RebalanceTimeout = 0 }
	next := w.join(request("", hurried, static("i"))).ok() // its next incarnation
	w.leave(LeaveMember{Member: b.value.Member})
	w.clock.Advance(3 * time.Second)
	if err := w.heartbeat(HeartbeatRequest{Group: "g", Member: next.Member, Generation: 1}); !errors.Is(err, ErrRebalanceInProgress) {
		t.Fatal(err)
	}
	if r := w.join(request(next.Member, hurried, static("i"))).ok(); r.Generation != 2 {
		t.Errorf("%+v", r)
	}
}

// A group is deleted only when all of its tombstones are committed. This is also true if the
// leadership ends in between.
func TestDeleteIsNotAnsweredByItsFirstBatch(t *testing.T) {
	w := newWorld(t, 2)
	var parts []CommitPartition
	for i := range 3000 {
		parts = append(parts, at(strings.Repeat("t", 200), int32(i), 1)...)
	}
	w.commit(outside(parts)).ok()
	w.log.hold = true
	del := w.delete("g")
	first := w.log.held[0]
	w.log.held = w.log.held[1:]
	// The first batch is committed before the leadership ends, and the others are not.
	w.log.leader, w.log.term = 1, 2
	w.nodes[0].Observe()
	w.log.leader, w.log.term = 0, 1
	first(nil)
	w.move(1)
	del.is(ErrNotCoordinator)
	if left := len(w.fetch("g")); left == 0 || left == len(parts) {
		t.Errorf("%d of %d offsets are left", left, len(parts))
	}
}

// A member that repeats its join is answered when its own generation is committed, not when the one
// before is.
func TestLostJoinAnswerWaitsForItsOwnGeneration(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.join(request("")), w.join(request(""))
	w.log.hold = true
	w.clock.Advance(6 * time.Second)
	first, second := "client-id1", "client-id2"
	more := func(r *JoinRequest) { r.Protocols = append(r.Protocols, Protocol{"more", nil}) }
	w.join(request(second, more))
	w.join(request(first))
	again := w.join(request(first))
	if len(w.log.held) != 2 {
		t.Fatalf("%d writes under way", len(w.log.held))
	}
	w.log.held[0](nil)
	if a.ok().Generation != 1 || b.ok().Generation != 1 {
		t.Fatalf("%+v %+v", a.value, b.value)
	}
	again.waits()
	w.log.held[1](nil)
	if r := again.ok(); r.Generation != 2 {
		t.Errorf("%+v", r)
	}
}

// A write of a classic group fails after the group has begun to become a consumer group. The
// members' timers must not stay set.
func TestFailedWriteOfAGroupThatIsUpgraded(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 4})
	instance := "i"
	join := subscribes("", nil, "t")
	join.Instance = &instance
	first := w.join(join)
	w.clock.Advance(3 * time.Second)
	r := first.ok()
	w.sync(SyncRequest{Group: "g", Generation: r.Generation, Member: r.Member, Assignments: []Assignment{{r.Member, assignment(0, 1, 2, 3)}}}).ok()
	w.log.hold = true
	w.join(join) // the member's next incarnation
	up := w.consume(joining("m", "t"))
	if len(w.log.held) != 2 {
		t.Fatalf("%d writes under way", len(w.log.held))
	}
	w.log.held[0](fmt.Errorf("%w: later", multiraft.ErrOverloaded))
	w.log.held[1](nil)
	up.ok()
	w.log.hold = false
	for range 6 {
		w.clock.Advance(10 * time.Second)
	}
}

// The work for a request must grow with the request's size and not with its square, because other
// groups wait meanwhile.
func TestManyProtocolsAreCountedOnce(t *testing.T) {
	many := func(r *JoinRequest) {
		r.Protocols = make([]Protocol, 150_000)
		for i := range r.Protocols {
			r.Protocols[i].Name = fmt.Sprintf("%06x", i)
		}
	}
	w := newWorld(t, 1)
	a, b := w.join(request("", many)), w.join(request("", many))
	b.is(ErrGroupFull) // The limit includes the memory that a protocol takes besides its name.
	w.clock.Advance(6 * time.Second)
	if r := a.ok(); r.Protocol != "000000" {
		t.Errorf("protocol %q", r.Protocol)
	}
}

// A leader that gets no answer to its sync sends another one, which may have other assignments. The
// members must get the assignments that are committed, and the next coordinator must have the same.
func TestSecondSyncOfTheLeaderDoesNotReplaceAssignmentsThatAreBeingWritten(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.join(request("")), w.join(request(""))
	w.clock.Advance(6 * time.Second)
	leader, other := a.ok(), b.ok().Member
	assign := func(data string) *call[SyncResult] {
		return w.sync(SyncRequest{Group: "g", Generation: 1, Member: leader.Member, Assignments: []Assignment{{other, []byte(data)}}})
	}
	waiting := w.sync(SyncRequest{Group: "g", Generation: 1, Member: other})
	w.log.hold = true
	first, second := assign("first"), assign("second")
	first.is(ErrRebalanceInProgress) // Its client has given it up.
	second.waits()
	w.log.held[0](nil)
	w.log.held = w.log.held[1:]
	second.ok()
	if got := string(waiting.ok().Assignment); got != "first" {
		t.Errorf("the assignment %q was committed, and the member got %q", "first", got)
	}
	w.move(1) // What is still being written fails.
	if got := string(w.sync(SyncRequest{Group: "g", Generation: 1, Member: other}).ok().Assignment); got != "first" {
		t.Errorf("the next coordinator has %q", got)
	}
}

// The next generation gets assignments of its own, also if those of the last one could not be
// written.
func TestLeaderAssignsAgainAfterAFailedWrite(t *testing.T) {
	w := newWorld(t, 1)
	a := w.join(request(""))
	w.clock.Advance(3 * time.Second)
	r := a.ok()
	w.log.fail = multiraft.ErrOverloaded
	if _, err := w.assign(r).get(); err == nil {
		t.Fatal("the assignment was not written, and the sync succeeded")
	}
	w.log.fail = nil
	if got := string(w.assign(w.join(request(r.Member)).ok()).ok().Assignment); got != "for "+r.Member {
		t.Errorf("the next generation's assignment is %q", got)
	}
}

// A rebalance waits for the members that have been given an id. If one is refused when it joins
// with its id, the wait ends.
func TestRebalanceDoesNotWaitForAMemberThatWasRefused(t *testing.T) {
	need := func(r *JoinRequest) { r.RequireMemberID = true }
	sticky := func(r *JoinRequest) { r.Protocols = []Protocol{{"sticky", nil}} }
	instance := "i"
	for _, c := range []struct {
		name   string
		size   int
		change func(*JoinRequest)
		want   error
	}{
		{"the group is full", 2, need, ErrGroupFull},
		{"it has no protocol of the others", 3, sticky, ErrInconsistentProtocol},
		{"it has become a static member", 3, func(r *JoinRequest) { r.Instance = &instance }, ErrUnknownMember},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 1, func(cfg *Config) { cfg.Settings.MaxGroupSize = c.size })
			ids, gen := w.stable(1)
			second, refused := w.join(request("", need)).is(ErrMemberIDRequired), w.join(request("", need)).is(ErrMemberIDRequired)
			a, b := w.join(request(second.Member, need)), w.join(request(ids[0]))
			a.waits()
			w.join(request(refused.Member, c.change)).is(c.want)
			if r := b.ok(); a.ok().Generation != gen+1 || len(r.Members) != 2 {
				t.Errorf("%+v", r)
			}
		})
	}
}

// The answer with a new member's id is lost, and the client asks for another id. The first id is
// valid until the session timeout, but the other members do not wait that long.
func TestRebalanceDoesNotWaitLongForALostMemberID(t *testing.T) {
	slow := func(r *JoinRequest) { r.RequireMemberID, r.SessionTimeout = true, 45_000 }
	w := newWorld(t, 1)
	ids, gen := w.stable(1, func(r *JoinRequest) { r.SessionTimeout = 45_000 })
	lost := w.join(request("", slow)).is(ErrMemberIDRequired)
	second := w.join(request("", slow)).is(ErrMemberIDRequired)
	a, b := w.join(request(second.Member, slow)), w.join(request(ids[0]))
	a.waits()
	w.clock.Advance(idWait)
	if r := b.ok(); a.ok().Generation != gen+1 || len(r.Members) != 2 {
		t.Errorf("%+v", r)
	}
	w.join(request(lost.Member, slow)).waits() // the id is still valid
}
