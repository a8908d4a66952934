package group

import (
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// named returns the metadata with one topic.
func named(name string, id byte) *metadata.Image {
	img := metadata.Empty()
	metadatatest.Put(img, &metadata.Topic{Name: name, ID: uuid.UUID{id}, Partitions: []*metadata.Partition{{}}})
	return img
}

// While no coordinator was there, the topic was deleted and another one created with its name.
func TestOffsetsBelongToTheTopicAndNotToItsName(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	keeps := outside(at("t", 0, 1000))
	keeps.RetentionMs, keeps.Version = 3_600_000, 2
	w.commit(keeps).ok()
	if got := w.fetch("g"); len(got) != 1 || got[0].Offset != 1000 {
		t.Fatalf("%+v", got)
	}
	img = named("t", 2)
	w.move(1)
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("the group goes on at %+v of a new topic", got)
	}
	w.commit(outside(at("t", 0, 7))).ok()
	w.nodes[1].DropTopics(map[uuid.UUID]string{{1}: "t"})
	if got := w.fetch("g"); len(got) != 1 || got[0].Offset != 7 {
		t.Errorf("%+v", got)
	}
}

// A coordinator with old metadata may not know a new topic yet. It must not take this topic for a
// deleted one.
func TestOffsetsOfAnUnknownTopicAreKeptUntilTheMetadataIsRead(t *testing.T) {
	img, read := named("t", 2), error(nil)
	w := newWorld(t, 2, func(c *Config) {
		c.Image = func() *metadata.Image { return img }
		c.Read = func(done func(error)) { done(read) }
	})
	w.commit(outside(at("t", 0, 7))).ok()
	img, read = named("t", 1), ErrNotAvailable
	w.move(1)
	w.clock.Advance(DefaultSettings().RetentionInterval)
	img = named("t", 2)
	if got := w.fetch("g"); len(got) != 1 || got[0].Offset != 7 {
		t.Fatalf("%+v", got)
	}
	img, read = named("t", 3), nil
	w.clock.Advance(DefaultSettings().RetentionInterval)
	img = named("t", 2)
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("offsets of a deleted topic are kept: %+v", got)
	}
}

// Offsets that earlier releases wrote have no topic id. They belong to the topic that has the name
// when they are loaded.
func TestOffsetsOfEarlierReleases(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	for i, o := range []*offset{{offset: 5, expires: -1, leaderEpoch: 3}, {offset: 6, expires: 1 << 50, leaderEpoch: -1}} {
		w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: int32(i)}, o)))
	}
	w.move(1)
	if got := w.fetch("g"); len(got) != 2 || got[0].Offset != 5 || got[0].LeaderEpoch != 3 || got[1].Offset != 6 {
		t.Errorf("%+v", got)
	}
	// Earlier releases can read the records that this release writes.
	var v kmsg.OffsetCommitValue
	r := offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 9, expires: -1, leaderEpoch: 2, metadata: "m", topic: uuid.UUID{1}})
	if err := v.ReadFrom(r.Value); err != nil || v.Offset != 9 || v.LeaderEpoch != 2 || v.Metadata != "m" || v.TopicID != (uuid.UUID{1}) {
		t.Errorf("%+v, %v", v, err)
	}
}

// An earlier release has written an offset without its topic's id, and a transaction has committed
// the next one when another node takes over. That node writes the first one again, with the id.
// This must not make it the later one.
func TestATransactionsOffsetReplacesOneOfAnEarlierRelease(t *testing.T) {
	for _, c := range []struct {
		commit bool
		want   string
	}{{true, "5"}, {false, "1"}} {
		img := named("t", 1)
		w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
		w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 1, expires: -1, leaderEpoch: -1})))
		w.commitTransactional(inTxn(at("t", 0, 5))).ok()
		w.move(1)
		w.end(7, 1, c.commit).ok()
		w.is("at the end", 0, c.want, c.want)
		w.move(0)
		w.is("after a move", 0, c.want, c.want)
		img = named("t", 2)
		w.move(1)
		w.is("after the topic was made again", 0, "none", "none")
	}
}

// A coordinator reads the metadata to write an offset of an earlier release again. Meanwhile the
// offset is deleted.
func TestAnOffsetIsNotWrittenAgainBehindItsDeletion(t *testing.T) {
	var read func(error)
	w := newWorld(t, 2, func(c *Config) {
		c.Image, c.Read = func() *metadata.Image { return named("t", 1) }, func(done func(error)) { read = done }
	})
	w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 1, expires: -1, leaderEpoch: -1})))
	w.move(1)
	w.log.hold = true
	deleted := w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0})
	read(nil)
	w.log.release(nil)
	deleted.ok()
	w.is("after its deletion", 0, "none", "none")
	w.move(0)
	w.is("after a move", 0, "none", "none")
}

// A consumer sets its own retention time, as with kafka-go's RetentionTime. The next coordinator
// may run release e197422, which reads an offset's expiry time only from values of version 1. These
// have the topic's id, too: the topic is deleted and created again while no coordinator is there.
func TestOffsetsWithAnExpiryTimeOfTheirOwnBelongToTheTopic(t *testing.T) {
	const month = 30 * 24 * time.Hour
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	keeps := outside(at("t", 0, 1000))
	keeps.RetentionMs, keeps.Version = month.Milliseconds(), 2
	w.commit(keeps).ok()
	var v kmsg.OffsetCommitValue
	if err := record.Records(w.log.batches[0], 1<<20, func(r record.Record) error { return v.ReadFrom(r.Value) }); err != nil {
		t.Fatal(err)
	}
	if want := w.clock.Now().Add(month).UnixMilli(); v.Version != 1 || v.ExpireTimestamp != want {
		t.Errorf("the offset does not expire at %d for release e197422: %+v", want, v)
	}
	w.move(1)
	w.clock.Advance(8 * 24 * time.Hour)
	w.is("after the retention time of other offsets", 0, "1000", "1000")
	img = named("t", 2)
	w.move(0)
	if got := w.fetch("g"); len(got) != 0 {
		t.Errorf("the group goes on at %+v of a new topic", got)
	}
}

// An earlier release has written an offset without its topic's id. The topic is deleted before a
// coordinator of this release has found the id, and is created again later.
func TestOffsetsOfEarlierReleasesGoWithTheirTopic(t *testing.T) {
	for _, when := range []string{"before the load", "while the metadata is read"} {
		t.Run(when, func(t *testing.T) {
			img, read := named("t", 1), func(error) {}
			w := newWorld(t, 2, func(c *Config) {
				c.Image = func() *metadata.Image { return img }
				c.Read = func(done func(error)) { read = done }
			})
			old := &offset{offset: 1000, committed: w.clock.Now().UnixMilli(), expires: -1, leaderEpoch: -1}
			w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, old)))
			if when == "before the load" {
				img = metadata.Empty()
				w.move(1)
			} else {
				w.move(1)
				img = metadata.Empty()
				w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
			}
			read(nil)
			w.is("after the deletion", 0, "none", "none")
			img = named("t", 2)
			w.is("with the new topic", 0, "none", "none")
			w.move(0)
			w.is("after a move", 0, "none", "none")
		})
	}
}

// A topic is deleted while its group has no coordinator. A consumer that assigns the partition to
// itself asks for its offset before the topic is created again, and must not get the old one.
func TestOffsetsOfADeletedTopicGoWithTheLoad(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	w.commit(outside(at("t", 0, 1000))).ok()
	img = metadata.Empty()
	w.move(1)
	w.is("after the load", 0, "none", "none")
}

// The metadata have no leader when a coordinator loads an offset of an earlier release. A minute
// later they have one, and the topic is deleted and created again.
func TestOffsetsOfEarlierReleasesGetTheirTopicSoonAfterAFailedRead(t *testing.T) {
	img, read := named("t", 1), error(ErrNotAvailable)
	w := newWorld(t, 2, func(c *Config) {
		c.Image, c.Read = func() *metadata.Image { return img }, func(done func(error)) { done(read) }
	})
	o := &offset{offset: 1000, committed: w.clock.Now().UnixMilli(), expires: -1, leaderEpoch: -1}
	w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, o)))
	w.move(1)
	w.clock.Advance(time.Minute)
	read = nil
	w.clock.Advance(10 * time.Second)
	w.is("in its topic", 0, "1000", "1000")
	img = metadata.Empty()
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	img = named("t", 2)
	w.is("in the new topic", 0, "none", "none")
	w.move(0)
	w.is("with the next coordinator", 0, "none", "none")
}
