package group

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A partition has had no new records, and so no commit, for longer than the retention time. Its
// offset is kept for the whole retention time after the group's last member, also by the next
// coordinator.
func TestRetentionCountsFromTheLastConsumer(t *testing.T) {
	for _, how := range []string{"leaves", "is silent"} {
		t.Run(how, func(t *testing.T) {
			c := &catalog{}
			c.set(map[string]int{"t": 1})
			w := newWorld(t, 2, func(cfg *Config) {
				cfg.Image, cfg.Settings.OffsetsRetention = c.image, time.Hour
			})
			a := w.consume(joining("a", "t")).ok()
			w.commit(CommitRequest{Generation: a.Epoch, Member: "a", Version: 9, Partitions: at("t", 0, 5)}).ok()
			for range 2 * 60 * 2 {
				w.clock.Advance(30 * time.Second)
				w.consume(staying("a", a)).ok()
			}
			if how == "leaves" {
				w.consume(leaving("a")).ok()
			}
			w.clock.Advance(25 * time.Minute)
			w.is("after 25 minutes", 0, "5", "5")
			w.move(1)
			w.clock.Advance(25 * time.Minute)
			w.is("after 50 minutes and a move", 0, "5", "5")
			w.clock.Advance(25 * time.Minute)
			w.is("after 75 minutes", 0, "none", "none")
		})
	}
}

// Earlier releases remove a group's last member without a new target. So the log does not say since
// when the group is empty, and the time counts from the first check by this release.
func TestRetentionOfAGroupThatAnEarlierReleaseHasEmptied(t *testing.T) {
	for _, then := range []string{"nothing happens", "a classic client is refused"} {
		t.Run(then, func(t *testing.T) {
			c := &catalog{}
			c.set(map[string]int{"t": 1})
			w := newWorld(t, 2, func(cfg *Config) {
				cfg.Image, cfg.Settings.OffsetsRetention = c.image, time.Hour
			})
			a := w.consume(joining("a", "t")).ok()
			w.commit(CommitRequest{Generation: a.Epoch, Member: "a", Version: 9, Partitions: at("t", 0, 5)}).ok()
			value := kbin.AppendInt32([]byte{0, 0}, a.Epoch)
			value = kbin.AppendInt64(append(value, 1, 0, 8), w.clock.Now().UnixMilli()) // one tag of 8 bytes
			target := coord.Record{Key: kbin.AppendString([]byte{0, 6}, "g"), Value: value}
			for range 2 * 60 * 2 {
				w.clock.Advance(30 * time.Second)
				w.consume(staying("a", a)).ok()
			}
			w.consume(leaving("a")).ok()
			w.log.commit(batchOf(t, 0, target)) // takes the last target back
			w.move(1)
			if then == "a classic client is refused" {
				if _, err := w.join(request("", func(r *JoinRequest) { r.Protocols = nil })).get(); err == nil {
					t.Fatal("the client has joined")
				}
			}
			w.clock.Advance(25 * time.Minute)
			w.is("after 25 minutes", 0, "5", "5")
			w.move(0)
			w.clock.Advance(25 * time.Minute)
			w.is("after 50 minutes and a move", 0, "5", "5")
			w.clock.Advance(35 * time.Minute)
			w.is("after 85 minutes", 0, "none", "none")
		})
	}
}

// An administrator sets the offset of a group that has been empty for almost the retention time.
func TestRetentionCountsFromACommitToAnEmptyGroup(t *testing.T) {
	w := newWorld(t, 1, func(cfg *Config) { cfg.Settings.OffsetsRetention = time.Hour })
	ids, generation := w.stable(1)
	w.commit(CommitRequest{Generation: generation, Member: ids[0], Partitions: at("t", 0, 1)}).ok()
	if _, err := w.leave(LeaveMember{Member: ids[0]}); err != nil {
		t.Fatal(err)
	}
	w.clock.Advance(55 * time.Minute)
	w.commit(outside(at("t", 0, 5))).ok()
	w.clock.Advance(50 * time.Minute)
	w.is("50 minutes after the commit", 0, "5", "5")
	w.clock.Advance(25 * time.Minute)
	w.is("75 minutes after the commit", 0, "none", "none")
}

// A classic client makes an empty consumer group a classic one, and does not become a member.
// Retention still counts from the last consumer, and nothing of the group is left after it.
func TestRetentionOutlastsAChangeOfProtocol(t *testing.T) {
	for name, change := range map[string]func(*JoinRequest){
		"gets only an id": func(r *JoinRequest) { r.RequireMemberID = true },
		"is refused":      func(r *JoinRequest) { r.Protocols = nil },
	} {
		t.Run(name, func(t *testing.T) {
			c := &catalog{}
			c.set(map[string]int{"t": 1})
			w := newWorld(t, 2, func(cfg *Config) {
				cfg.Image, cfg.Settings.OffsetsRetention = c.image, time.Hour
			})
			a := w.consume(joining("a", "t")).ok()
			w.commit(CommitRequest{Generation: a.Epoch, Member: "a", Version: 9, Partitions: at("t", 0, 5)}).ok()
			for range 2 * 60 * 2 {
				w.clock.Advance(30 * time.Second)
				w.consume(staying("a", a)).ok()
			}
			w.consume(leaving("a")).ok()
			if _, err := w.join(request("", change)).get(); err == nil {
				t.Fatal("the client has joined")
			}
			w.clock.Advance(25 * time.Minute)
			w.is("after 25 minutes", 0, "5", "5")
			w.move(1)
			w.clock.Advance(25 * time.Minute)
			w.is("after 50 minutes and a move", 0, "5", "5")
			w.clock.Advance(25 * time.Minute)
			w.is("after 75 minutes", 0, "none", "none")
			w.move(0)
			if list, err := w.list(nil, nil); len(list) > 0 || err != nil {
				t.Errorf("after 75 minutes and a move: %v, %v", list, err)
			}
		})
	}
}

// A coordinator of release e197422 deletes a group without a tombstone for a record of generation
// 0. The group must not come back at the next coordinator of this release.
func TestAGroupThatThePreviousReleaseHasDeletedStaysDeleted(t *testing.T) {
	c := &catalog{}
	c.set(map[string]int{"t": 1})
	w := newWorld(t, 2, func(cfg *Config) { cfg.Image = c.image })
	a := w.consume(joining("a", "t")).ok()
	w.commit(CommitRequest{Generation: a.Epoch, Member: "a", Version: 9, Partitions: at("t", 0, 5)}).ok()
	w.consume(leaving("a")).ok()
	if _, err := w.join(request("", func(r *JoinRequest) { r.Protocols = nil })).get(); err == nil {
		t.Fatal("the client has joined")
	}
	w.log.commit(batchOf(t, 0, coord.Record{Key: offsetKey("g", record.TopicPartition{Topic: "t", Partition: 0})}))
	end := w.log.end
	for _, node := range []int{1, 0} {
		w.move(node)
		if list, err := w.list(nil, nil); len(list) > 0 || err != nil {
			t.Errorf("node %d lists %v, %v", node, list, err)
		}
	}

	w.clock.Advance(DefaultSettings().OffsetsRetention + time.Hour)
	if w.log.end != end+1 {
		t.Errorf("%d records were written, want one tombstone", w.log.end-end)
	}
}

func TestOffsetsExpireWhileTheCoordinatorKeepsMoving(t *testing.T) {
	c := &catalog{}
	c.set(map[string]int{"t": 1})
	w := newWorld(t, 2, func(cfg *Config) { cfg.Image, cfg.Settings.OffsetsRetention = c.image, time.Hour })
	w.commit(outside(at("t", 0, 5))).ok()
	for i := range 12 {
		w.move((i + 1) % 2)
		w.clock.Advance(DefaultSettings().RetentionInterval * 7 / 10)
	}
	w.is("after 84 minutes", 0, "none", "none")
}

func TestOffsetsStayAsLongAsTheirRecordsWhileThereIsRoom(t *testing.T) {
	for name, c := range map[string]struct {
		records time.Duration
		groups  int // the limit of the shard
		stay    time.Duration
	}{
		"shorter retention":   {records: time.Minute, stay: time.Hour},
		"longer retention":    {records: 5 * time.Hour, stay: 5 * time.Hour},
		"unlimited retention": {records: -1, stay: math.MaxInt64},
		"crowded":             {records: -1, groups: 1, stay: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			topics := &catalog{}
			topics.set(map[string]int{"t": 1})
			w := newWorld(t, 2, func(cfg *Config) {
				cfg.Image = topics.image
				cfg.Settings.OffsetsRetention = time.Hour
				cfg.RecordRetention = func(string) time.Duration { return c.records }
				cfg.Limits.GroupsPerShard = c.groups
			})
			w.commit(outside(at("t", 0, 5))).ok()

			w.clock.Advance(30 * time.Minute)
			for age := 30 * time.Minute; age < 8*time.Hour; age += time.Hour {
				if kept := len(w.fetch("g")) > 0; kept != (age < c.stay) {
					t.Errorf("after %v: kept %v", age, kept)
				}
				w.clock.Advance(time.Hour)
			}
		})
	}
}

func TestTheOldestOffsetsGoFirstWhenRoomGetsScarce(t *testing.T) {
	topics := &catalog{}
	topics.set(map[string]int{"t": 1})
	w := newWorld(t, 1, func(cfg *Config) {
		cfg.Image = topics.image
		cfg.Settings.OffsetsRetention = time.Hour
		cfg.RecordRetention = func(string) time.Duration { return -1 }
		cfg.Limits.GroupsPerShard = 5
	})
	commit := func(group string, pause time.Duration) {
		req := outside(at("t", 0, 5))
		req.Group = group
		w.commit(req).ok()
		w.clock.Advance(pause)
	}

	commit("forgotten", 5*time.Hour)
	commit("paused", 90*time.Minute)
	commit("new", 30*time.Minute) // Now more than half of the budget is in use.

	for group, want := range map[string]int{"forgotten": 0, "paused": 1, "new": 1} {
		if got := len(w.fetch(group)); got != want {
			t.Errorf("%s has %d offsets, want %d", group, got, want)
		}
	}
}
