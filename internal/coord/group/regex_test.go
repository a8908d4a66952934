package group

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// matcher is a member that subscribes by a regular expression, and may see only some topics.
type matcher struct {
	w    *world
	id   string
	sees []string
	last ConsumerAnswer
}

func newWorldWithACLs(t *testing.T, topics map[string]int) (*world, *catalog) {
	c := &catalog{}
	c.set(topics)
	return newWorld(t, 1, func(cfg *Config) {
		cfg.Image = func() *metadata.Image { return c.img }
		cfg.HidesTopics = func() bool { return true }
	}), c
}

func (w *world) matching(id, expression string, sees ...string) *matcher {
	m := &matcher{w: w, id: id, sees: sees}
	hb := joining(id)
	hb.Regex = &expression
	m.send(hb)
	return m
}

func (m *matcher) send(hb consumer.Heartbeat) {
	hb.Sees = func(topic string) bool { return slices.Contains(m.sees, topic) }
	m.last = m.w.consume(hb).ok()
}

// beatForAMinute lets the members send heartbeats, always in the same order.
func (w *world) beatForAMinute(members ...*matcher) {
	for range 12 {
		w.clock.Advance(5 * time.Second)
		for _, m := range members {
			m.send(staying(m.id, m.last))
		}
	}
}

func (m *matcher) has(when string, partitions int) {
	m.w.t.Helper()
	if got := len(m.last.Assignment); got != partitions {
		m.w.t.Errorf("%s, %s has %d partitions, want %d", when, m.id, got, partitions)
	}
}

func TestARegexMatchesATopicThatIsPermittedLater(t *testing.T) {
	w, _ := newWorldWithACLs(t, map[string]int{"t1": 1, "t2": 2, "t3": 4})
	a := w.matching("a", "t.", "t1")
	w.beatForAMinute(a)
	a.has("before the permission", 1)
	a.sees = append(a.sees, "t2")
	w.beatForAMinute(a)
	a.has("after the permission", 3)
}

func TestARegexLosesATopicThatIsDeniedLater(t *testing.T) {
	w, _ := newWorldWithACLs(t, map[string]int{"t1": 1, "t2": 2})
	a := w.matching("a", "t.", "t1", "t2")
	a.sees = []string{"t1"}
	for range 9 {
		w.beatForAMinute(a)
	}
	a.has("before the refresh", 3)

	w.beatForAMinute(a)
	w.beatForAMinute(a)
	a.has("after the refresh", 1)

	a.sees = []string{"t1", "t2"}
	w.beatForAMinute(a)
	if got := len(w.describeConsumer().Members[0].Target); got != 3 {
		t.Errorf("with the permission back, the target has %d partitions, want 3", got)
	}
}

func TestARegexIsNotMatchedWithThePermissionsOfAnotherSubscription(t *testing.T) {
	w, c := newWorldWithACLs(t, map[string]int{"a1": 1, "b1": 2})
	a, b := w.matching("a", "a.", "a1", "b3"), w.matching("b", "b.", "b1", "b2")
	w.beatForAMinute(a, b)
	c.set(map[string]int{"a1": 1, "b1": 2, "b2": 4, "b3": 8})
	a.send(staying("a", a.last))
	b.send(staying("b", b.last))
	b.has("at once", 6)
	w.beatForAMinute(a, b)
	a.has("later", 1)
	b.has("later", 6)
}

func TestMembersWithOneRegexAndOtherPermissionsComeToRest(t *testing.T) {
	w, _ := newWorldWithACLs(t, map[string]int{"t1": 2, "t2": 2, "t3": 2})
	a, b := w.matching("a", "t.", "t1"), w.matching("b", "t.", "t2")
	w.beatForAMinute(a, b)
	w.beatForAMinute(b, a)
	epoch := w.describeConsumer().Epoch
	for range 15 { // This covers several checks of the permissions.
		w.beatForAMinute(a, b)
		w.beatForAMinute(b, a)
	}
	if now := w.describeConsumer().Epoch; now != epoch {
		t.Errorf("the epoch went from %d to %d", epoch, now)
	}
}

// The next coordinator's metadata lack a topic that a member's regular expression matches. The
// topic has had no commit for longer than the retention time. The member still needs its offset.
func TestOffsetsOfARegexDoNotExpireByOldMetadata(t *testing.T) {
	c := &catalog{}
	c.set(map[string]int{"t": 1, "u": 1})
	current := c.img
	w := newWorld(t, 2, func(cfg *Config) {
		cfg.Image, cfg.Settings.OffsetsRetention = c.image, time.Hour
		cfg.Read = func(done func(error)) { done(ErrNotAvailable) }
	})
	a := w.matching("a", "t.*", "t")
	for _, topic := range []string{"t", "u"} {
		w.commit(CommitRequest{Generation: a.last.Epoch, Member: "a", Version: 9, Partitions: at(topic, 0, 5)}).ok()
	}
	for range 80 {
		w.beatForAMinute(a)
	}
	c.set(map[string]int{"u": 1})
	w.move(1)
	for range 20 {
		w.beatForAMinute(a)
	}
	c.img = current
	if got := w.fetch("g"); len(got) != 1 || got[0].Topic != "t" || got[0].Offset != 5 {
		t.Errorf("the offsets are %+v, want that of t alone", got)
	}
}
