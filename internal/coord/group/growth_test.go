package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// In each case the groups are admitted while they are small, and grow afterwards.
func TestAdmittedGroupsGrowToTwiceTheLimitAtMost(t *testing.T) {
	const limit, groups, many = 300_000, 50, 1000
	topics := map[string]int{"small": 1, "large": many}
	var names []string
	var offsets []CommitPartition
	for i := range many {
		names, offsets = append(names, fmt.Sprintf("%x", i)), append(offsets, at("large", int32(i), 1)...)
		topics[fmt.Sprint("empty", i)] = 0
	}
	each := func(f func(id string)) {
		for i := range groups {
			f(fmt.Sprint(i))
		}
	}
	beat := func(w *world, id string, hb consumer.Heartbeat) *call[ConsumerAnswer] {
		hb.Group = id
		return w.consume(hb)
	}
	classic := func(id string, topics ...string) JoinRequest {
		return request("", func(r *JoinRequest) {
			r.Group, r.Protocols[0].Metadata = id, (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
		})
	}
	for name, run := range map[string]func(w *world){
		"classic joins": func(w *world) {
			each(func(id string) { w.join(classic(id, names...)) })
			w.clock.Advance(3 * time.Second)
		},
		"commits": func(w *world) {
			w.log.hold = true
			each(func(id string) { w.commit(CommitRequest{Group: id, Generation: -1, Partitions: offsets}) })
			w.log.release(nil)
		},
		"commits in a transaction": func(w *world) {
			w.log.hold = true
			each(func(id string) {
				w.commitTransactional(inTxn(offsets[:many/4], func(r *TxnCommitRequest) { r.Group = id }))
			})
			w.log.release(nil)
		},
		"consumers' partitions": func(w *world) {
			each(func(id string) { beat(w, id, joining("a", "small")).ok() })
			each(func(id string) { beat(w, id, joining("a", "large")) })
		},
		"classic members' partitions": func(w *world) {
			members := map[string]string{}
			each(func(id string) {
				beat(w, id, joining("a", "small")).ok()
				members[id] = w.join(classic(id, "small")).ok().Member
			})
			each(func(id string) {
				req := classic(id, "large")
				req.Member = members[id]
				w.join(req)
			})
		},
		"matched topics": func(w *world) {
			for _, expression := range []string{"other.*", "empty.*"} {
				hb := joining("a")
				hb.Regex = &expression
				each(func(id string) { beat(w, id, hb) })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 1, topics)
			w.lead().cfg.Limits.Bytes = limit
			run(w)
			if used := w.lead().Memory(); used < limit/2 || used > 2*limit {
				t.Errorf("%d bytes are counted with a limit of %d", used, limit)
			}
			w.checkMemory()
			w.end(7, 1, false).ok()
			w.clock.Advance(time.Hour)
			w.lead().cfg.Settings.OffsetsRetention = time.Minute
			w.clock.Advance(time.Hour)
			if used := w.lead().Memory(); used != 0 {
				t.Errorf("%d bytes are counted after all groups have expired", used)
			}
		})
	}
}

// A node can be far above its limit because it has taken groups over.
func TestConsumersRebalanceAboveTwiceTheLimit(t *testing.T) {
	const partitions = 100
	for _, goes := range []string{"leaves", "is silent"} {
		t.Run(goes, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 2, map[string]int{"t": partitions})
			a := w.consume(joining("a", "t")).ok()
			b := w.consume(joining("b", "t")).ok()
			w.move(1)
			w.lead().cfg.Limits.Bytes = 1
			a = w.consume(staying("a", a)).ok()
			w.consume(staying("a", a)).ok()
			if b = w.consume(staying("b", b)).ok(); len(b.Assignment) != partitions/2 {
				t.Fatalf("%d partitions of one of two members", len(b.Assignment))
			}
			if goes == "leaves" {
				w.consume(leaving("a")).ok()
			}
			for range 2 {
				w.clock.Advance(30 * time.Second)
				b = w.consume(staying("b", b)).ok()
			}
			if len(b.Assignment) != partitions {
				t.Errorf("%d partitions of the only member", len(b.Assignment))
			}
		})
	}
}

// The new epoch after a removal matches the others' regular expressions with the new topics.
func TestSessionsEndAboveTwiceTheLimit(t *testing.T) {
	w, c := newConsumerWorld(t, 1, nil)
	for _, id := range []string{"a", "b"} {
		hb := joining(id)
		hb.Regex = ptr("t.*")
		w.consume(hb).ok()
	}
	w.lead().cfg.Limits.Bytes = 1
	topics := map[string]int{}
	for i := range 100 {
		topics[fmt.Sprint("t", i)] = 1
	}
	c.set(topics)
	w.clock.Advance(time.Minute)
	if d := w.describeConsumer(); d.State != "Empty" {
		t.Errorf("the group is %s", d.State)
	}
}

// A static member that is restarted with the consumer protocol is no new member, and its client
// repeats the join.
func TestUpgradeWithoutMemoryLeavesTheClassicGroupAlone(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 100})
	classic := func(instance, member string) JoinRequest {
		return request(member, func(r *JoinRequest) {
			r.Instance, r.Protocols[0].Metadata = &instance, (&kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}).AppendTo(nil)
		})
	}
	joins := []*call[JoinResult]{w.join(classic("stays", "")), w.join(classic("restarts", ""))}
	w.clock.Advance(6 * time.Second)
	for _, j := range joins {
		w.sync(SyncRequest{Group: "g", Member: j.ok().Member, Generation: j.ok().Generation}).ok()
	}
	w.lead().cfg.Limits.Bytes = 1
	hb := joining("new", "t")
	hb.Instance = ptr("restarts")
	w.consume(hb).is(ErrNotAvailable)
	w.checkMemory()
	stays := joins[0].ok()
	if err := w.beat(stays.Member, stays.Generation); err != nil {
		t.Errorf("the other member's heartbeat: %v", err)
	}
	// If each attempt ended the joins that wait, the group would never get its next generation.
	again := w.join(classic("stays", stays.Member))
	w.consume(hb).is(ErrNotAvailable)
	again.waits()

	w.lead().cfg.Limits.Bytes = 1 << 20
	w.consume(hb).ok()
	if d := w.describeConsumer(); len(d.Members) != 2 {
		t.Errorf("%d members after the upgrade", len(d.Members))
	}
}
