package checks

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupWorld is a model with a group that consumes two partitions, and the group's log.
func groupWorld(t *testing.T) (*Group, *groupLog) {
	w := testModel(t, Rules{Session: time.Second, Rebalance: 2 * time.Second, Retention: time.Minute})
	for i := range int32(2) {
		w.AddPartition(0, i, "")
	}
	return w.NewGroup("g", w.Partitions), w.GroupLogs.partition(0)
}

// groupEvent is a record that is written to the group's log, or what a member is told or says.
type groupEvent func(g *Group, l *groupLog)

func wrote(entries ...groupEntry) groupEvent {
	return func(g *Group, l *groupLog) {
		b := &groupBatch{base: l.next, end: l.next + int64(len(entries)), stamp: g.w.Clock.Now().UnixMilli()}
		for i, e := range entries {
			e.g, e.delta, e.sum = g, int64(i), uint64(l.next)+uint64(i)
			e.what, e.key = "a record", string(rune('a'+e.kind))+e.member
			if e.part != nil {
				e.key += e.part.String()
			}
			b.entries = append(b.entries, e)
		}
		l.add(b)
	}
}

func epochRecord(n int32) groupEntry {
	return groupEntry{kind: kindEpoch, consumer: &consumerRecord{epoch: n}}
}

func memberRecord(id, instance string) groupEntry {
	return groupEntry{kind: kindMember, member: id, consumer: &consumerRecord{member: &groupMemberRecord{instance: instance}}}
}

func (g *Group) currentRecord(id string, epoch int32, assigned ...int) groupEntry {
	c := &currentAssignment{epoch: epoch}
	for _, i := range assigned {
		c.assigned = append(c.assigned, g.Partitions[i])
	}
	return groupEntry{kind: kindCurrent, member: id, consumer: &consumerRecord{epoch: epoch, current: c}}
}

func current(id string, epoch int32, assigned ...int) groupEvent {
	return func(g *Group, l *groupLog) { wrote(g.currentRecord(id, epoch, assigned...))(g, l) }
}

func gone(kind uint8, id string) groupEntry { return groupEntry{kind: kind, member: id} }

func later(d time.Duration) groupEvent {
	return func(g *Group, _ *groupLog) { g.w.Clock.RunUntil(g.w.Clock.Now().Add(d)) }
}

func toldOf(id string, parts ...int) groupEvent {
	return func(g *Group, _ *groupLog) {
		var list []*Partition
		for _, i := range parts {
			list = append(list, g.Partitions[i])
		}
		g.NoteOwned(id, list)
	}
}

func answered(id string, epoch int32, parts ...int) groupEvent {
	return func(g *Group, _ *groupLog) {
		var list []*Partition
		for _, i := range parts {
			list = append(list, g.Partitions[i])
		}
		r := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		r.MemberEpoch, r.Assignment = epoch, &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
		g.CheckHeartbeat(id, r, list)
	}
}

func commitOf(member string, epoch int32, offset int64) groupEvent {
	return func(g *Group, l *groupLog) {
		o := g.BeginOp(g.Partitions[0], offset, epoch, false)
		o.Member = member
		wrote(groupEntry{kind: kindOffset, part: g.Partitions[0], offset: o, stamp: g.w.Clock.Now().UnixMilli()})(g, l)
		g.EndOp(o)
	}
}

func offsetGone(g *Group, l *groupLog) {
	wrote(groupEntry{kind: kindOffset, part: g.Partitions[0]})(g, l)
}

func found(offset int64) groupEvent {
	return func(g *Group, _ *groupLog) {
		metadata := ""
		for _, o := range g.ops {
			if !o.read && !o.removal && o.Offset == offset {
				metadata = string(rune('0' + o.ID))
			}
		}
		g.CheckFetched(g.BeginOp(g.Partitions[0], -1, -1, true), offset, metadata)
	}
}

func TestTheModelOfGroupsFindsWhatMustNotHappen(t *testing.T) {
	two := []groupEvent{wrote(memberRecord("a", ""), memberRecord("b", ""), epochRecord(5)), current("a", 5, 0), current("b", 5, 1)}
	for _, c := range []struct {
		name   string
		events []groupEvent
		want   string
	}{
		{"a handover", append(two[:3:3], toldOf("a", 0), toldOf("b", 1), current("a", 5),
			func(g *Group, _ *groupLog) { g.NoteReleased("a", nil) }, current("b", 5, 0, 1), toldOf("b", 0, 1)), ""},
		{"given before it is given back", append(two[:3:3], current("b", 5, 0, 1)), "and a has it"},
		{"told before its owner has said that it gave it back", append(two[:3:3], toldOf("a", 0), current("a", 5), current("b", 5, 0, 1), toldOf("b", 0, 1)),
			"which a uses and has not given back"},
		{"its owner is fenced", append(two[:3:3], toldOf("a", 0), later(2*time.Second), wrote(gone(kindCurrent, "a"), gone(kindMember, "a")), current("b", 5, 0, 1),
			toldOf("b", 0, 1)), ""},
		{"a member that lives is taken out", append(two[:3:3], later(500*time.Millisecond),
			wrote(gone(kindCurrent, "a"), gone(kindMember, "a"))), "it has been silent for 500ms"},
		{"a member that does not give back is taken out", append(two[:3:3], wrote(memberRecord("a", "")), func(g *Group, l *groupLog) {
			e := g.currentRecord("a", 5)
			e.consumer.current.revoking = g.Partitions[:1]
			wrote(e)(g, l)
			g.consumer.lastRequest["a"] = memberRequest{at: g.w.Clock.Now().Add(time.Hour)}
		}, later(2*time.Second), wrote(gone(kindCurrent, "a"), gone(kindMember, "a"))), ""},
		{"a static member is replaced", []groupEvent{wrote(memberRecord("a", "i"), epochRecord(5)), wrote(gone(kindMember, "a"), memberRecord("c", "i"))}, ""},
		{"an epoch goes back", append(two[:3:3], current("a", 4, 0)), "goes back from 5 to 4"},
		{"the group's epoch goes back", append(two[:3:3], wrote(epochRecord(4))), "epoch 4 is written"},
		{"a member is ahead of its group", append(two[:3:3], current("a", 6, 0)), "and the group in 5"},
		{"told what is written", append(two[:3:3], answered("a", 5, 0)), ""},
		{"told of another epoch", append(two[:3:3], answered("a", 6, 0)), "epoch 6, which is not in the log"},
		{"told of another assignment", append(two[:3:3], answered("a", 5, 1)), "which is not in the log"},
		{"the group ends with members", append(two[:3:3], wrote(gone(kindEpoch, ""))), "and has members"},
		{"a commit of its epoch", append(two[:3:3], commitOf("a", 5, 7), found(7)), ""},
		{"a commit of an old epoch, of what it had by then", append(two[:3:3], wrote(epochRecord(6)), current("a", 6, 0), commitOf("a", 5, 7)), ""},
		{"a commit of an old epoch, of what it had not",
			append(two[:3:3], wrote(epochRecord(6)), current("a", 6), current("b", 6, 0), commitOf("b", 5, 7)),
			"has the partition since 6"},
		{"a commit of nobody's", append(two[:3:3], commitOf("x", 5, 7)), "it is no member"},
		{"a commit without membership", append(two[:3:3], commitOf("", -1, 7)), "and the group has members"},
		{"an offset goes back", []groupEvent{commitOf("", -1, 7), commitOf("", -1, 6)}, "goes back from 7 to 6"},
		{"an offset vanishes", []groupEvent{commitOf("", -1, 7), found(-1)}, "no offset of t0-0 is found"},
		{"an offset expires", []groupEvent{commitOf("", -1, 7), later(time.Minute), offsetGone, found(-1)}, ""},
		{"an offset expires early", []groupEvent{commitOf("", -1, 7), later(59 * time.Second), offsetGone}, "it has not expired"},
		{"an offset that is used expires", append(two[:3:3], commitOf("a", 5, 7), later(time.Hour), offsetGone), "it has not expired"},
		{"an offset comes back", []groupEvent{commitOf("", -1, 7), later(time.Minute), offsetGone, found(7)}, "is found, the 1th, after there were 2"},
		{"an offset is deleted", []groupEvent{commitOf("", -1, 7), func(g *Group, l *groupLog) {
			r := g.BeginRemoval(nil)
			offsetGone(g, l)
			g.CheckRemoval(r)
		}, found(-1), commitOf("", -1, 3), found(3)}, ""},
		{"a deletion is only said", []groupEvent{commitOf("", -1, 7),
			func(g *Group, _ *groupLog) { g.CheckRemoval(g.BeginRemoval(nil)) }}, "and its last record in the log is commit"},
		{"compaction loses an offset", []groupEvent{commitOf("", -1, 7), func(_ *Group, l *groupLog) { l.checkLoaded(map[string]int64{}) }}, "is gone"},
		{"compaction loses what nobody has seen go", []groupEvent{commitOf("", -1, 7), func(_ *Group, l *groupLog) {
			l.hasGaps = true
			l.checkLoaded(map[string]int64{})
		}, found(-1)}, ""},
	} {
		g, l := groupWorld(t)
		for _, e := range c.events {
			e(g, l)
		}
		switch failed := g.w.Failed; {
		case c.want == "" && failed != nil:
			t.Errorf("%s: %s", c.name, failed.Error())
		case c.want != "" && (failed == nil || !strings.Contains(failed.Error(), c.want)):
			t.Errorf("%s: %+v", c.name, failed)
		}
	}
}
