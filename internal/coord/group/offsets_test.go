package group

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func at(topic string, p int32, offset int64) []CommitPartition {
	return []CommitPartition{{Topic: topic, Partition: p, Offset: offset, LeaderEpoch: -1}}
}

// outside returns a commit whose sender is not a member.
func outside(parts []CommitPartition) CommitRequest {
	return CommitRequest{Generation: -1, Partitions: parts}
}

func TestCommitErrors(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(CommitRequest{Generation: 3, Member: "m", Version: 8}).is(ErrIllegalGeneration)
	w.commit(CommitRequest{Generation: 3, Member: "m", Version: 9}).is(ErrGroupNotFound)
	ids, gen := w.stable(2)
	i := "i"
	parts := at("t", 0, 5)
	for _, c := range []struct {
		name string
		req  CommitRequest
		want error
	}{
		{"from outside while there are members", outside(parts), ErrUnknownMember},
		{"an unknown member", CommitRequest{Member: "x", Generation: gen}, ErrUnknownMember},
		{"an unknown instance", CommitRequest{Member: ids[0], Instance: &i, Generation: gen}, ErrUnknownMember},
		{"an old generation", CommitRequest{Member: ids[0], Generation: gen - 1}, ErrIllegalGeneration},
		{"a generation to come", CommitRequest{Member: ids[0], Generation: gen + 1}, ErrIllegalGeneration},
		{"a member without generation", CommitRequest{Member: ids[0], Generation: -1}, ErrIllegalGeneration},
		{"a member", CommitRequest{Member: ids[0], Generation: gen, Partitions: parts}, nil},
	} {
		t.Run(c.name, func(t *testing.T) { w.commit(c.req).is(c.want) })
	}
	first := w.join(request(ids[0]))
	w.commit(CommitRequest{Member: ids[1], Generation: gen, Partitions: parts}).ok() // It may still commit while others join.
	w.join(request(ids[1]))
	w.commit(CommitRequest{Member: ids[1], Generation: first.ok().Generation, Partitions: parts}).is(ErrRebalanceInProgress)
}

func TestMetadataTooLargeIsAnErrorOfItsPartition(t *testing.T) {
	w := newWorld(t, 1)
	parts := append(at("t", 0, 5), at("t", 1, 6)...)
	parts[0].Metadata = strings.Repeat("x", 4097)
	parts[1].Metadata = strings.Repeat("x", 4096)
	each := w.commit(outside(parts)).ok()
	if !errors.Is(each[0], ErrMetadataTooLarge) || each[1] != nil {
		t.Fatal(each)
	}
	if got := w.fetch("g"); len(got) != 1 || got[0].Partition != 1 {
		t.Errorf("%+v", got)
	}
	// A commit that is refused completely creates no group.
	req := outside(parts[:1])
	req.Group = "other"
	w.commit(req).ok()
	w.describe("other").is(ErrGroupNotFound)
}

func TestCommitIsAnsweredAndSeenOnceItIsCommitted(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(outside(at("t", 0, 1))).ok()
	w.log.hold = true
	c := w.commit(outside(at("t", 0, 2)))
	c.waits()
	if got := w.fetch("g"); got[0].Offset != 1 {
		t.Errorf("an offset that is not committed is fetched: %+v", got)
	}
	w.log.release(nil)
	c.ok()
	if got := w.fetch("g"); got[0].Offset != 2 {
		t.Errorf("%+v", got)
	}
}

func TestAppendErrors(t *testing.T) {
	for _, c := range []struct{ err, commit, join error }{
		{&multiraft.NotLeaderError{}, ErrNotCoordinator, ErrNotCoordinator},
		{multiraft.ErrOverloaded, ErrNotAvailable, ErrNotAvailable},
		{partition.ErrStorage, ErrNotAvailable, ErrNotAvailable},
		{partition.ErrRecordTooLarge, ErrCommitTooLarge, ErrGroupTooLarge},
	} {
		w := newWorld(t, 1)
		w.log.fail = c.err
		each := w.commit(outside(at("t", 0, 1))).ok()
		if !errors.Is(each[0], c.commit) {
			t.Errorf("commit on %v: %v", c.err, each)
		}
		w.describe("g").is(ErrGroupNotFound)
		j := w.join(request(""))
		w.clock.Advance(3 * time.Second)
		r := j.is(c.join)
		// The member can join again. The generation that no member was told is not used.
		w.log.fail = nil
		if got := w.join(request(r.Member)).ok(); got.Generation != 2 {
			t.Errorf("generation %d", got.Generation)
		}
	}
}

func TestAssignmentThatCannotBeWrittenRebalances(t *testing.T) {
	w := newWorld(t, 1)
	j := w.join(request(""))
	w.clock.Advance(3 * time.Second)
	r := j.ok()
	w.log.fail = partition.ErrRecordTooLarge
	w.assign(r).is(ErrGroupTooLarge)
	w.log.fail = nil
	if err := w.beat(r.Member, 1); !errors.Is(err, ErrRebalanceInProgress) {
		t.Error(err)
	}
}

func TestUnknownOutcomeIsLookedUpInTheLog(t *testing.T) {
	for _, committed := range []bool{false, true} {
		w := newWorld(t, 1)
		w.commit(outside(at("t", 0, 1))).ok()
		w.log.hold = true
		c := w.commit(outside(at("t", 0, 2)))
		if committed {
			w.log.held = append([]func(error){func(error) {
				b := batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 2, expires: -1, leaderEpoch: -1}))
				record.SetOffset(b, w.log.end, 1)
				w.log.batches, w.log.end = append(w.log.batches, b), w.log.end+1
			}}, w.log.held...)
		}
		w.log.release(multiraft.ErrUnknownOutcome)
		c.is(ErrNotCoordinator)
		w.settle()
		want := int64(1)
		if committed {
			want = 2
		}
		if got := w.fetch("g"); got[0].Offset != want {
			t.Errorf("committed %v: %+v", committed, got)
		}
	}
}

// A write may be committed after the partition was unloaded. The next load must not read the log
// before that.
func TestLoadWaitsForEarlierWrites(t *testing.T) {
	w := newWorld(t, 1)
	w.log.hold = true
	first, second := w.commit(outside(at("t", 0, 1))), w.commit(outside(at("t", 0, 2)))
	held := w.log.held
	w.log.held, w.log.hold = nil, false
	held[0](multiraft.ErrUnknownOutcome)
	w.settle()
	c := &call[[]FetchedOffset]{t: t, what: "fetch"}
	w.lead().Fetch(FetchRequest{Group: "g", Epoch: -1, All: true}, c.done)
	c.is(ErrLoading)
	held[1](nil)
	w.settle()
	if got := w.fetch("g"); len(got) != 1 || got[0].Offset != 2 {
		t.Errorf("%+v", got)
	}
	first.is(ErrNotCoordinator)
	if each := second.ok(); each[0] != nil {
		t.Errorf("it is committed: %v", each)
	}
}

func TestFetchNamesWhatIsAsked(t *testing.T) {
	w := newWorld(t, 1)
	parts := append(at("b", 0, 5), at("a", 1, 6)...)
	parts[0].LeaderEpoch, parts[0].Metadata = 7, "m"
	w.commit(outside(parts)).ok()
	c := &call[[]FetchedOffset]{t: t, what: "fetch"}
	w.lead().Fetch(FetchRequest{Group: "g", Epoch: -1, Partitions: []record.TopicPartition{{Topic: "b", Partition: 0}, {Topic: "b", Partition: 1}}}, c.done)
	got := c.ok()
	if got[0] != (FetchedOffset{"b", 0, 5, 7, "m", nil}) || got[1] != (FetchedOffset{"b", 1, -1, -1, "", nil}) {
		t.Errorf("%+v", got)
	}
	if all := w.fetch("g"); all[0].Topic != "a" || all[1].Topic != "b" || len(all) != 2 {
		t.Errorf("%+v", all)
	}
	if none := w.fetch("unknown"); len(none) != 0 {
		t.Errorf("%+v", none)
	}
}

func consumerMetadata(topics ...string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = 1, topics
	return m.AppendTo(nil)
}

func subscribing(topics ...string) func(*JoinRequest) {
	return func(r *JoinRequest) { r.Protocols[0].Metadata = consumerMetadata(topics...) }
}

func (w *world) deleteOffsets(parts ...record.TopicPartition) *call[[]error] {
	c := &call[[]error]{t: w.t, what: "delete offsets"}
	w.lead().DeleteOffsets("g", parts, c.done)
	return c
}

func TestDeleteOffsets(t *testing.T) {
	w := newWorld(t, 1)
	w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).is(ErrGroupNotFound)
	w.commit(outside(append(append(at("t", 0, 1), at("u", 0, 1)...), at("v", 0, 1)...))).ok()
	w.stable(1, subscribing("u"))
	each := w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}, record.TopicPartition{Topic: "u",
		Partition: 0}, record.TopicPartition{Topic: "none", Partition: 0}).ok()
	if each[0] != nil || !errors.Is(each[1], ErrSubscribed) || each[2] != nil {
		t.Errorf("%v", each)
	}
	if got := w.fetch("g"); len(got) != 2 || got[0].Topic != "u" {
		t.Errorf("%+v", got)
	}
	c := &call[[]error]{t: t, what: "delete offsets"}
	w.lead().DeleteOffsets("", nil, c.done)
	c.is(ErrInvalidGroupID)
	// The group still exists without its last offset.
	w3 := newWorld(t, 1)
	w3.commit(outside(at("t", 0, 1))).ok()
	w3.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).ok()
	w3.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).ok()
	w3.clock.Advance(11 * time.Minute)
	w3.describe("g").is(ErrGroupNotFound)
	w2 := newWorld(t, 1)
	w2.stable(1, func(r *JoinRequest) { r.ProtocolType = "connect" })
	w2.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).is(ErrNonEmptyGroup)
}

// @platformatic/kafka names version 1, and writes only the fields of version 0.
func TestDeleteOffsetsBesideAShortSubscription(t *testing.T) {
	for _, rest := range []string{"", "\x00"} {
		w := newWorld(t, 1)
		w.commit(outside(append(at("t", 0, 1), at("u", 0, 1)...))).ok()
		w.stable(1, func(r *JoinRequest) {
			r.Protocols[0].Metadata = append([]byte{0, 1, 0, 0, 0, 1, 0, 1, 'u', 0, 0, 0, 0}, rest...)
		})
		each := w.deleteOffsets(record.TopicPartition{Topic: "t"}, record.TopicPartition{Topic: "u"}).ok()
		if each[0] != nil || !errors.Is(each[1], ErrSubscribed) {
			t.Errorf("followed by %q: %v", rest, each)
		}
	}
}

func TestDeleteGroup(t *testing.T) {
	w := newWorld(t, 2)
	w.delete("").is(ErrGroupNotFound)
	w.delete("g").is(ErrGroupNotFound)
	ids, _ := w.stable(1)
	w.delete("g").is(ErrNonEmptyGroup)
	w.leave(LeaveMember{Member: ids[0]})
	// The offsets of a commit in progress are written before the tombstones, and deleted by them.
	w.log.hold = true
	c := w.commit(outside(at("t", 0, 1)))
	d := w.delete("g")
	w.commit(outside(at("t", 1, 1))).is(ErrNotAvailable)
	w.join(request("")).is(ErrNotAvailable)
	w.log.release(nil)
	c.ok()
	d.ok()
	w.describe("g").is(ErrGroupNotFound)
	w.move(1)
	w.describe("g").is(ErrGroupNotFound)
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("%+v", got)
	}
}

func TestDeleteThatFailsLeavesWhatTheLogHas(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(outside(at("t", 0, 1))).ok()
	w.log.fail = multiraft.ErrOverloaded
	w.delete("g").is(ErrNotAvailable)
	w.log.fail = nil
	w.settle()
	if got := w.fetch("g"); len(got) != 1 {
		t.Errorf("%+v", got)
	}
}

// It could not be written that the group has become empty. As long as the log has a member, the
// group's offsets must not expire.
func TestNothingExpiresBeforeItIsWrittenThatTheGroupIsEmpty(t *testing.T) {
	w := newWorld(t, 2)
	ids, gen := w.stable(1)
	w.commit(CommitRequest{Member: ids[0], Generation: gen, Partitions: at("t", 0, 1)}).ok()
	w.log.fail = multiraft.ErrOverloaded
	w.clock.Advance(8 * 24 * time.Hour)
	w.log.fail = nil
	if s := w.state("g"); s != Empty {
		t.Fatalf("the group is %v", s)
	}
	w.log.hold = true
	w.clock.Advance(time.Hour) // longer than the interval of the check
	if len(w.log.held) == 0 {
		t.Fatal("it is not tried again")
	}
	w.log.held[0](nil)
	w.move(1)
	if got := w.fetch("g"); len(got) != 1 || w.state("g") != Empty {
		t.Fatalf("in the log the group is %v, with %+v", w.state("g"), got)
	}
	w.clock.Advance(8 * 24 * time.Hour)
	w.describe("g").is(ErrGroupNotFound)
}

func TestOffsetsExpire(t *testing.T) {
	day := 24 * time.Hour
	for _, c := range []struct {
		name    string
		prepare func(w *world)
		kept    time.Duration // the offset still exists after it
		gone    time.Duration
	}{
		{"of nobody's group, after the commit", func(w *world) { w.commit(outside(at("t", 0, 1))).ok() }, 7*day - time.Hour, 7*day + time.Hour},
		{"by a retention of its own", func(w *world) {
			req := outside(at("t", 0, 1))
			req.RetentionMs = day.Milliseconds()
			w.commit(req).ok()
		}, day - time.Hour, day + time.Hour},
		{"of a group that is empty, since it is", func(w *world) {
			ids, gen := w.stable(1, func(r *JoinRequest) { r.SessionTimeout = 1_800_000 })
			w.commit(CommitRequest{Member: ids[0], Generation: gen, Partitions: at("t", 0, 1)}).ok()
			for range 2 * 24 * 5 {
				w.clock.Advance(29 * time.Minute)
				if err := w.beat(ids[0], gen); err != nil {
					w.t.Fatal(err)
				}
			}
			w.leave(LeaveMember{Member: ids[0]})
		}, 7*day - time.Hour, 7*day + time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 2)
			c.prepare(w)
			w.clock.Advance(c.kept)
			if got := w.fetch("g"); len(got) != 1 {
				t.Fatalf("after %v: %+v", c.kept, got)
			}
			w.clock.Advance(c.gone - c.kept)
			w.describe("g").is(ErrGroupNotFound)
			w.move(1)
			w.describe("g").is(ErrGroupNotFound)
		})
	}
}

// A commit can set a retention time, as kafka-go's RetentionTime does. It applies only while the
// group has no members. Offsets that the previous release wrote also have such a time.
func TestARetentionTimeSparesARunningGroup(t *testing.T) {
	w := newWorld(t, 2)
	ids, gen := w.stable(1, subscribing("t"), func(r *JoinRequest) { r.SessionTimeout = 1_800_000 })
	w.commit(CommitRequest{Member: ids[0], Generation: gen, Partitions: append(at("t", 0, 1), at("old", 0, 1)...), RetentionMs: time.Hour.Milliseconds()}).ok()
	live := func(d time.Duration) {
		t.Helper()
		for ; d > 0; d -= 29 * time.Minute {
			w.clock.Advance(29 * time.Minute)
			if err := w.beat(ids[0], gen); err != nil {
				t.Fatal(err)
			}
		}
	}
	live(30 * time.Minute)
	if got := w.fetch("g"); len(got) != 2 {
		t.Fatalf("before the time is over: %+v", got)
	}
	live(2 * time.Hour)
	w.move(1)
	live(time.Hour)
	if got := w.fetch("g"); len(got) != 1 || got[0].Topic != "t" {
		t.Fatalf("a running group that subscribes to t has %+v", got)
	}
	w.leave(LeaveMember{Member: ids[0]})
	w.clock.Advance(20 * time.Minute)
	w.describe("g").is(ErrGroupNotFound)
}

func TestOffsetsOfTopicsNoLongerSubscribedExpire(t *testing.T) {
	w := newWorld(t, 1)
	long := func(r *JoinRequest) { r.SessionTimeout = 1_800_000 }
	ids, gen := w.stable(1, subscribing("t"), long)
	w.commit(CommitRequest{Member: ids[0], Generation: gen, Partitions: append(at("t", 0, 1), at("old", 0, 1)...)}).ok()
	for range 2 * 24 * 8 {
		w.clock.Advance(29 * time.Minute)
		if err := w.beat(ids[0], gen); err != nil {
			t.Fatal(err)
		}
	}
	if got := w.fetch("g"); len(got) != 1 || got[0].Topic != "t" {
		t.Errorf("%+v", got)
	}
}

func TestOffsetsOfDeletedTopicsGo(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(outside(append(at("t", 0, 1), at("u", 0, 1)...))).ok()
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	w.move(1)
	if got := w.fetch("g"); len(got) != 1 || got[0].Topic != "u" {
		t.Errorf("%+v", got)
	}
	w.lead().DropTopics(map[uuid.UUID]string{{2}: "u"})
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("%+v", got)
	}
}

// A topic is deleted and created again, and a consumer of the new topic commits before the
// coordinator knows that the old topic was deleted. Only the offsets of the old topic must be
// deleted.
func TestCommitsForATopicMadeAgainStay(t *testing.T) {
	image := metadata.Empty()
	is := func(id byte) {
		next := *image
		metadatatest.Put(&next, &metadata.Topic{Name: "t", ID: uuid.UUID{id}, Partitions: []*metadata.Partition{{Group: 1}, {Group: 2}}})
		image = &next
	}
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return image } })
	is(1)
	w.commit(outside(append(at("t", 0, 10), at("t", 1, 10)...))).ok()
	is(2)
	w.commit(outside(at("t", 1, 3))).ok()
	left := func(when string) {
		t.Helper()
		if got := w.fetch("g"); len(got) != 1 || got[0].Partition != 1 || got[0].Offset != 3 {
			t.Errorf("%s: %+v", when, got)
		}
	}
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	left("the old topic is gone")
	w.move(1)
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"}) // Another node gets the metadata later.
	left("loaded")
	w.lead().DropTopics(map[uuid.UUID]string{{2}: "t"})
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("both topics are gone: %+v", got)
	}
}

// A topic is deleted and created again. The offsets of the old topic must not be returned for the
// new one, even while their tombstones can't be written. The next check for expired offsets writes
// the tombstones.
func TestOffsetsOfADeletedTopicAreNotTheNextOnes(t *testing.T) {
	image := metadata.Empty()
	is := func(id byte) {
		next := *image
		metadatatest.Put(&next, &metadata.Topic{Name: "t", ID: uuid.UUID{id}, Partitions: []*metadata.Partition{{Group: 1}}})
		image = &next
	}
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return image } })
	is(1)
	w.commit(outside(at("t", 0, 10))).ok()
	is(2)
	none := func(when string) {
		t.Helper()
		if got := w.fetch("g"); len(got) != 0 {
			t.Errorf("%s: %+v", when, got)
		}
		one := &call[[]FetchedOffset]{t: t, what: "fetch"}
		w.lead().Fetch(FetchRequest{Group: "g", Epoch: -1, Partitions: []record.TopicPartition{{Topic: "t", Partition: 0}}}, one.done)
		if got := one.ok(); len(got) != 1 || got[0].Offset != -1 {
			t.Errorf("%s: %+v", when, got)
		}
	}
	none("before the coordinator hears of it")
	w.log.fail = multiraft.ErrOverloaded
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	w.log.fail = nil
	none("not written")
	w.clock.Advance(11 * time.Minute)
	w.move(1)
	none("another coordinator")
}

// An offset is kept for as long as a client requests, even if the time is too long to be added to
// the present one.
func TestRetentionBeyondTheEndOfTime(t *testing.T) {
	w := newWorld(t, 1)
	req := outside(at("t", 0, 1))
	req.RetentionMs = math.MaxInt64
	w.commit(req).ok()
	w.clock.Advance(30 * 24 * time.Hour)
	if got := w.fetch("g"); len(got) != 1 {
		t.Errorf("%+v", got)
	}
}

func TestList(t *testing.T) {
	w := newWorld(t, 1)
	w.stable(1)
	req := outside(at("t", 0, 1))
	req.Group = "a"
	w.commit(req).ok()
	for _, c := range []struct {
		states, types []string
		want          string
	}{
		{nil, nil, "a g"}, {[]string{"stable"}, nil, "g"}, {[]string{"Empty", "Dead"}, nil, "a"}, {[]string{"nonsense"}, nil, ""},
		{nil, []string{"Classic"}, "a g"}, {nil, []string{"consumer"}, ""}, {[]string{"Stable"}, []string{"classic"}, "g"},
	} {
		all, err := w.list(c.states, c.types)
		var ids []string
		for _, l := range all {
			ids = append(ids, l.ID)
		}
		if got := strings.Join(ids, " "); err != nil || got != c.want {
			t.Errorf("%v %v: %q, %v", c.states, c.types, got, err)
		}
	}
	all, _ := w.list([]string{"Stable"}, nil)
	if all[0] != (Listed{"g", "consumer", "Stable", "classic"}) {
		t.Errorf("%+v", all)
	}
}

// Deleting many offsets takes several batches. If the log refuses one of them, the offsets in that
// batch stay, and only those.
func TestDeleteOffsetsInSeveralBatches(t *testing.T) {
	w := newWorld(t, 2)
	topic := strings.Repeat("t", 200)
	var commits []CommitPartition
	var partitions []record.TopicPartition
	for i := range int32(3000) {
		commits = append(commits, at(topic, i, 1)...)
		partitions = append(partitions, record.TopicPartition{Topic: topic, Partition: i})
	}
	w.commit(outside(commits)).ok()

	w.log.hold = true
	deleted := w.deleteOffsets(partitions...)
	held := w.log.held
	if len(held) < 3 {
		t.Fatalf("%d batches", len(held))
	}
	w.log.held, w.log.hold = nil, false
	held[0](partition.ErrStorage)
	for _, finish := range held[1:] {
		finish(nil)
	}
	if _, err := deleted.get(); err == nil {
		t.Error("a deletion that was written in part is reported as done")
	}
	inMemory := w.fetch("g")
	w.move(1)
	if inLog := w.fetch("g"); len(inLog) == 0 || !reflect.DeepEqual(inMemory, inLog) {
		t.Errorf("%d offsets in memory, %d in the log", len(inMemory), len(inLog))
	}
}
