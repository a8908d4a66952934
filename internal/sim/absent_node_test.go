package sim

import (
	"testing"
	"time"
)

// One node of three is away for so long that its replicas would be rebuilt if there were a spare.
// Another one dies for good, and the first returns. A majority of the disks lives.
func TestOffsetsSurviveALostNodeAfterAnotherWasAwayForLong(t *testing.T) {
	s := newScript(3, 1, func(s *settings) { s.balanced, s.replication, s.retention = true, 3, time.Hour })
	t.Cleanup(s.Close)
	m := mover{trial{s, t}}
	m.must(m.Topic("t", 1, 3, "", 1, 2, 3))
	m.put(1, "x")
	_, err := m.Keep("g", "t", 1)
	m.must(err)
	before, err := m.Offsets("g")
	m.must(err)
	m.Kill(3)
	m.must(m.Run(20 * time.Second))
	m.Kill(1)
	m.must(m.Start(3))
	if after, err := m.Offsets("g"); err != nil || after != before {
		t.Fatalf("the offsets are %q, and were %q: %v", after, before, err)
	}
}

// The only spare node stops while node 3 is being drained, and node 3 may be down for a while too.
// Then node 1 dies for good, and the spare returns. Only one disk of four is lost.
func TestOffsetsSurviveALostNodeAfterADrainBesideAnAbsentSpare(t *testing.T) {
	t.Run("the drained node runs", func(t *testing.T) { drainBesideAnAbsentSpare(t, false) })
	t.Run("the drained node restarts", func(t *testing.T) { drainBesideAnAbsentSpare(t, true) })
}

func drainBesideAnAbsentSpare(t *testing.T, restart bool) {
	s := newScript(3, 1, func(s *settings) { s.replication, s.retention = 3, time.Hour })
	t.Cleanup(s.Close)
	m := mover{trial{s, t}}
	m.must(m.Topic("t", 1, 1, "", 2))
	m.put(2, "x")
	_, err := m.Keep("g", "t", 1)
	m.must(err)
	before, err := m.Offsets("g")
	m.must(err)
	spare, err := m.Join()
	m.must(err)
	m.drain(3)
	m.Kill(spare)
	if restart {
		m.Kill(3)
		m.must(m.Run(10 * time.Second))
		m.must(m.Start(3))
	}
	m.must(m.Run(20 * time.Second))
	m.Kill(1)
	m.must(m.Start(spare))
	if after, err := m.Offsets("g"); err != nil || after != before {
		t.Fatalf("the offsets are %q, and were %q: %v", after, before, err)
	}
}
