package group

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The requests of these tests have a list. Memory and time must not grow with the product of its
// length and the size of something else.

var longName = strings.Repeat("x", 32_000)

func allocatesLittle(t *testing.T, what string, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	// A thousand long names have 30 MiB. Each compressor that the garbage collector has taken from its pool adds 4.
	if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 24 {
		t.Errorf("%s allocates %d MiB", what, n)
	}
}

// Each record's key has the group's id.
func TestRepeatedPartitionIsWrittenOnce(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(CommitRequest{Group: longName, Generation: -1, Partitions: at("t", 0, 1)}).ok()
	repeated := func(last int64) []CommitPartition {
		return append(slices.Repeat(at("t", 0, 9), 2000), at("t", 0, last)...)
	}
	check := func(each []error, want int64) {
		t.Helper()
		w.move(1 - w.log.leader)
		if got := w.fetch(longName); errors.Join(each...) != nil || len(got) != 1 || got[0].Offset != want {
			t.Errorf("offsets %+v, want %d; error %v", got, want, each[0])
		}
	}
	var each []error
	allocatesLittle(t, "a commit", func() { each = w.commit(CommitRequest{Group: longName, Generation: -1, Partitions: repeated(2)}).ok() })
	check(each, 2)
	allocatesLittle(t, "a commit in a transaction", func() {
		each = w.commitTransactional(inTxn(repeated(3), func(r *TxnCommitRequest) { r.Group = longName })).ok()
	})
	w.end(7, 1, true).ok()
	check(each, 3)
	allocatesLittle(t, "a deletion", func() {
		w.lead().DeleteOffsets(longName, slices.Repeat([]record.TopicPartition{{Topic: "t"}}, 2000), func([]error, error) {})
	})
	if got := w.fetch(longName); len(got) != 0 {
		t.Errorf("offsets %+v after their deletion", got)
	}
}

// A commit, a deletion or an upgrade writes a record for each offset or member.
func TestLongGroupIDCountsForEachRecord(t *testing.T) {
	long.Test(t)
	long.OneThread(t) // the race detector also adds allocations
	const many = 1000
	small := func(cfg *Config) { cfg.Limits.Bytes = 1 << 20 }
	var offsets []CommitPartition
	for i := range int32(many) {
		offsets = append(offsets, at("t", i, 1)...)
	}
	w := newWorld(t, 1, small)
	allocatesLittle(t, "a commit", func() { w.commit(CommitRequest{Group: longName, Generation: -1, Partitions: offsets}) })

	w = newWorld(t, 1, small)
	for i := range offsets {
		w.commit(CommitRequest{Group: longName, Generation: -1, Partitions: offsets[i : i+1]})
	}
	w.checkMemory()
	allocatesLittle(t, "a deletion", func() { w.delete(longName).ok() })

	w = newWorld(t, 1, small)
	for range many {
		w.join(request("", subscribing("t"), func(r *JoinRequest) { r.Group = longName }))
	}
	hb := joining("a", "t")
	hb.Group = longName
	allocatesLittle(t, "an upgrade", func() { w.consume(hb) })
	w.checkMemory()
}

func TestErrorsOfALeaveDoNotRepeatALongMemberID(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, nil)
	hb := joining(longName, "t")
	hb.Instance = ptr("i")
	w.consume(hb).ok()
	allocatesLittle(t, "a leave", func() {
		if each, _ := w.leave(slices.Repeat([]LeaveMember{{Member: "other", Instance: hb.Instance}}, 2000)...); !errors.Is(each[0], ErrFencedInstance) {
			t.Error(each[0])
		}
	})
}

func TestDeletionOfOffsetsReadsSubscriptionsOnce(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 1})
	var names []string
	var partitions []record.TopicPartition
	for i := range 1000 {
		names, partitions = append(names, fmt.Sprint("a", i)), append(partitions, record.TopicPartition{Topic: fmt.Sprint("b", i)})
	}
	for i := range 4 {
		hb := joining(fmt.Sprint(i), names...)
		hb.Regex = ptr("t")
		w.consume(hb).ok()
	}
	allocatesLittle(t, "a deletion", func() { w.deleteOffsets(partitions...).ok() })
}

// A member's metadata has a topic's name once, and four bytes for each partition.
func BenchmarkJoinWithALongTopicName(b *testing.B) {
	topics := map[string]int{}
	for i := range 10 { // A smaller map may be searched without hashes.
		topics[fmt.Sprint("t", i)] = 1
	}
	join := request("", func(r *JoinRequest) {
		r.Instance, r.Protocols[0].Metadata = ptr("i"), (&kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"t0"},
			OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: longName, Partitions: make([]int32, 4_000_000)}}}).AppendTo(nil)
	})
	for b.Loop() {
		w, _ := newConsumerWorld(b, 1, topics)
		w.join(join)
		w.join(join) // a static member's restart

		w, _ = newConsumerWorld(b, 1, topics)
		w.consume(joining("a", "t0")).ok()
		w.join(join).ok()
	}
}

func BenchmarkLeaveOfManyMembers(b *testing.B) {
	const many = 100_000
	for b.Loop() {
		b.StopTimer()
		w := newWorld(b, 1)
		var all []LeaveMember
		for i := range many {
			id := fmt.Sprint(i)
			w.lead().Join(request("", static(id)), func(JoinResult, error) {})
			all = append(all, LeaveMember{Instance: &id})
		}
		b.StartTimer()
		w.leave(all[:many-1]...)
		if d := w.describe("g").ok(); len(d.Members) != 1 {
			b.Errorf("%d members are left", len(d.Members))
		}
	}
}

// Members share the topics of their regular expression, which therefore count once.
func TestRangeAssignorListsNoMemberForEachTopic(t *testing.T) {
	topics := map[string]int{}
	for i := range 2500 {
		topics[fmt.Sprintf("%c%c", '0'+i/50, '0'+i%50)] = 1
	}
	w, _ := newConsumerWorld(t, 1, topics)
	join := func(i int) *call[ConsumerAnswer] {
		hb := joining(fmt.Sprint(i))
		hb.Regex, hb.Assignor = ptr(".*"), ptr(consumer.Range)
		return w.consume(hb)
	}
	w.log.hold = true
	for i := range 1000 {
		join(i)
	}
	w.log.release(nil)
	allocatesLittle(t, "a join", func() { join(1000).ok() })
}
