package txn

import (
	"slices"
	"testing"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A producer of transaction version 1 names a topic once, and then writes to it. The topic is
// deleted and created again in between.
func TestATopicThatIsCreatedAgainJoinsTheTransactionUnderItsName(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	old, made := uuid.UUID{1}, uuid.UUID{2}
	w.topic = old
	number := w.join("a", p, false, 0).ok()
	w.topic = made
	if again := w.join("a", p, true, 0).ok(); again != number {
		t.Errorf("the transaction has number %d, and then %d", number, again)
	}
	w.join("a", p, true, 1).is(ErrNotInTransaction)
	w.finish("a", p, true, false).ok()
	var marked []uuid.UUID
	for _, m := range w.markers {
		marked = append(marked, m.ID)
	}
	if !slices.Equal(marked, []uuid.UUID{old, made}) {
		t.Errorf("markers for %v", marked)
	}
}

// Kafka's tools and earlier releases read the names of topics, and skip the ids. Records that
// earlier releases wrote have no ids.
func TestOthersReadTheTopicsOfATransactionByName(t *testing.T) {
	f := newMetadata(7)
	f.epoch, f.state = 1, Ongoing
	f = f.withPartitions([]Partition{{"t", uuid.UUID{2}, 0}, {"t", uuid.UUID{1}, 0}, {"t", uuid.UUID{1}, 3}, {"u", uuid.UUID{}, 1}}, 1)
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(f.record("a").Value); err != nil {
		t.Fatal(err)
	}
	for i, want := range []kmsg.TxnMetadataValueTopic{{Topic: "t", Partitions: []int32{0, 3}},
		{Topic: "t", Partitions: []int32{0}}, {Topic: "u", Partitions: []int32{1}}} {
		if got := v.Topics[i]; got.Topic != want.Topic || !slices.Equal(got.Partitions, want.Partitions) {
			t.Errorf("topic %d is read as %s %v, want %s %v", i, got.Topic, got.Partitions, want.Topic, want.Partitions)
		}
		v.Topics[i].UnknownTags = kmsg.Tags{}
	}
	if got, err := parseMetadata(f.record("a").Value); err != nil || !slices.Equal(got.partitions, f.partitions) {
		t.Errorf("written as %v, read as %v, %v", f.partitions, got.partitions, err)
	}
	if got, err := parseMetadata(v.AppendTo(nil)); err != nil || !slices.Equal(got.partitions, []Partition{{Topic: "t"},
		{Topic: "t"}, {Topic: "t", Index: 3}, {Topic: "u", Index: 1}}) {
		t.Errorf("read from an earlier release's record: %v, %v", got.partitions, err)
	}
}
