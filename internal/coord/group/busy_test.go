package group

import (
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// next lets the oldest write end that waits.
func (l *memLog) next() {
	f := l.held[0]
	l.held = l.held[1:]
	f(nil)
}

// busyGroup is a large group that commits so often that a commit is always on its way into the log.
type busyGroup struct {
	*world
	offset int64
	last   *call[[]error]
}

// commits begins another commit of partition 1 before it lets the oldest write end, a few times.
func (b *busyGroup) commits() {
	b.t.Helper()
	for range 5 {
		b.log.hold, b.offset = true, b.offset+1
		b.last = b.commit(outside(at("t", 1, b.offset)))
		for len(b.log.held) > 1 {
			b.log.next()
		}
	}
}

// Offsets are deleted from a group that always has a commit under way: on request, because their
// time is over, and because their topic was deleted.
func TestOffsetsAreDeletedFromABusyGroup(t *testing.T) {
	for _, c := range []struct {
		name string
		gone func(b *busyGroup)
	}{
		{"on request", func(b *busyGroup) {
			deleted := b.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0})
			b.commits()
			deleted.ok()
		}},
		{"after the retention time", func(b *busyGroup) {
			for range 8 * 24 {
				b.clock.Advance(time.Hour)
				b.commits()
			}
		}},
		{"with their topic", func(b *busyGroup) { b.lead().DropTopics(map[uuid.UUID]string{{2}: "u"}) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			img := named("t", 1)
			metadatatest.Put(img, &metadata.Topic{Name: "u", ID: uuid.UUID{2}, Partitions: []*metadata.Partition{{}}})
			b := &busyGroup{world: newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })}
			gone := at("t", 0, 1)
			if c.name == "with their topic" {
				gone = at("u", 0, 1)
			}
			b.commit(outside(gone)).ok()
			b.commits()
			c.gone(b)
			b.commits()
			for _, when := range []string{"now", "after a move"} {
				if got := b.fetch("g"); len(got) != 1 || got[0].Partition != 1 || got[0].Offset < b.offset-1 {
					t.Errorf("%s: %+v after a commit of %d", when, got, b.offset)
				}
				b.log.release(nil)
				b.last.ok()
				b.move(1)
			}
		})
	}
}

// Some offset is to be deleted, or written again with its topic's id. Meanwhile the group commits
// the next one, which must stay.
func TestACommitUnderWayIsNotReplaced(t *testing.T) {
	old := at("t", 0, 1)
	for _, c := range []struct {
		name string
		late func(w *world, img *metadata.Image, read *func(error)) // begins a commit of offset 5 of partition 0
	}{
		{"by the deletion of a deleted topic's offset", func(w *world, img *metadata.Image, _ *func(error)) {
			w.commit(outside(old)).ok()
			*img = *named("t", 2)
			w.log.hold = true
			w.commit(outside(at("t", 1, 1)))
			w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
			w.commit(outside(at("t", 0, 5)))
		}},
		{"by the end of the retention time", func(w *world, _ *metadata.Image, _ *func(error)) {
			w.commit(outside(old)).ok()
			w.clock.Advance(7*24*time.Hour - time.Minute)
			w.log.hold = true
			w.commit(outside(at("t", 0, 5)))
			w.clock.Advance(time.Hour)
		}},
		{"by an offset of an earlier release", func(w *world, _ *metadata.Image, read *func(error)) {
			w.log.commit(batchOf(w.t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 1, expires: -1, leaderEpoch: -1})))
			w.move(1)
			w.log.hold = true
			w.commit(outside(at("t", 1, 1)))
			(*read)(nil)
			w.commit(outside(at("t", 0, 5)))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			img, read := *named("t", 1), func(error) {}
			w := newWorld(t, 2, func(c *Config) {
				c.Image = func() *metadata.Image { next := img; return &next }
				c.Read = func(done func(error)) { read = done }
			})
			c.late(w, &img, &read)
			for len(w.log.held) > 0 {
				w.log.next()
			}
			w.log.hold = false
			w.is("when all is written", 0, "5", "5")
			w.move(0)
			w.is("with the next coordinator", 0, "5", "5")
		})
	}
}
