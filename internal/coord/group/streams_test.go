package group

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/streams"
)

// stream sends the heartbeat of a streams group's member that reads the topic "t".
func (w *world) stream(member string, epoch int32) *call[streams.Answer] {
	r := &kmsg.StreamsGroupHeartbeatRequest{Group: "g", MemberID: member, MemberEpoch: epoch, ProcessID: &member, RebalanceTimeoutMillis: 10_000}
	if none := []kmsg.TaskIDs{}; epoch == 0 {
		r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = none, none, none
		r.Topology = &streams.Topology{Subtopologies: []streams.Subtopology{{SubtopologyID: "0", SourceTopics: []string{"t"}}}}
	}
	c := &call[streams.Answer]{t: w.t, what: "heartbeat of " + member}
	w.lead().StreamsHeartbeat(streams.Heartbeat{StreamsGroupHeartbeatRequest: r}, c.done)
	return c
}

func TestStreamsMembersHaveTheirTimeAtANewCoordinator(t *testing.T) {
	w, _ := newConsumerWorld(t, 2, map[string]int{"t": 2})
	a, b := w.stream("a", 0).ok(), w.stream("b", 0).ok()
	a = w.stream("a", a.MemberEpoch).ok() // It must give a task up, and never does.
	w.move(1)
	w.clock.Advance(9 * time.Second)
	w.stream("a", a.MemberEpoch).ok()
	w.clock.Advance(2 * time.Second)
	w.stream("a", a.MemberEpoch).is(ErrUnknownMember)
	if b = w.stream("b", b.MemberEpoch).ok(); len(b.ActiveTasks[0].Partitions) != 2 {
		t.Fatalf("%+v", b)
	}
	w.delete("g").is(ErrNonEmptyGroup)
	w.move(0)
	w.clock.Advance(46 * time.Second)
	w.delete("g").ok()
	w.move(1)
	if list, _ := w.list(nil, nil); len(list) > 0 || w.lead().Memory() != 0 {
		t.Fatalf("%v and %d bytes are left", list, w.lead().Memory())
	}
}

func TestOffsetsOutliveSwitchesToAndFromStreams(t *testing.T) {
	w, _ := newConsumerWorld(t, 2, map[string]int{"t": 2})
	check := func(kind string) {
		t.Helper()
		for range 2 {
			if list, _ := w.list(nil, []string{kind}); len(list) != 1 || len(w.fetch("g")) != 1 {
				t.Fatalf("%s groups: %v, offsets: %v", kind, list, w.fetch("g"))
			}
			w.move(1 - w.log.leader)
		}
	}
	w.commit(CommitRequest{Generation: -1, Partitions: []CommitPartition{{Topic: "t", Offset: 7}}}).ok()
	for range 2 {
		ids, _ := w.stable(1)
		w.stream("a", 0).is(ErrGroupNotFound)
		check(TypeClassic)
		if _, err := w.leave(LeaveMember{Member: ids[0]}); err != nil {
			t.Fatal(err)
		}
		w.stream("a", 0).ok()
		w.join(request("")).is(ErrInconsistentProtocol)
		w.consume(joining("c", "t")).is(ErrGroupNotFound)
		w.stream("a", -1).ok()
		w.clock.Advance(6 * 24 * time.Hour)
		check(TypeStreams)
	}
	w.clock.Advance(25 * time.Hour)
	w.move(1 - w.log.leader)
	if list, _ := w.list(nil, nil); len(list) > 0 {
		t.Fatalf("%v has not expired", list)
	}
}
