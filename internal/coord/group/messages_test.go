package group

import (
	"testing"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
)

// outcome returns the error of a request that is answered at once.
func outcome[T any](t *testing.T, send func(done func(T, error))) error {
	t.Helper()
	c := &call[T]{t: t}
	send(c.done)
	_, err := c.get()
	return err
}

// Kafka's tools print these messages, and its clients put them into exceptions.
func TestErrorsHaveKafkasMessages(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2})
	c := w.lead()
	want := func(err error, message string) {
		t.Helper()
		if err == nil || err.Error() != message {
			t.Errorf("got %v, want %s", err, message)
		}
	}
	classic := func(done func(Description, error)) { c.Describe("g", done) }
	ofConsumers := func(done func(consumer.Description, error)) { c.DescribeConsumer("g", done) }
	ofShares := func(done func(share.Description, error)) { c.DescribeShare("g", done) }
	ofStreams := func(done func(streams.Description, error)) { c.DescribeStreams("g", done) }

	want(outcome(t, classic), "Group g not found.")
	want(outcome(t, ofConsumers), "Group g not found.")
	want(outcome(t, ofShares), "Group g not found.")
	want(outcome(t, ofStreams), "Group g not found.")

	hb := joining("a", "t")
	hb.Assignor = new("other")
	_, err := w.consume(hb).get()
	want(err, "ServerAssignor other is not supported. Supported assignors: uniform, range.")
	_, err = w.stream("", 0).get()
	want(err, "MemberId can't be empty.")

	w.stream("a", 0).ok()
	want(outcome(t, classic), "Group g is not a classic group.")
	want(outcome(t, ofConsumers), "Group g is not a consumer group.")
	want(outcome(t, ofShares), "Group g is not a share group.")

	_, err = w.stream("b", 1).get()
	want(err, "Member b is not a member of group g.")
	_, err = w.stream("a", 999).get()
	want(err, "The streams group member has a greater member epoch (999) than the one known by the group coordinator (2). "+
		"The member must abandon all its partitions and rejoin.")
}
