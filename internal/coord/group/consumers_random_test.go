package group

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// life is one run of a client that uses the consumer protocol, from its start until it is closed.
type life struct {
	instance string // "" if it is dynamic
	id       string
	topics   []string
	epoch    int32 // 0: it is not in the group
	uses     consumer.Assignment
	call     *call[ConsumerAnswer]
	sent     time.Duration // when it sent the last heartbeat
	full     bool          // the next heartbeat says everything, because an answer was lost
	closing  *call[ConsumerAnswer]
}

type lives struct {
	*world
	rnd   *rand.Rand
	all   []*life
	next  int
	trace []string

	topics *catalog
	parts  map[string]int // by topic
}

func (l *lives) log(format string, args ...any) {
	l.trace = append(l.trace, fmt.Sprintf("%v ", l.lead().Now())+fmt.Sprintf(format, args...))
}

func (l *lives) fail(format string, args ...any) {
	l.t.Helper()
	for _, s := range l.trace[max(0, len(l.trace)-40):] {
		l.t.Log(s)
	}
	l.t.Fatalf(format, args...)
}

func (l *lives) born(instance string) *life {
	l.next++
	return &life{instance: instance, id: fmt.Sprint("m", l.next), topics: [][]string{{"t"}, {"u"}, {"t", "u"}}[l.rnd.IntN(3)]}
}

func (l *lives) beat(m *life) {
	hb := joining(m.id, m.topics...)
	if m.epoch > 0 {
		hb.Epoch, hb.Owned = m.epoch, m.uses
		if !m.full {
			hb.Topics, hb.RebalanceTimeout = nil, -1
			hb.HasOwned = l.rnd.IntN(3) > 0
		}
	}
	if hb.RebalanceTimeout > 0 {
		hb.RebalanceTimeout = 60_000
	}
	if !hb.HasOwned {
		hb.Owned = nil
	}
	if m.instance != "" {
		hb.Instance = &m.instance
	}
	m.sent, m.full = l.lead().Now(), false
	l.log("%s (%s) beats in epoch %d, owned %v %v", m.id, m.instance, hb.Epoch, hb.HasOwned, hb.Owned)
	m.call = l.consume(hb)
}

func (l *lives) take(m *life) {
	if m.call == nil || !m.call.ended {
		return
	}
	a, err := m.call.value, m.call.err
	m.call = nil
	l.log("%s is answered %+v %v", m.id, a.Answer, err)
	switch {
	case err == nil:
		if m.epoch = a.Epoch; a.Changed {
			m.uses = a.Assignment
		}
		for _, o := range l.all {
			for _, p := range m.uses {
				if o != m && slices.Contains(o.uses, p) {
					l.fail("%s and %s both have %v", m.id, o.id, p)
				}
			}
		}
	case errors.Is(err, ErrNotAvailable), errors.Is(err, ErrNotCoordinator), errors.Is(err, ErrLoading):
		m.full = true
	case errors.Is(err, consumer.ErrFencedMemberEpoch):
		m.epoch, m.uses = 0, nil
	default:
		l.fail("%s: %v", m.id, err)
	}
}

func (l *lives) step(quiet bool) {
	for i, m := range l.all {
		l.take(m)
		if m.closing != nil {
			if !m.closing.ended {
				continue
			}
			err := m.closing.err
			l.log("%s has left: %v", m.id, err)
			if err == nil || m.instance == "" { // a static consumer is restarted only after it has left
				l.all[i] = l.born(m.instance)
			} else {
				m.closing, m.call, m.full = nil, nil, true
			}
			continue
		}
		if !quiet && m.epoch > 0 && l.rnd.IntN(25) == 0 { // It is closed, perhaps with a heartbeat under way.
			hb := leaving(m.id)
			if m.instance != "" {
				hb.Epoch, hb.Instance = -2, &m.instance
			}
			l.log("%s (%s) leaves", m.id, m.instance)
			m.uses, m.call = nil, nil
			m.closing = l.consume(hb)
			continue
		}
		if m.call == nil && (quiet || l.rnd.IntN(3) == 0 || l.lead().Now()-m.sent > 4*time.Second) {
			l.beat(m)
		} else if m.call != nil && !quiet && l.rnd.IntN(20) == 0 {
			l.log("%s gives up", m.id)
			m.call = nil
			if l.rnd.IntN(2) == 0 {
				m.epoch, m.uses = 0, nil
			} else {
				m.full = true
			}
		}
	}
}

func (l *lives) disturb() {
	switch l.rnd.IntN(12) {
	case 0, 1, 2:
		l.world.log.hold = true
	case 3, 4, 5, 6:
		l.world.log.release(nil)
	case 7:
		l.log("a write is refused")
		held := l.world.log.held
		l.world.log.held, l.world.log.hold = nil, false
		for _, f := range held {
			f(multiraft.ErrOverloaded)
		}
	case 8:
		if l.rnd.IntN(4) == 0 {
			l.log("move")
			l.move(1 - l.world.log.leader)
		}
	case 9:
		if l.rnd.IntN(10) == 0 {
			name := []string{"t", "u"}[l.rnd.IntN(2)]
			l.parts[name]++
			l.topics.set(l.parts)
			l.log("%v partitions", l.parts)
		}
	}
}

// Consumers join, go on, give up on requests, are closed with a heartbeat under way and restarted,
// while writes of their group wait, fail, and the coordinator moves. No partition has two
// consumers, no consumer that is heard from is expelled or kept out, and at the end every partition
// is consumed.
func TestConsumersAndTheirWaitingRequests(t *testing.T) {
	long.OneThread(t)
	for seed := range testenv.Seeds(0, long.Or[uint64](20, 300)).All() {
		parts := map[string]int{"t": 4, "u": 3}
		w, topics := newConsumerWorld(t, 2, parts)
		l := &lives{world: w, rnd: rand.New(rand.NewPCG(seed, 0)), topics: topics, parts: parts}
		l.log("seed %d", seed)
		for i := range 5 {
			l.all = append(l.all, l.born([]string{"", "", "", "i", "j"}[i]))
		}
		for range 300 {
			l.step(false)
			l.disturb()
			w.clock.Advance(time.Duration(l.rnd.IntN(700)) * time.Millisecond)
		}
		w.log.release(nil)
		for range 60 { // By the end, the sessions of consumers that vanished have expired.
			l.step(true)
			w.clock.Advance(time.Second)
		}
		used := map[string]bool{}
		wanted := 0
		for topic, n := range parts {
			if slices.ContainsFunc(l.all, func(m *life) bool { return slices.Contains(m.topics, topic) }) {
				wanted += n
			}
		}
		for _, m := range l.all {
			for _, p := range m.uses {
				used[fmt.Sprint(p)] = true
			}
		}
		if len(used) != wanted {
			l.fail("%d of %d partitions are consumed: %+v", len(used), wanted, w.describeConsumer())
		}
	}
}
