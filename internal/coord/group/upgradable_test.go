package group

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// userDataJoin returns the join of a classic consumer whose subscription carries user data.
func userDataJoin(member, protocol string) JoinRequest {
	return request(member, func(r *JoinRequest) {
		meta := kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"t"}, UserData: []byte("process")}
		r.Protocols = []Protocol{{protocol, meta.AppendTo(nil)}}
	})
}

// userDataGeneration lets one such consumer join a new group, and returns the generation that waits for its assignment.
func userDataGeneration(w *world, protocol string) JoinResult {
	join := w.join(userDataJoin("", protocol))
	for !join.ended {
		w.clock.Advance(time.Second)
	}
	return join.ok()
}

// assignUserData sends an assignment with user data, and returns it.
func assignUserData(w *world, r JoinResult, userData []byte) []byte {
	a := kmsg.ConsumerMemberAssignment{Version: 1, UserData: userData,
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1}}}}
	encoded := a.AppendTo(nil)
	w.sync(SyncRequest{Group: "g", Generation: r.Generation, Member: r.Member, Assignments: []Assignment{{r.Member, encoded}}}).ok()
	return encoded
}

func TestOnlyAssignmentsWhoseUserDataIsNeededPreventAnUpgrade(t *testing.T) {
	for _, c := range []struct {
		name, protocol string
		userData       []byte
		want           error
	}{
		{"Kafka Streams", "stream", []byte("tasks"), ErrGroupNotFound},
		{"a custom assignor", "range", []byte("tasks"), ErrGroupNotFound},
		{"null user data", "custom", nil, nil},
		{"empty user data", "custom", []byte{}, nil},
		{"librdkafka's sticky assignor", "cooperative-sticky", []byte("previous"), nil},
		{"Sarama's sticky assignor", "sticky", []byte("previous"), nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2})
			assignUserData(w, userDataGeneration(w, c.protocol), c.userData)

			_, err := w.consume(joining("new", "t")).get()
			if !errors.Is(err, c.want) {
				t.Errorf("the consumer gets %v, want %v", err, c.want)
			}
		})
	}
}

func TestStrayConsumerNeverDisturbsAGroupWithACustomAssignor(t *testing.T) {
	w, _ := newConsumerWorld(t, 2, map[string]int{"t": 2})
	stray := func(when string, want error) {
		t.Helper()
		_, err := w.consume(joining("stray", "t")).get()
		if !errors.Is(err, want) {
			t.Fatalf("%s the consumer gets %v, want %v", when, err, want)
		}
		if want == ErrGroupNotFound && !strings.Contains(err.Error(), "custom assignor") {
			t.Errorf("%s the error does not name the cause: %v", when, err)
		}
	}

	first := userDataGeneration(w, "stream")
	stray("before the first assignment", ErrNotAvailable)

	assignUserData(w, first, []byte("tasks"))
	stray("in a stable group", ErrGroupNotFound)
	if err := w.beat(first.Member, first.Generation); err != nil {
		t.Fatalf("the member's heartbeat gets %v", err)
	}

	second := w.join(userDataJoin(first.Member, "stream")).ok()
	stray("during a rebalance", ErrGroupNotFound)

	w.move(1)
	stray("after a coordinator change during a rebalance", ErrNotAvailable)

	want := assignUserData(w, second, []byte("other tasks"))
	w.move(0)
	stray("after a coordinator change", ErrGroupNotFound)

	got := w.sync(SyncRequest{Group: "g", Generation: second.Generation, Member: second.Member}).ok()
	if !bytes.Equal(got.Assignment, want) {
		t.Errorf("the member's assignment is %q, want %q", got.Assignment, want)
	}
}
